# Meshery's adapters in the namespace `meshery` register themselves with the planner.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
  - volume.yaml
patches:
  - path: planner.yaml
