name: platform
vars: {tag: null} # has to be given, as with --var tag=1.4.2
environments:
  staging:
    clusters: [{name: staging, labels: {region: eu}}]
    vars: {domain: staging.example.com}
  prod:
    clusters:
      - {name: east, labels: {region: us}}
      - {name: west, labels: {region: eu}}
    vars: {domain: example.com}
defaults: {createNamespace: true, timeout: 5m}
deployments:
  - name: operator
    namespace: certificates
    manifests: [operator/]
  - name: issuers
    namespace: certificates
    needs: [operator]
    manifests: [issuers/]
    substitute: true
  - name: shop
    namespace: shop
    needs: [issuers]
    chart: ./shop
    values: [values/shop.yaml, {tag: "${{ vars.tag }}"}]
  - {name: debug-tools, manifests: [debug/], environments: [staging]}
