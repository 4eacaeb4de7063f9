# One team. For another, copy this file and replace the team's name.
apiVersion: v1
kind: Namespace
metadata:
  name: team-a
  labels:
    switchyard.dev/caller: "true"
    # A privileged pod could read the other namespaces' Secrets on its node.
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: deployer
  namespace: team-a
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: switchyard-deployer-team-a
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-deployer
subjects:
  - kind: ServiceAccount
    name: deployer
    namespace: team-a
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: switchyard-workloads
  namespace: team-a
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-workloads
subjects:
  - kind: ServiceAccount
    name: deployer
    namespace: team-a
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: switchyard-leases
  namespace: team-a
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-leases
subjects:
  - kind: ServiceAccount
    name: switchyard-executor
    namespace: switchyard
---
# The executor may act as this ServiceAccount, and with the group of its namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: switchyard-impersonate
  namespace: team-a
rules:
  - apiGroups: [""]
    resources: ["serviceaccounts"]
    resourceNames: ["deployer"]
    verbs: ["impersonate"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: switchyard-impersonate
  namespace: team-a
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: switchyard-impersonate
subjects:
  - kind: ServiceAccount
    name: switchyard-executor
    namespace: switchyard
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: switchyard-impersonate-team-a
rules:
  - apiGroups: [""]
    resources: ["groups"]
    resourceNames: ["system:serviceaccounts:team-a"]
    verbs: ["impersonate"]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: switchyard-impersonate-team-a
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: switchyard-impersonate-team-a
subjects:
  - kind: ServiceAccount
    name: switchyard-executor
    namespace: switchyard
