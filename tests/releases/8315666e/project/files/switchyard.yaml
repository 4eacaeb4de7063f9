name: project-8315666e
mergeVars: true
healthRules: health.yaml
inputs:
  seats: {type: integer, default: 4, env: SEATS, description: Seats of the licence}
  licence: {file: licence.txt}
vars:
  - vars.yaml
  - {tag: null, replicas: 1, waits: false, url: "https://${{ vars.domain }}", pool: {size: 2}}
environments:
  staging:
    clusters: [{name: east, labels: &eu {region: eu}}]
    vars: {domain: staging.example}
  prod:
    fleet: fleets/prod.yaml
    vars: [{domain: example.com}]
  staged:
    clusters: [{name: east, labels: *eu}, {name: "w*", labels: {region: us}}]
    prometheus: {service: "monitoring/prometheus:9090"}
    stages:
      - name: canary
        select: region=eu
        soak: 10m
        runTests: false
        checks:
          - {name: up, query: up, min: 1, max: 9, onNoData: fail, maxFailures: 2, after: 1m}
      - {name: rest, atOnce: 50%, maxFailures: 1, approval: true, separateApprover: true}
    onFailure: rollBackAll
  other-spellings:
    clusters: [{name: east, labels: *eu}]
    prometheus: {url: "https://prometheus.example"}
    overrides:
      - select: "*"
        images: [{name: worker, new_name: other, new_tag: "2"}]
        patches: [{label_selector: app=worker, merge: {spec: {paused: true}}}]
    stages:
      - name: all
        at_once: 1
        max_failures: 0
        run_tests: false
        separate_approver: false
        soak: 1m
        checks: [{name: up, query: up, min: 1, on_no_data: pass, max_failures: 3}]
defaults:
  namespace: project-8315666e
  createNamespace: true
  wait: "${{ vars.waits }}"
  timeout: 2m
  historyMax: 5
  appVersion: "${{ vars.tag }}"
deployments:
  - name: project-8315666e-db
    manifests: [db/]
    substitute: true
  - name: project-8315666e-theme
    kustomize: theme
    select: region=eu
  - name: project-8315666e-shop
    needs: [project-8315666e-db, {name: project-8315666e-disabled, until: applied}]
    chart: ./shop
    postRenderer: sed
    postRendererArgs: [s/EUR/euro/]
    skipCrds: true
    values: [shop.yaml, {tag: "${{ vars.tag }}"}]
    patches:
      - {target: ConfigMap/shop, merge: {data: {patched: "${{ environment }}"}}}
  - name: project-8315666e-worker
    environments: [staging, other-spellings]
    namespace: project-8315666e-${{ environment }}
    manifests: worker.yaml
    substitute: true
    images:
      - {name: proxy, newName: registry.example/proxy, newTag: "${{ vars.tag }}"}
      - name: logs
        digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    patches: [{labelSelector: app=worker, merge: {spec: {minReadySeconds: 5}}}]
    hooks: never
    existing: share
    forceConflicts: true
    takeOverManagers: [helm]
    recreateImmutable: true
    keepCrdsInUse: true
  - {name: project-8315666e-retired, manifests: [retired.yaml], environments: prod}
  - {name: project-8315666e-disabled, manifests: [retired.yaml], enabled: false}
  - name: project-8315666e-nowhere
    environments: []
    chart: unused
    repo: https://charts.example
    version: ^1.0
    devel: true
    dependencyUpdate: true
    verify: true
    keyring: keys.gpg
    username: reader
    password: "${{ env.REPO_PASSWORD }}"
    passCredentials: true
    plainHttp: true
    caFile: ca.pem
