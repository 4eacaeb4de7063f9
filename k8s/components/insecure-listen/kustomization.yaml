# Every pod that reaches the executor can deploy with its rights. Only the NetworkPolicy of the base restricts that, and only if your
# network plugin enforces policies. Prefer the component `teams`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: executor.yaml
