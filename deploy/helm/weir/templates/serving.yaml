{{- $namespace := .Release.Namespace }}
{{- $own := .Values.serving }}
{{- $labels := include "weir.labels" "serving" }}
{{- /* A stopping pod gets no new connections, so a sole gateway must not delay its restart. */}}
{{- $drainSeconds := gt (int $own.replicas) 1 | ternary (int (dig "drainSeconds" 300 $own)) 0 }}
{{- if .Values.serviceAccounts.annotations }}
{{ include "weir.serviceAccount" (list . "weir-serving" $namespace) }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: predictions
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  {{- with $own.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $own.service.type }}
  selector: {{ $labels }}
  ports:
  - {name: predictions, port: 8000, targetPort: predictions, appProtocol: https{{ with $own.service.nodePort }}, nodePort: {{ . }}{{ end }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weir-serving
  namespace: {{ $namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
---
# Agents that serve predictions for all deployments, each with a gateway. The label only=serving reserves their nodes
# for models. Models that have code or do not fit there run as pods of the engine, behind the same gateways.
{{- $service := print "predictions." $namespace }}
{{- $names := list (print $service ".svc") $service "predictions" (print $service ".svc.cluster.local") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weir-serving
  namespace: {{ $namespace }}
  labels: {{ $labels }}
spec:
  serviceName: predictions
  replicas: {{ $own.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "weir.podLabels" (list "serving" $own) }}
    spec:
      {{- if .Values.serviceAccounts.annotations }}
      serviceAccountName: weir-serving
      {{- end }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add $drainSeconds 60 }}
      {{- include "weir.pod" (list . $own) | nindent 6 }}
      {{- include "weir.spread" "serving" | nindent 6 }}
      containers:
      - name: agent
        {{- include "weir.container" . | nindent 8 }}
        args:
        - agent
        - --label=only=serving
        - --label=user-code=refuse # It could read the cluster secret here.
        - --drain-grace={{ $drainSeconds }}s
        - --name=$(NAME)
        - --host=$(ADDRESS)
        - --serve-url={{ include "weir.predictionsURL" . }}
        - --hostnames={{ concat $names $own.hostnames | join "," }}
        - --coordinators=weir.{{ $namespace }}.svc:7070
        - --metrics-listen=:7079
        {{- include "weir.args" (list . $own) | nindent 8 }}
        env:
        - {name: NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOME, value: /data}
        ports:
        - {name: predictions, containerPort: 8000}
        - {name: metrics, containerPort: 7079}
        readinessProbe:
          httpGet: {path: /v2/health/ready, port: predictions, scheme: HTTPS}
          periodSeconds: 2
        resources: {{- toYaml $own.resources | nindent 10 }}
        volumeMounts:
        - {name: data, mountPath: /data}
        {{- include "weir.mounts" (list . $own) | nindent 8 }}
      volumes:
      - {name: data, emptyDir: {}}
      {{- include "weir.volumes" (list . $own) | nindent 6 }}
