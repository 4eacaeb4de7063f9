# The teams of ../multi-tenant on several replicas, with metrics.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../multi-tenant
components:
  - ../../components/ha
  - ../../components/monitoring
