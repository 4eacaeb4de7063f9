name: project-8315666e-previews
inputs:
  pr: {type: integer, default: 0}
environments:
  staging: {clusters: [{name: east}], vars: {suffix: staging}}
  preview: {clusters: [{name: east}], vars: {suffix: "pr${{ vars.pr }}"}}
defaults: {namespace: project-8315666e-previews, createNamespace: true}
deployments:
  - {name: project-8315666e-cache, manifests: [cache.yaml]}
  - {name: "project-8315666e-web-${{ vars.suffix }}", manifests: [web.yaml], substitute: true}
