# Several replicas, with metrics.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: switchyard
resources:
  - ../../base
components:
  - ../../components/ha
  - ../../components/monitoring
labels:
  - pairs:
      app.kubernetes.io/part-of: switchyard
    includeSelectors: false
