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
  endpoints: [{port: metrics, path: /metrics}]
{{- end }}
