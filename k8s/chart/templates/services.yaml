{{- $values := .Values }}
{{- $tls := .Values.tls.secretName }}
{{- range $program, $port := dict "planner" 7001 "executor" 7002 }}
{{- $name := print "switchyard-" $program }}
{{- $own := get $values $program }}
{{- $isExecutor := eq $program "executor" }}
{{- $store := and $isExecutor $values.store.secretName }}
{{- $kubeconfig := and $isExecutor $values.executor.kubeconfigSecretName }}
{{- $registry := and (not $isExecutor) $values.registry }}
{{- $registration := and (not $isExecutor) $values.registration.enabled }}
{{- $hasMetricsPort := or $values.metrics.enabled $isExecutor }}
{{- $isReplicated := gt (int $own.replicas) 1 }}
{{- /* `helm upgrade --reuse-values` leaves out the defaults that the installed version lacked, so these repeat values.yaml. */}}
{{- $gracePeriod := $own.terminationGracePeriodSeconds | default 40 | int }}
{{- $podSecurity := $own.podSecurityContext | default (include "switchyard.podSecurityContext" $ | fromYaml) }}
{{- $security := $own.securityContext | default (include "switchyard.securityContext" $ | fromYaml) }}
{{- $hasOwnGracePeriod := ne $gracePeriod 40 }}
{{- $annotations := dict }}
{{- if $values.metrics.enabled }}
  {{- $annotations = dict "prometheus.io/scrape" "true" "prometheus.io/port" "9100" }}
{{- end }}
{{- range $key, $value := $own.podAnnotations }}
  {{- $_ := set $annotations $key $value }}
{{- end }}
{{- $volumes := dict "tmp" true "tls" $tls "store" $store "clusters" $kubeconfig }}
{{- $volumes = merge $volumes (dict "registry" $registry "registrations" $registration) }}
{{- range $own.extraVolumes }}
  {{- if get $volumes .name }}
    {{- fail (printf "the chart already has a volume named %q; rename the one in %s.extraVolumes" .name $program) }}
  {{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "switchyard.metadata" (list $name $.Release.Namespace) }}
    app.kubernetes.io/name: {{ $name }}
spec:
  replicas: {{ $own.replicas }}
  {{- if $isReplicated }}
  # An old pod goes only when a new one has been ready for a while, so a bad version or a wrong Secret stops the update.
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: {{ $name }}
        {{- range $key, $value := $own.podLabels }}
        {{ toJson $key }}: {{ toJson $value }}
        {{- end }}
      {{- with $annotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: {{ or $isExecutor $values.callers.enabled }}
      # Longer than the program's own grace period, so that a drain can finish.
      terminationGracePeriodSeconds: {{ $gracePeriod }}
      {{- with $values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      securityContext: {{ toJson $podSecurity }}
      {{- range $field := list "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
      {{- with get $own $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if $isReplicated }}
      # Pods of the old version do not count during an update.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a node that is cordoned or down would count as empty, and its pod could not be replaced.
          nodeTaintsPolicy: Honor
          matchLabelKeys: [pod-template-hash]
          labelSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash]
          labelSelector: {matchLabels: {app.kubernetes.io/name: {{ $name }}}}
      {{- end }}
      {{- if or $own.initContainers $own.sidecars }}
      initContainers:
        {{- range $own.initContainers }}
        - {{ include "switchyard.container" (list . $security) }}
        {{- end }}
        {{- /* Kubernetes stops a native sidecar after the service, so a tunnel stays open while the runs finish. */}}
        {{- range $own.sidecars }}
        - {{ include "switchyard.container" (list (set (deepCopy .) "restartPolicy" "Always") $security) }}
        {{- end }}
      {{- end }}
      containers:
        - name: {{ $name }}
          image: {{ quote $own.image }}
          args:
            {{- if or (not $isExecutor) $values.callers.enabled }}
            - --listen=0.0.0.0:{{ $port }}
            {{- end }}
            - {{ print "--max-held-bytes=" $own.maxHeldBytes | quote }}
            {{- if $own.noCharts }}
            - --no-charts
            {{- end }}
            {{- if $tls }}
            - --tls-cert=/etc/switchyard/tls/tls.crt
            - --tls-key=/etc/switchyard/tls/tls.key
            {{- else if not $isExecutor }}
            # The NetworkPolicy restricts who may connect.
            - --insecure-listen
            {{- end }}
            {{- if $values.callers.enabled }}
            - --auth-cluster=in-cluster
            - {{ print "--auth-audience=" $values.callers.audience | quote }}
            {{- end }}
            {{- if and $values.callers.enabled $isExecutor }}
            - --max-runs-per-caller={{ $values.callers.maxRunsPerCaller }}
            # No team can write here, so none can remove a Lease.
            - --lock-namespace={{ $.Release.Namespace }}
            {{- end }}
          {{- if or $hasMetricsPort $registry $registration $hasOwnGracePeriod $own.env }}
          env:
            {{- if and $isExecutor $tls }}
            - {name: SWITCHYARD_PLANNER, value: "https://switchyard-planner.{{ $.Release.Namespace }}.svc:7001"}
            - {name: SWITCHYARD_PLANNER_CA, value: /etc/switchyard/tls/ca.crt}
            {{- else if $isExecutor }}
            - {name: SWITCHYARD_PLANNER, value: "http://switchyard-planner:7001"}
            {{- end }}
            {{- if $kubeconfig }}
            - {name: SWITCHYARD_KUBECONFIG, value: /etc/switchyard/clusters/kubeconfig}
            {{- end }}
            {{- if and $isExecutor $values.rights.namespace }}
            - {name: SWITCHYARD_LOCK_NAMESPACE, value: {{ quote $values.rights.namespace }}}
            {{- end }}
            {{- if $store }}
            - name: SWITCHYARD_STORE
              valueFrom: {secretKeyRef: {name: {{ quote $store }}, key: url}}
            - {name: SWITCHYARD_STORE_KEY_FILE, value: /etc/switchyard/store/key}
            {{- end }}
            {{- if $registry }}
            - {name: SWITCHYARD_REGISTRY, value: /etc/switchyard/registry}
            {{- end }}
            {{- if $registration }}
            {{- $adapters := $values.registration.namespace }}
            - {name: SWITCHYARD_REGISTER_LISTEN, value: "0.0.0.0:9081"}
            - {name: SWITCHYARD_REGISTER_ALLOW, value: {{ printf "*.%s.svc:*,*.%s.svc.cluster.local:*" $adapters $adapters | quote }}}
            # Not the root of the volume, where lost+found may be unreadable.
            - {name: SWITCHYARD_REGISTER_FOLDER, value: /var/lib/switchyard/registrations}
            {{- end }}
            {{- if $hasMetricsPort }}
            - {name: SWITCHYARD_METRICS_LISTEN, value: "0.0.0.0:9100"}
            {{- end }}
            {{- if and $isExecutor $own.insecureListen }}
            - {name: SWITCHYARD_LISTEN, value: "0.0.0.0:7002"}
            {{- end }}
            {{- if or $own.insecureListen $registration }}
            - {name: SWITCHYARD_INSECURE_LISTEN, value: "true"}
            {{- end }}
            {{- if $hasOwnGracePeriod }}
            - {name: SWITCHYARD_GRACE_PERIOD, value: "{{ sub $gracePeriod 10 }}s"}
            {{- end }}
            {{- range $own.env }}
            - {{ toJson . }}
            {{- end }}
          {{- end }}
          ports:
            - {name: grpc, containerPort: {{ $port }}}
            {{- if $hasMetricsPort }}
            - {name: metrics, containerPort: 9100}
            {{- end }}
            {{- if $registration }}
            - {name: registration, containerPort: 9081}
            {{- end }}
          {{- if $isExecutor }}
          # Probes cannot reach a port on loopback.
          readinessProbe:
            httpGet: {path: /readyz, port: 9100}
          livenessProbe:
            tcpSocket: {port: 9100}
          {{- else }}
          {{- /* Kubernetes' gRPC probes do not support TLS. */}}
          {{- $probe := ternary "grpc" "tcpSocket" (not $tls) }}
          readinessProbe:
            {{ $probe }}: {port: {{ $port }}}
          livenessProbe:
            {{ $probe }}: {port: {{ $port }}}
          {{- end }}
            initialDelaySeconds: 10
            failureThreshold: 6
          {{- if $store }}
          # A new version migrates the database before it serves, and the liveness probe must not end that.
          startupProbe:
            httpGet: {path: /readyz, port: 9100}
            periodSeconds: 2
            failureThreshold: 300
          {{- end }}
          resources: {{ toJson $own.resources }}
          securityContext: {{ toJson $security }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $isUsed := dict "tls" $tls "store" $store "clusters" $kubeconfig "registry" $registry }}
            {{- if $isUsed }}
            - {name: {{ $volume }}, mountPath: /etc/switchyard/{{ $volume }}, readOnly: true}
            {{- end }}
            {{- end }}
            {{- if $registration }}
            - {name: registrations, mountPath: /var/lib/switchyard}
            {{- end }}
            {{- range $own.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        # Private files of helm. In memory, so that kubeconfigs and the values of charts are never written to disk.
        - {name: tmp, emptyDir: {medium: Memory, sizeLimit: 512Mi}}
        {{- range $volume, $secret := dict "tls" $tls "store" $store "clusters" $kubeconfig }}
        {{- if $secret }}
        # The mode is 0440.
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}, defaultMode: 288}}
        {{- end }}
        {{- end }}
        {{- if $registry }}
        - {name: registry, configMap: {name: switchyard-registry}}
        {{- end }}
        {{- if $registration }}
        - {name: registrations, persistentVolumeClaim: {claimName: switchyard-registrations}}
        {{- end }}
        {{- range $own.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
---
apiVersion: v1
kind: Service
{{ include "switchyard.metadata" (list $name $.Release.Namespace) }}
    app.kubernetes.io/name: {{ $name }}
spec:
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - {name: grpc, port: {{ $port }}, targetPort: grpc, appProtocol: {{ if $tls }}tls{{ else }}kubernetes.io/h2c{{ end }}}
    {{- if $registration }}
    - {name: registration, port: 9081, targetPort: registration, appProtocol: http}
    {{- end }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "switchyard.metadata" (list $name $.Release.Namespace) }}
    app.kubernetes.io/name: {{ $name }}
    {{- range $key, $value := ($own.serviceAccount).labels }}
    {{ toJson $key }}: {{ toJson $value }}
    {{- end }}
  {{- with ($own.serviceAccount).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
{{- if $isReplicated }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "switchyard.metadata" (list $name $.Release.Namespace) }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
{{- end }}
{{- end }}
