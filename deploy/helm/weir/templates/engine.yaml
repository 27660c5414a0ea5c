{{- $namespace := .Release.Namespace }}
{{- $own := .Values.engine }}
{{- $labels := include "weir.labels" "engine" }}
{{- /* The name of the cluster-wide objects, which must differ between releases. */}}
{{- $global := print $namespace "-engine" }}
{{- $template := include "weir.podTemplate" . }}
{{- if eq $own.namespace $namespace }}
{{- fail "engine.namespace: tasks would run in the namespace of the cluster secret; choose another" }}
{{- end }}
{{- $existing := lookup "v1" "Namespace" "" $own.namespace }}
{{- if or (not $existing) (dig "metadata" "annotations" "meta.helm.sh/release-namespace" "" $existing | eq $namespace) }}
# Task pods have a separate namespace, so permission to create pods there gives no access to the cluster secret.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ $own.namespace }}
  {{- /* Without access to the cluster, every lookup finds nothing, so the namespace may exist and have other pods. */}}
  {{- if or $own.restrictNamespace .Values.renderNamespace $existing (lookup "v1" "Namespace" "" "kube-system") }}
  labels:
    pod-security.kubernetes.io/enforce: restricted
  {{- end }}
  annotations:
    helm.sh/resource-policy: keep # It may hold the claim of the store.
---
{{- end }}
{{ include "weir.serviceAccount" (list . "weir-engine" $namespace) }}
---
{{- if .Values.serviceAccounts.annotations }}
{{ include "weir.serviceAccount" (list . "weir-task" $own.namespace) }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weir-engine, namespace: {{ $own.namespace }}}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [create, delete, get, list, watch]
- apiGroups: [""]
  resources: [secrets] # task specs; each is deleted with its pod
  verbs: [create, get]
- apiGroups: [""]
  resources: [events] # why a pod does not start
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weir-engine, namespace: {{ $own.namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-engine}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: {{ $namespace }}}
---
# The agent reads its own pod, because task pods use the same image by default.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: weir-engine, namespace: {{ $namespace }}}
rules:
- apiGroups: [""]
  resources: [pods]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: weir-engine, namespace: {{ $namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: weir-engine}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: {{ $namespace }}}
---
# Lets the agent find the cluster's capacity, and lost nodes. Without this permission, set the capacity with --engine-limit.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ $global }}}
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ $global }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $global }}}
subjects:
- {kind: ServiceAccount, name: weir-engine, namespace: {{ $namespace }}}
---
# Template for task pods: node selection, tolerations, volumes, environment variables and the image for commands.
apiVersion: v1
kind: ConfigMap
metadata: {name: weir-engine, namespace: {{ $namespace }}}
data:
  pod.yaml: | {{- $template | nindent 4 }}
---
# The agent that runs Weir's tasks as pods.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weir-engine
  namespace: {{ $namespace }}
  labels: {{ $labels }}
spec:
  replicas: 1
  strategy: {type: Recreate} # only one agent may run per Weir node
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ include "weir.podLabels" (list "engine" $own) }}
      annotations: {weir-ml.github.io/pod-template: {{ sha256sum $template | trunc 16 | quote }}} # restarts the agent when Helm changes it
    spec:
      serviceAccountName: weir-engine
      {{- /* No task is replaced without the agent, so it must not wait the usual five minutes for a lost node. */}}
      {{- $leaves := dict "key" "node.kubernetes.io/unreachable" "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 0 }}
      {{- $placement := dict "nodeSelector" $own.nodeSelector "tolerations" (append ($own.tolerations | default list) $leaves) }}
      {{- include "weir.pod" (list . $placement) | nindent 6 }}
      containers:
      - name: agent
        {{- include "weir.container" . | nindent 8 }}
        args:
        - agent
        - --engine=kubernetes
        - --name=kubernetes
        - --namespace={{ $own.namespace }}
        - --pod-template=/etc/weir/pod.yaml
        - --host=$(ADDRESS)
        - --coordinators=weir.{{ $namespace }}.svc:7070
        - --metrics-listen=:7079
        {{- include "weir.args" (list . $own) | nindent 8 }}
        env:
        - {name: ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: HOME, value: /tmp}
        - {name: WEIR_ADDR, value: "weir.{{ $namespace }}.svc:7070"} # for 'kubectl exec … weir'
        ports:
        - {name: metrics, containerPort: 7079}
        readinessProbe:
          httpGet: {path: /readyz, port: metrics}
          periodSeconds: 2
        resources: {{- toYaml $own.resources | nindent 10 }}
        volumeMounts:
        - {name: template, mountPath: /etc/weir}
        {{- include "weir.mounts" (list . $own) | nindent 8 }}
      volumes:
      - {name: template, configMap: {name: weir-engine}}
      {{- include "weir.volumes" (list . $own) | nindent 6 }}
