apiVersion: certificates.example.com/v1
kind: Issuer
metadata: {name: main}
spec:
  domain: ${{ cluster.labels.region }}.${{ vars.domain }}
