name: team
environments: {prod: {clusters: [{name: east}]}}
deployments:
  - {name: web, manifests: [../web.yaml], needs: [database]}
