name: team
environments: {prod: {clusters: [{name: east}]}}
deployments:
  - {name: web, manifest: [../web.yaml]}
