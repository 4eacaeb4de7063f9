# Health rules for kinds that the conventions do not judge well enough. docs/readiness.md describes the format.
# A rule without `current` adds to the conventions, which decide if neither `inProgress` nor `failed` holds.

# Kinds whose status needs explaining.

- apiVersion: argoproj.io/v1alpha1
  kind: Rollout
  failed: status.phase == 'Degraded'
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
  inProgress: status.conditions.exists(c, c.type == 'Issuing' && c.status == 'True')
- apiVersion: cert-manager.io/v1
  kind: CertificateRequest
  failed: status.conditions.exists(c, c.type == 'Ready' && c.reason in ['Failed', 'Denied'])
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
- apiVersion: keda.sh/v1alpha1
  kind: ScaledObject
  inProgress: status.conditions.exists(c, c.type == 'Fallback' && c.status == 'True')
- apiVersion: operators.coreos.com/v1alpha1
  kind: ClusterServiceVersion
  current: status.phase == 'Succeeded'
- apiVersion: operators.coreos.com/v1alpha1
  kind: Subscription
  current: >-
    has(status.installedCSV) &&
    (status.state == 'AtLatestKnown' || status.state == 'UpgradePending' && spec.installPlanApproval == 'Manual')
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
  inProgress: status.phase != 'Cluster in healthy state' && !status.phase.contains('unrecoverable')
  failed: status.phase.contains('unrecoverable')
- apiVersion: rabbitmq.com/v1beta1
  kind: RabbitmqCluster
  inProgress: "!status.conditions.exists(c, c.type == 'AllReplicasReady' && c.status == 'True')"
- apiVersion: source.toolkit.fluxcd.io/v1
  kind: HelmRepository
  # One of the type `oci` is only configuration.
  failed: status.conditions.exists(c, c.type == 'Stalled' && c.status == 'True')
  current: >-
    spec.?type.orValue('') == 'oci' || status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
- apiVersion: velero.io/v1
  kind: Schedule
  failed: status.phase == 'FailedValidation'
  current: status.phase == 'Enabled'

# Kinds that are only configuration. Their definitions may declare a status, which is written late, on request or never.

- {apiVersion: apiextensions.crossplane.io/v1, kind: Composition, current: "true"}
- {apiVersion: apiextensions.crossplane.io/v1, kind: EnvironmentConfig, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: AppProject, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: AnalysisTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: ClusterAnalysisTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: WorkflowTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: ClusterWorkflowTemplate, current: "true"}
- {apiVersion: argoproj.io/v1alpha1, kind: CronWorkflow, current: "true"}
- {apiVersion: autoscaling.k8s.io/v1, kind: VerticalPodAutoscaler, current: "true"}
- {apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, current: "true"}
- {apiVersion: cilium.io/v2, kind: CiliumClusterwideNetworkPolicy, current: "true"}
- {apiVersion: cloud.google.com/v1, kind: BackendConfig, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongPlugin, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongClusterPlugin, current: "true"}
- {apiVersion: configuration.konghq.com/v1, kind: KongIngress, current: "true"}
- {apiVersion: constraints.gatekeeper.sh/v1beta1, current: "true"}
- {apiVersion: "*.crossplane.io/v1", kind: ProviderConfig, current: "true"}
- {apiVersion: "*.crossplane.io/v1", kind: ClusterProviderConfig, current: "true"}
- {apiVersion: extensions.istio.io/v1alpha1, current: "true"}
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
