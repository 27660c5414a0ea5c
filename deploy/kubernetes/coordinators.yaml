# Generated from deploy/helm/weir by 'make manifests'. See docs/operations/kubernetes.md for the Secret that it needs.
apiVersion: v1
kind: Namespace
metadata:
  name: weir
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Evict at most one coordinator at a time: a quorum needs two.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir
  namespace: weir
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
---
# Routes users, agents and tasks to any coordinator.
apiVersion: v1
kind: Service
metadata:
  name: weir
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
  ports:
  - {name: api, port: 7070, targetPort: api, appProtocol: https}
---
# Gives each coordinator a stable DNS name, even before it is ready, because readiness requires a quorum.
apiVersion: v1
kind: Service
metadata:
  name: coordinators
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
  ports:
  - {name: api, port: 7070, targetPort: api}
  - {name: log, port: 7073, targetPort: log}
---
# Three coordinators. They discover each other by DNS name and share the cluster secret.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir
  namespace: weir
  labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
spec:
  serviceName: coordinators
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready until two form a quorum
  selector:
    matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: weir, app.kubernetes.io/component: coordinator}
      containers:
      - name: coordinator
        image: weir
        envFrom:
        - secretRef: {name: weir}
        livenessProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 10
          failureThreshold: 6
        securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
        args:
        - coordinator
        - --id=$(NAME)
        - >-
          --peers=weir-0=weir-0.coordinators.weir.svc:7070/weir-0.coordinators.weir.svc:7073,weir-1=weir-1.coordinators.weir.svc:7070/weir-1.coordinators.weir.svc:7073,weir-2=weir-2.coordinators.weir.svc:7070/weir-2.coordinators.weir.svc:7073
        - --listen=0.0.0.0 # includes loopback, which 'kubectl port-forward' connects to
        - --hostnames=weir.weir.svc,weir.weir,weir,weir.weir.svc.cluster.local
        - --dir=/var/lib/weir/log
        - --profile=lan
        - --metrics-listen=:7076
        - --storage=$(WEIR_STORAGE)
        env:
        - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        ports:
        - {name: api, containerPort: 7070}
        - {name: log, containerPort: 7073}
        - {name: metrics, containerPort: 7076}
        lifecycle: {preStop: {sleep: {seconds: 5}}} # until the Service sends no new connections
        startupProbe:
          httpGet: {path: /livez, port: metrics}
          periodSeconds: 2
          failureThreshold: 150
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 2
        resources:
          limits:
            memory: 2Gi
          requests:
            cpu: 500m
            memory: 512Mi
        volumeMounts:
        - {name: log, mountPath: /var/lib/weir}
        - {name: temporary, mountPath: /tmp}
      volumes:
      - {name: temporary, emptyDir: {}}
  volumeClaimTemplates:
  - metadata: {name: log}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: 10Gi}}
