{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote .Release.Name }}
  {{- with .Values.serviceMonitor.labels }}
  labels: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  jobLabel: app
  selector: {matchLabels: {app: {{ quote .Release.Name }}, service: nodes}}
  # The job has the release's name, so alerts.yaml finds the nodes by this label.
  endpoints: [{port: metrics, path: /metrics, relabelings: [{targetLabel: product, replacement: keepstone}]}]
{{- end }}
