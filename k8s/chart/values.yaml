# Build the images yourself, and name them here. docs/services/kubernetes.md explains the other values.
planner:
  image: switchyard-planner:dev
  replicas: 1
  # Memory for requests. It stays below the memory limit, which must also cover the program itself, helm and /tmp.
  maxHeldBytes: 896MiB
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 2Gi}
  # Whether the planner refuses Helm charts, so that no caller can make it run helm. A memory limit of 1Gi is then enough.
  noCharts: false
  # Further variables, as in a container. Every flag has one, such as SWITCHYARD_LOG.
  env: []
  # These are explained under `executor`.
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  podAnnotations: {}
  podLabels: {}
  serviceAccount:
    annotations: {}
    labels: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podSecurityContext:
    runAsNonRoot: true
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    runAsUser: 65532
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  terminationGracePeriodSeconds: 40

executor:
  image: switchyard-executor:dev
  # More than one need a store.
  replicas: 1
  # The process takes up to twice as much. The rest of the memory limit is for helm, which takes about 100 MiB for each chart.
  maxHeldBytes: 512MiB
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 2Gi}
  env: []
  # A Secret with the key `kubeconfig`, whose contexts requests can name. Without one, they can name `in-cluster`.
  kubeconfigSecretName: ""
  # Whether pods can call the executor although `callers` is not enabled. Every pod that reaches it can then deploy with its rights, and
  # only a NetworkPolicy keeps other namespaces out.
  insecureListen: false
  # Volumes of the pod, and their mounts in the service's container: for webhooks, Prometheus, health rules or login plugins.
  extraVolumes: []
  extraVolumeMounts: []
  # Containers that run to completion before the service starts. Without a `securityContext` of their own, they get the one below.
  initContainers: []
  # Containers that start before the service and stop after it. They get the same `securityContext`. Needs Kubernetes 1.29 or later.
  sidecars: []
  podAnnotations: {}
  podLabels: {}
  # For a cloud's workload identity. See docs/services/clouds.md.
  serviceAccount:
    annotations: {}
    labels: {}
  # Scheduling, as in a pod.
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # Helm merges your keys with the defaults of the two security contexts. Set a key to null to remove it.
  podSecurityContext:
    runAsNonRoot: true
    # Lets the service's user read mounted Secrets, and write to volumes.
    fsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    runAsUser: 65532
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  # Time for a pod to shut down. The chart sets the service's --grace-period to 10 seconds less.
  terminationGracePeriodSeconds: 40

# Secrets for the registry of the images, as in a pod.
imagePullSecrets: []

store:
  # A Secret with the `url` of a PostgreSQL database and the `key` that encrypts the runs. Without one, runs are kept in memory.
  secretName: ""

tls:
  # A Secret with `tls.crt`, `tls.key` and `ca.crt`, for switchyard-planner.NAMESPACE.svc and switchyard-executor.NAMESPACE.svc. Without
  # one, the services speak plaintext.
  secretName: ""

callers:
  # Whether callers need a token of this cluster. The executor then acts as its caller, and has no rights to objects itself. Needs TLS.
  # Otherwise the executor listens on loopback, where only `kubectl port-forward` reaches it.
  enabled: false
  audience: switchyard
  maxRunsPerCaller: 4
  # ServiceAccounts that may deploy to their own namespace, one for each namespace: [{namespace: team-a, serviceAccount: deployer}]
  teams: []

# What the executor may write, unless `callers` is enabled.
rights:
  # The only namespace. Without one, it may write Kubernetes' built-in kinds everywhere.
  namespace: ""
  # API groups of custom resources, such as [monitoring.coreos.com].
  customResourceGroups: []

networkPolicy:
  # More ingress rules for the pods of both services, as in a NetworkPolicy. Pods of the same namespace always reach the port `grpc`.
  extraIngress: []

metrics:
  # Whether the pods of the following namespace can read the metrics of both services, on port 9100.
  enabled: false
  namespace: monitoring

# The text of a model registry, which only Meshery designs need: --set-file registry=registry.yaml
registry: ""

registration:
  # Whether Meshery's adapters in this namespace can register themselves.
  enabled: false
  namespace: meshery
  # Of a volume with ReadWriteMany and file locks. Without one, that of the cluster's default.
  storageClassName: ""
