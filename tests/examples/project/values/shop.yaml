host: shop.${{ cluster.labels.region }}.${{ vars.domain }}
