# What a team may ask of the executor. Callers need no permission to see and cancel their own runs.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-deployer
rules:
  - apiGroups: ["switchyard.dev"]
    resources: ["clusters"]
    resourceNames: ["in-cluster"]
    verbs: ["deploy", "undeploy", "compare"]
  # A claim's storage class tells whether it is bound only when a pod uses it. A run must not wait for such a claim.
  - apiGroups: ["storage.k8s.io"]
    resources: ["storageclasses"]
    verbs: ["get"]
---
# What on-call staff need besides: they see, cancel and roll back the runs of other callers, such as CI.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-on-call
rules:
  - apiGroups: ["switchyard.dev"]
    resources: ["clusters"]
    resourceNames: ["in-cluster"]
    verbs: ["get", "cancel", "rollback"]
---
# What a team may write, bound in its own namespace. Add the groups of your custom resources.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-workloads
rules:
  - apiGroups: [""]
    resources: ["configmaps", "persistentvolumeclaims", "pods", "secrets", "serviceaccounts", "services"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  # The log of a container that has crashed tells why.
  - apiGroups: [""]
    resources: ["pods/log"]
    verbs: ["get"]
  - apiGroups: ["apps"]
    resources: ["daemonsets", "deployments", "replicasets", "statefulsets"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  - apiGroups: ["batch"]
    resources: ["cronjobs", "jobs"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  - apiGroups: ["autoscaling"]
    resources: ["horizontalpodautoscalers"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  - apiGroups: ["policy"]
    resources: ["poddisruptionbudgets"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  - apiGroups: ["networking.k8s.io"]
    resources: ["ingresses", "networkpolicies"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: ["rolebindings", "roles"]
    verbs: ["get", "list", "watch", "create", "update", "patch", "delete"]
  # They tell why a workload is not ready.
  - apiGroups: [""]
    resources: ["events"]
    verbs: ["list"]
  # They record the team's deployments.
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["list"]
---
# The executor keeps that record, bound in each team's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-leases
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "patch", "delete"]
