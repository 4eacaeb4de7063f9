# Health rules for kinds that the conventions do not judge well enough. docs/reference/manifests.md describes the format.
# A rule without `current` adds to the conventions, which decide if neither `inProgress` nor `failed` holds.

# Kinds whose status needs explaining.

- apiVersion: argoproj.io/v1alpha1
  kind: Rollout
  inProgress: >-
    status.controllerPause && !has(status.pauseConditions) ||
    metadata.annotations['rollout.argoproj.io/workload-generation'] != status.workloadObservedGeneration
  failed: >-
    has(status.phase) ? status.phase == 'Degraded' :
    status.conditions.exists(c, c.type == 'InvalidSpec' || c.type == 'Progressing' && c.status == 'False')
  # Old pods may stay for a while after the promotion, so the phase decides. Versions before 1.0 have none.
  current: >-
    has(status.phase) ? status.phase == 'Healthy' :
    !spec.?paused.orValue(false) &&
    [status.?replicas, status.?updatedReplicas, status.?availableReplicas].all(n, n.orValue(0) == spec.?replicas.orValue(1))
- apiVersion: argoproj.io/v1alpha1
  kind: Application
  current: status.health.status == 'Healthy' && status.sync.status == 'Synced'
- apiVersion: argoproj.io/v1alpha1
  kind: AnalysisRun
  failed: status.phase in ['Failed', 'Error', 'Inconclusive']
  current: status.phase == 'Successful'
- apiVersion: argoproj.io/v1alpha1
  kind: Experiment
  failed: status.phase in ['Failed', 'Error', 'Inconclusive']
  current: status.phase == 'Successful'
- apiVersion: argoproj.io/v1alpha1
  kind: Workflow
  failed: status.phase in ['Failed', 'Error']
  current: status.phase == 'Succeeded'
- apiVersion: cert-manager.io/v1
  kind: Certificate
  # A certificate that is being renewed is still valid, and `Ready` says so.
  inProgress: >-
    status.conditions.exists(c, c.type == 'Issuing' && c.status == 'True' && !(c.?reason.orValue('') in ['Renewing', 'ManuallyTriggered']))
  current: >-
    status.conditions.exists(c,
      c.type == 'Ready' && c.status == 'True' && c.?observedGeneration.orValue(metadata.?generation.orValue(0)) >= metadata.?generation.orValue(0))
- apiVersion: cert-manager.io/v1
  kind: CertificateRequest
  failed: status.conditions.exists(c, c.type == 'Ready' && c.reason in ['Failed', 'Denied'])
- apiVersion: cilium.io/v2
  kind: CiliumLoadBalancerIPPool
  # Its other conditions are always Unknown, and have counters as their messages.
  current: status.conditions.exists(c, c.type in ['cilium.io/PoolConflict', 'io.cilium/conflict'] && c.status == 'False')
- apiVersion: elasticsearch.k8s.elastic.co/v1
  kind: Elasticsearch
  failed: status.phase == 'Invalid'
  # CEL has no sum, so the nodes are listed and counted.
  current: >-
    status.phase == 'Ready' && status.health == 'green' &&
    status.availableNodes >= size(spec.nodeSets.map(set, lists.range(set.?count.orValue(0))).flatten())
- apiVersion: flagger.app/v1beta1
  kind: Canary
  failed: status.phase == 'Failed'
  current: status.phase in ['Initialized', 'Succeeded']
- apiVersion: gateway.networking.k8s.io/v1
  kind: Gateway
  inProgress: "!status.conditions.exists(c, c.type in ['Programmed', 'Ready'] && c.status == 'True')"
- apiVersion: kafka.strimzi.io/v1
  kind: KafkaNodePool
  # A pool has no condition Ready: its Kafka reports on the pods.
  inProgress: status.conditions.exists(c, c.type == 'NotReady' && c.status == 'True')
  current: status.replicas == spec.replicas
- apiVersion: keda.sh/v1alpha1
  kind: ScaledObject
  inProgress: status.conditions.exists(c, c.type == 'Fallback' && c.status == 'True')
- apiVersion: mutations.gatekeeper.sh/v1
  current: >-
    size(status.byPod) > 0 &&
    status.byPod.all(pod, pod.?enforced.orValue(false) && pod.observedGeneration >= metadata.generation)
- apiVersion: networking.internal.knative.dev/v1alpha1
  kind: Certificate
  # Knative installs one that gets no status unless encryption is turned on.
  inProgress: status.conditions.exists(c, c.type == 'Ready' && c.status != 'True')
  current: "true"
- apiVersion: opentelemetry.io/v1beta1
  kind: OpenTelemetryCollector
  # The status counts ready and existing pods, as in `1/2`. A sidecar has no pods of its own.
  current: >-
    spec.?mode.orValue('') == 'sidecar' ||
    status.scale.statusReplicas.split('/').all(n, n == status.scale.statusReplicas.split('/')[0] &&
    int(n) >= (spec.?mode.orValue('') == 'daemonset' ? 1 : spec.?replicas.orValue(1)))
- apiVersion: operators.coreos.com/v1alpha1
  kind: ClusterServiceVersion
  current: status.phase == 'Succeeded'
- apiVersion: operators.coreos.com/v1alpha1
  kind: Subscription
  current: >-
    has(status.installedCSV) &&
    (status.state == 'AtLatestKnown' ||
    status.state == 'UpgradePending' && spec.?installPlanApproval.orValue('') == 'Manual')
- apiVersion: operators.coreos.com/v1alpha1
  kind: CatalogSource
  current: status.connectionState.lastObservedState == 'READY'
- apiVersion: pkg.crossplane.io/v1
  kind: Provider
  inProgress: "!['Installed', 'Healthy'].all(t, status.conditions.exists(c, c.type == t && c.status == 'True'))"
- apiVersion: pkg.crossplane.io/v1
  kind: Configuration
  inProgress: "!['Installed', 'Healthy'].all(t, status.conditions.exists(c, c.type == t && c.status == 'True'))"
- apiVersion: pkg.crossplane.io/v1
  kind: Function
  inProgress: "!['Installed', 'Healthy'].all(t, status.conditions.exists(c, c.type == t && c.status == 'True'))"
- apiVersion: postgresql.cnpg.io/v1
  kind: Cluster
  inProgress: status.phase != 'Cluster in healthy state' && !status.phase.matches('unrecoverable|^Invalid')
  failed: status.phase.matches('unrecoverable|^Invalid')
- apiVersion: postgresql.cnpg.io/v1
  kind: Backup
  failed: status.phase in ['failed', 'invalid backup definition']
  current: status.phase == 'completed'
- apiVersion: postgresql.cnpg.io/v1
  kind: Pooler
  # Only recent versions have a phase, and none counts the pods that are ready.
  failed: status.phase == 'failed'
  current: >-
    status.?phase.orValue('active') in ['active', 'paused'] &&
    status.?instances.orValue(0) >= spec.?instances.orValue(1)
- {apiVersion: postgresql.cnpg.io/v1, kind: Database, current: "status.?applied.orValue(false)"}
- {apiVersion: postgresql.cnpg.io/v1, kind: DatabaseRole, current: "status.?applied.orValue(false)"}
- {apiVersion: postgresql.cnpg.io/v1, kind: Publication, current: "status.?applied.orValue(false)"}
- {apiVersion: postgresql.cnpg.io/v1, kind: Subscription, current: "status.?applied.orValue(false)"}
- apiVersion: rabbitmq.com/v1beta1
  kind: RabbitmqCluster
  inProgress: "!status.conditions.exists(c, c.type == 'AllReplicasReady' && c.status == 'True')"
- apiVersion: source.toolkit.fluxcd.io/v1
  kind: HelmRepository
  # One of the type `oci` is only configuration.
  failed: status.conditions.exists(c, c.type == 'Stalled' && c.status == 'True')
  current: >-
    spec.?type.orValue('') == 'oci' || status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
- apiVersion: templates.gatekeeper.sh/v1
  kind: ConstraintTemplate
  # `created` stays true if a later version does not compile.
  inProgress: status.byPod.exists(pod, has(pod.errors) && size(pod.errors) > 0 || pod.observedGeneration < metadata.generation)
  current: status.?created.orValue(false)
- apiVersion: velero.io/v1
  kind: Schedule
  failed: status.phase == 'FailedValidation'
  current: status.phase == 'Enabled'

# Kinds that are only configuration. Their CRDs may declare a status, which is written late, on request or never.

- {apiVersion: apiextensions.crossplane.io/v1, kind: Composition, current: "true"}
- {apiVersion: apiextensions.crossplane.io/v1, kind: EnvironmentConfig, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: AppProject, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: AnalysisTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: ClusterAnalysisTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: WorkflowTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: ClusterWorkflowTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: CronWorkflow, current: "true"}
- {apiVersion: autoscaling.k8s.io/v1, kind: VerticalPodAutoscaler, current: "true"}
- {apiVersion: caching.internal.knative.dev/v1alpha1, kind: Image, current: "true"}
- {apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, current: "true"}
- {apiVersion: cilium.io/v2, kind: CiliumClusterwideNetworkPolicy, current: "true"}
- {apiVersion: cloud.google.com/v1, kind: BackendConfig, current: "true"}
- {apiVersion: config.gatekeeper.sh/v1alpha1, kind: Config, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongPlugin, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongClusterPlugin, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongIngress, current: "true"}
- {apiVersion: constraints.gatekeeper.sh/v1beta1, current: "true"}
- {apiVersion: "*.crossplane.io/v1", kind: ProviderConfig, current: "true"}
- {apiVersion: "*.crossplane.io/v1", kind: ClusterProviderConfig, current: "true"}
- {apiVersion: expansion.gatekeeper.sh/v1beta1, kind: ExpansionTemplate, current: "true"}
- {apiVersion: extensions.istio.io/v1alpha1, current: "true"}
- {apiVersion: externaldata.gatekeeper.sh/v1beta1, kind: Provider, current: "true"}
- {apiVersion: flagger.app/v1beta1, kind: AlertProvider, current: "true"}
- {apiVersion: flagger.app/v1beta1, kind: MetricTemplate, current: "true"}
- {apiVersion: gateway.envoyproxy.io/v1alpha1, kind: EnvoyProxy, current: "true"}
- {apiVersion: gateway.networking.k8s.io/v1, kind: ReferenceGrant, current: "true"}
- {apiVersion: keda.sh/v1alpha1, kind: TriggerAuthentication, current: "true"}
- {apiVersion: keda.sh/v1alpha1, kind: ClusterTriggerAuthentication, current: "true"}
- {apiVersion: metallb.io/v1beta1, kind: IPAddressPool, current: "true"}
- {apiVersion: metallb.io/v1beta1, kind: L2Advertisement, current: "true"}
- {apiVersion: metallb.io/v1beta1, kind: BGPAdvertisement, current: "true"}
- {apiVersion: metallb.io/v1beta1, kind: BGPPeer, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: ServiceMonitor, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: PodMonitor, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: Probe, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: PrometheusRule, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: ScrapeConfig, current: "true"}
- {apiVersion: monitoring.coreos.com/v1, kind: AlertmanagerConfig, current: "true"}
- {apiVersion: networking.gke.io/v1beta1, kind: FrontendConfig, current: "true"}
- {apiVersion: networking.istio.io/v1, current: "true"}
- {apiVersion: notification.toolkit.fluxcd.io/v1beta3, kind: Alert, current: "true"}
- {apiVersion: notification.toolkit.fluxcd.io/v1beta3, kind: Provider, current: "true"}
- {apiVersion: opentelemetry.io/v1alpha1, kind: Instrumentation, current: "true"}
- {apiVersion: operators.coreos.com/v1, kind: OperatorGroup, current: "true"}
- {apiVersion: pkg.crossplane.io/v1beta1, kind: DeploymentRuntimeConfig, current: "true"}
- {apiVersion: pkg.crossplane.io/v1beta1, kind: ImageConfig, current: "true"}
- {apiVersion: postgresql.cnpg.io/v1, kind: ScheduledBackup, current: "true"}
- {apiVersion: secrets-store.csi.x-k8s.io/v1, kind: SecretProviderClass, current: "true"}
- {apiVersion: security.istio.io/v1, current: "true"}
- {apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotClass, current: "true"}
- {apiVersion: tekton.dev/v1, kind: Task, current: "true"}
- {apiVersion: tekton.dev/v1, kind: Pipeline, current: "true"}
- {apiVersion: telemetry.istio.io/v1, current: "true"}
- {apiVersion: traefik.io/v1alpha1, current: "true"}
- {apiVersion: "*.upbound.io/v1", kind: ProviderConfig, current: "true"}
- {apiVersion: "*.upbound.io/v1", kind: ClusterProviderConfig, current: "true"}
- {apiVersion: velero.io/v1, kind: VolumeSnapshotLocation, current: "true"}
