# The planner only asks who calls.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-planner
rules:
  - apiGroups: ["authentication.k8s.io"]
    resources: ["tokenreviews"]
    verbs: ["create"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: switchyard-planner
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-planner
subjects:
  - kind: ServiceAccount
    name: switchyard-planner
    namespace: switchyard
---
# The executor takes Leases under its own name.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: switchyard-leases
  namespace: switchyard
rules:
  - apiGroups: ["coordination.k8s.io"]
    resources: ["leases"]
    verbs: ["get", "create", "patch", "delete"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: switchyard-leases
  namespace: switchyard
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: switchyard-leases
subjects:
  - kind: ServiceAccount
    name: switchyard-executor
    namespace: switchyard
