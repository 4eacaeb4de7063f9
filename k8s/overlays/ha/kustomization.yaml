# Three executors that share a PostgreSQL database, and two planners. You create the Secret `switchyard-store`: see
# ../../README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: switchyard
resources:
  - ../../base
  - budgets.yaml
  - networkpolicy.yaml
labels:
  - pairs:
      app.kubernetes.io/part-of: switchyard
    includeSelectors: false
patches:
  - path: executor.yaml
  - path: planner.yaml
