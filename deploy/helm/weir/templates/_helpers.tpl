{{/* The labels of a component, which are also its selector. */}}
{{- define "weir.labels" -}}
{app.kubernetes.io/name: weir, app.kubernetes.io/component: {{ . }}}
{{- end }}

{{/* A ServiceAccount. The argument is a list of the root context, the name and the namespace. */}}
{{- define "weir.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ index . 1 }}
  namespace: {{ index . 2 }}
  {{- with (first .).Values.serviceAccounts.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* The labels of a component's pods. The argument is a list of its name and its values. */}}
{{- define "weir.podLabels" -}}
{{- $selector := include "weir.labels" (first .) }}
{{- with (last .).podLabels }}
{{- merge (fromYaml $selector) . | toJson }}
{{- else }}
{{- $selector }}
{{- end }}
{{- end }}

{{/* The user and group of all pods: a number, or "auto". */}}
{{- define "weir.userID" -}}
{{- if eq (toString .Values.userID) "auto" }}auto{{ else }}{{ .Values.userID | default 65532 | int64 }}{{ end }}
{{- end }}

{{/* The fields that all of Weir's own pods have. The argument is a list of the root context and the component's values. */}}
{{- define "weir.pod" -}}
{{- $id := include "weir.userID" (first .) }}
{{- $user := eq $id "auto" | ternary "" (printf "runAsUser: %s, runAsGroup: %s, fsGroup: %s, " $id $id $id) -}}
securityContext: {runAsNonRoot: true, {{ $user }}seccompProfile: {type: RuntimeDefault}}
{{- with (last .).nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with (last .).tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with (first .).Values.imagePullSecrets }}
imagePullSecrets:
{{- range . }}
- name: {{ . }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all of their containers share. */}}
{{- define "weir.container" -}}
image: {{ required "image: not set; push the image that 'make package' builds, and set 'image' to its name" .Values.image }}
envFrom:
- secretRef: {name: {{ .Values.secret }}}
livenessProbe:
  httpGet: {path: /livez, port: metrics}
  periodSeconds: 10
  failureThreshold: 6
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{/* Spreads the pods of a component over the nodes. */}}
{{- define "weir.spread" -}}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{ include "weir.labels" . }}
{{- end }}

{{/* The next three take a list of the root context and the component's values, and render items of a list. */}}
{{- define "weir.args" -}}
- {{ printf "--storage=%s" ((first .).Values.storage | default "$(WEIR_STORAGE)") | toYaml }}
{{- if (last .).tlsSecret }}
- --certificate=/etc/weir-tls/tls.crt
- --key=/etc/weir-tls/tls.key
{{- end }}
{{- range (last .).extraArgs }}
- {{ toYaml . }}
{{- end }}
{{- end }}

{{- define "weir.mounts" -}}
- {name: temporary, mountPath: /tmp}
{{- if (first .).Values.storageClaim }}
- {name: store, mountPath: {{ include "weir.storePath" (first .) | quote }}}
{{- end }}
{{- if (last .).tlsSecret }}
- {name: tls, mountPath: /etc/weir-tls, readOnly: true}
{{- end }}
{{- end }}

{{- define "weir.volumes" -}}
- {name: temporary, emptyDir: {}}
{{- with (first .).Values.storageClaim }}
- {name: store, persistentVolumeClaim: {claimName: {{ . }}}}
{{- end }}
{{- with (last .).tlsSecret }}
- {name: tls, secret: {secretName: {{ . }}}}
{{- end }}
{{- end }}

{{- define "weir.storePath" -}}
{{- if not (hasPrefix "file:///" .Values.storage) }}
{{- fail "storageClaim: the store is not a directory; set 'storage' to a URL such as file:///srv/weir" }}
{{- end }}
{{- trimPrefix "file://" .Values.storage }}
{{- end }}

{{/* The endpoint of deployments. */}}
{{- define "weir.predictionsURL" -}}
{{- $host := .Values.ingress.predictionsHost | default (printf "predictions.%s.svc:8000" .Release.Namespace) }}
{{- .Values.serving.url | default (print "https://" $host) }}
{{- end }}

{{/* The pod template, with what the other values add to it. It may be given as YAML or as a string. */}}
{{- define "weir.podTemplate" -}}
{{- $text := .Values.engine.podTemplate }}
{{- if not (kindIs "string" $text) }}
{{- $text = toYaml $text }}
{{- end }}
{{- $id := include "weir.userID" . }}
{{- if not (or .Values.imagePullSecrets .Values.serviceAccounts.annotations .Values.storageClaim (ne $id "65532")) }}
{{- trim $text }}
{{- else }}
{{- $pod := fromYaml $text }}
{{- if $pod.Error }}
{{- fail (print "engine.podTemplate: " $pod.Error) }}
{{- end }}
{{- $spec := $pod.spec | default dict }}
{{- if ne $id "65532" }}
{{- $context := $spec.securityContext | default dict }}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- /* An explicit null removes the engine's default. */}}
{{- if not (hasKey $context .) }}{{ $_ := set $context . (eq $id "auto" | ternary nil (int64 $id)) }}{{ end }}
{{- end }}
{{- $_ := set $spec "securityContext" $context }}
{{- end }}
{{- range .Values.imagePullSecrets }}
{{- $_ := set $spec "imagePullSecrets" (append ($spec.imagePullSecrets | default list) (dict "name" .)) }}
{{- end }}
{{- if .Values.serviceAccounts.annotations }}
{{- $_ := set $spec "serviceAccountName" ($spec.serviceAccountName | default "weir-task") }}
{{- end }}
{{- if .Values.storageClaim }}
{{- $volume := dict "name" "weir-store" "persistentVolumeClaim" (dict "claimName" .Values.storageClaim) }}
{{- $_ := set $spec "volumes" (append ($spec.volumes | default list) $volume) }}
{{- $proxy := dict "name" "weir-proxy" }}
{{- range $spec.initContainers }}
{{- if eq .name "weir-proxy" }}{{ $proxy = . }}{{ end }}
{{- end }}
{{- $_ := set $spec "initContainers" (append (without ($spec.initContainers | default list) $proxy) $proxy) }}
{{- $mount := dict "name" "weir-store" "mountPath" (include "weir.storePath" .) }}
{{- $_ := set $proxy "volumeMounts" (append ($proxy.volumeMounts | default list) $mount) }}
{{- end }}
{{- set $pod "spec" $spec | toYaml }}
{{- end }}
{{- end }}
