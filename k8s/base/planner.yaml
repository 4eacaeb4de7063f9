apiVersion: apps/v1
kind: Deployment
metadata:
  name: switchyard-planner
  labels:
    app.kubernetes.io/name: switchyard-planner
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: switchyard-planner
  template:
    metadata:
      labels:
        app.kubernetes.io/name: switchyard-planner
    spec:
      serviceAccountName: switchyard-planner
      automountServiceAccountToken: false
      # Longer than the program's own grace period, so that a drain can finish.
      terminationGracePeriodSeconds: 40
      securityContext:
        runAsNonRoot: true
        # Lets the program's user read mounted Secrets, and write to volumes.
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: switchyard-planner
          image: switchyard-planner:dev
          args:
            - --listen=0.0.0.0:7001
            # networkpolicy.yaml restricts who may connect.
            - --insecure-listen
            # Below the memory limit, which must also cover the program itself, helm and /tmp.
            - --max-held-bytes=896MiB
          ports:
            - name: grpc
              containerPort: 7001
          readinessProbe:
            grpc:
              port: 7001
          livenessProbe:
            grpc:
              port: 7001
            initialDelaySeconds: 10
            failureThreshold: 6
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
            limits:
              # Each running helm takes about 100 MiB.
              memory: 2Gi
          volumeMounts:
            # Private files of helm. In memory, so the values of charts are never written to disk.
            - name: tmp
              mountPath: /tmp
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            runAsUser: 65532
            capabilities:
              drop:
                - ALL
      volumes:
        - name: tmp
          emptyDir:
            medium: Memory
            sizeLimit: 512Mi
---
apiVersion: v1
kind: Service
metadata:
  name: switchyard-planner
  labels:
    app.kubernetes.io/name: switchyard-planner
spec:
  selector:
    app.kubernetes.io/name: switchyard-planner
  ports:
    - name: grpc
      port: 7001
      targetPort: grpc
      appProtocol: kubernetes.io/h2c
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: switchyard-planner
  labels:
    app.kubernetes.io/name: switchyard-planner
automountServiceAccountToken: false
