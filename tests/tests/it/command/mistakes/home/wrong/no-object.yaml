title: Shop
replicas: 2
