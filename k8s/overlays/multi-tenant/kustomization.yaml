# Two teams and an auditor share one installation. Callers send tokens over TLS, and the executor acts as its caller. You create
# the Secret `switchyard-tls`: see ../../README.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - services.yaml
  - teams.yaml
  - team-a.yaml
  - team-b.yaml
  - auditor.yaml
  - networkpolicy.yaml
patches:
  - path: executor-role.yaml
  - path: executor.yaml
  - path: planner.yaml
