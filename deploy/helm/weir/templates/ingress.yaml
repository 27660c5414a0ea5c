{{- $ingress := .Values.ingress }}
{{- if or $ingress.apiHost $ingress.predictionsHost }}
{{- if eq $ingress.apiHost $ingress.predictionsHost }}
{{- fail "ingress: apiHost and predictionsHost are equal, so a gateway could pass as a coordinator; use two names" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: weir
  namespace: {{ .Release.Namespace }}
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  tls:
  - hosts: {{ list $ingress.apiHost $ingress.predictionsHost | compact | toJson }}
    {{- with $ingress.tlsSecret }}
    secretName: {{ . }}
    {{- end }}
  rules:
  {{- range list (list $ingress.apiHost "weir" "api") (list $ingress.predictionsHost "predictions" "predictions") }}
  {{- if first . }}
  - host: {{ first . }}
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: {{ index . 1 }}, port: {name: {{ index . 2 }}}}}}
  {{- end }}
  {{- end }}
{{- end }}
