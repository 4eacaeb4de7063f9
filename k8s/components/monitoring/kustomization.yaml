# Both services serve metrics to the namespace `monitoring`. ../../monitoring has a dashboard and alerts.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
patches:
  - path: pods.yaml
