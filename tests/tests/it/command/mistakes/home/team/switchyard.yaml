name: team
environments:
  staging:
    clusters: [{name: east}]
  prod:
    clusters: [{name: west}]
defaults: {namespace: team, createNamespace: true}
deployments:
  - {name: db, manifests: [../settings.yaml]}
  - {name: web, manifests: [../web.yaml], needs: [db]}
