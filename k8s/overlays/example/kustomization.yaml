# Example installation: your image registry, a model registry, and rights to custom resources.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: switchyard
resources:
  - ../../base
  - rbac.yaml
images:
  - name: switchyard-planner
    newName: registry.example/switchyard-planner
    newTag: 0.2.0
  - name: switchyard-executor
    newName: registry.example/switchyard-executor
    newTag: 0.2.0
configMapGenerator:
  - name: switchyard-registry
    files:
      - registry.yaml
generatorOptions:
  # The planner reloads the registry when it changes, so a new version needs no restart.
  disableNameSuffixHash: true
patches:
  - path: planner.yaml
