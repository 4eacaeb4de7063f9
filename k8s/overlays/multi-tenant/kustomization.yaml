# Two teams and an auditor share one installation.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - team-a.yaml
  - team-b.yaml
  - auditor.yaml
components:
  - ../../components/teams
