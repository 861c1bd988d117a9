{{- with .Values.ingress }}
{{- if .host }}
{{- $hosts := has .host $.Values.domains | ternary (list .host (print "*." .host)) (list .host) -}}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ quote $.Release.Name }}
  {{- with .annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .tlsSecret }}
  tls: [{secretName: {{ quote . }}, hosts: {{ toJson $hosts }}}]
  {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ quote . }}
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: {{ quote $.Release.Name }}, port: {name: s3}}}}]
    {{- end }}
{{- end }}
{{- end }}
