{{- $name := .Release.Name -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {app: {{ quote $name }}, service: nodes}
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {app: {{ quote $name }}}
  ports: [{name: rpc, port: 7100}, {name: metrics, port: 9180}]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {app: {{ quote $name }}}
  ports: [{name: s3, port: 9000, appProtocol: {{ empty .Values.tlsSecret | ternary "http" "https" }}}]
