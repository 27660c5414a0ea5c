{{- $namespace := .Release.Namespace }}
{{- $own := .Values.coordinators }}
{{- $labels := include "weir.labels" "coordinator" }}
{{- if .Values.renderNamespace }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $namespace }}
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
{{- end }}
{{- if .Values.serviceAccounts.annotations }}
{{ include "weir.serviceAccount" (list . "weir" $namespace) }}
---
{{- end }}
# Routes users, agents and tasks to any coordinator.
apiVersion: v1
kind: Service
metadata:
  name: weir
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  {{- with $own.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $own.service.type }}
  selector: {{ $labels }}
  ports:
  - {name: api, port: 7070, targetPort: api, appProtocol: https{{ with $own.service.nodePort }}, nodePort: {{ . }}{{ end }}}
---
# Gives each coordinator a stable DNS name, even before it is ready, because readiness requires a quorum.
apiVersion: v1
kind: Service
metadata:
  name: coordinators
  namespace: {{ $namespace }}
  labels: {{ $labels }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
  - {name: api, port: 7070, targetPort: api}
  - {name: log, port: 7073, targetPort: log}
---
# Evict at most one coordinator at a time: a quorum needs two.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir
  namespace: {{ $namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
# Three coordinators. They discover each other by DNS name and share the cluster secret.
{{- $peers := list }}
{{- range until 3 }}
{{- $host := printf "weir-%d.coordinators.%s.svc" . $namespace }}
{{- $peers = append $peers (printf "weir-%d=%s:7070/%s:7073" . $host $host) }}
{{- end }}
{{- $names := list (printf "weir.%s.svc" $namespace) (print "weir." $namespace) "weir" (printf "weir.%s.svc.cluster.local" $namespace) .Values.ingress.apiHost }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir
  namespace: {{ $namespace }}
  labels: {{ $labels }}
spec:
  serviceName: coordinators
  replicas: 3
  podManagementPolicy: Parallel # no pod is ready until two form a quorum
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "weir.podLabels" (list "coordinator" $own) }}
    spec:
      {{- if .Values.serviceAccounts.annotations }}
      serviceAccountName: weir
      {{- end }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      {{- include "weir.pod" (list . $own) | nindent 6 }}
      {{- include "weir.spread" "coordinator" | nindent 6 }}
      containers:
      - name: coordinator
        {{- include "weir.container" . | nindent 8 }}
        args:
        - coordinator
        - --id=$(NAME)
        - >-
          --peers={{ join "," $peers }}
        - --listen=0.0.0.0 # includes loopback, which 'kubectl port-forward' connects to
        - --hostnames={{ concat $names $own.hostnames | compact | join "," }}
        - --dir=/var/lib/weir/log
        - --profile=lan
        - --metrics-listen=:7076
        {{- include "weir.args" (list . $own) | nindent 8 }}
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
        resources: {{- toYaml $own.resources | nindent 10 }}
        volumeMounts:
        - {name: log, mountPath: /var/lib/weir}
        {{- include "weir.mounts" (list . $own) | nindent 8 }}
      volumes:
      {{- include "weir.volumes" (list . $own) | nindent 6 }}
  volumeClaimTemplates:
  - metadata: {name: log}
    spec:
      accessModes: [ReadWriteOnce]
      {{- with $own.storageClass }}
      storageClassName: {{ . }}
      {{- end }}
      resources: {requests: {storage: {{ $own.volumeSize }}}}
