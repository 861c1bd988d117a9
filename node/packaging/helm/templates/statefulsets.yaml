{{- /* Lines for [s3] in the node file. They are part of the pod, so that they always fit its mounts. */ -}}
{{- define "keepstone.s3" -}}
  {{- $s3 := dict -}}
  {{- if .Values.tlsSecret -}}
    {{- $s3 = dict "tls_certificate" "/tls/tls.crt" "tls_key" "/tls/tls.key" -}}
  {{- end -}}
  {{- if .Values.plainHttp }}{{ $_ := set $s3 "plain" true }}{{ end -}}
  {{- with .Values.domains }}{{ $_ := set $s3 "domains" . }}{{ end -}}
  {{- with .Values.trustedProxies }}{{ $_ := set $s3 "trusted_proxies" . }}{{ end -}}
  {{- if .Values.ingress.host }}{{ $_ := set $s3 "public_url" (include "keepstone.publicUrl" .) }}{{ end -}}
  {{- range $key, $value := $s3 }}{{ printf "%s = %s # from the chart\n" $key (toJson $value) }}{{ end -}}
{{- end -}}

{{- if not (include "keepstone.isSingle" .) -}}
{{- $name := .Release.Name -}}
{{- range .Values.zones }}
{{- $labels := printf "{app: %q, zone: %q}" $name .name }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-{{ .name }}
  annotations: {{- include "keepstone.fixed" $ | nindent 4 }}
spec:
  replicas: {{ int $.Values.nodesPerZone }}
  selector: {matchLabels: {{ $labels }}}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: Parallel
  # A ready pod does not mean that the next one may stop: ask `keepstone node ok-to-stop`.
  updateStrategy: {type: OnDelete}
  {{- include "keepstone.claimTemplates" $ | nindent 2 }}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: {{ quote $name }}}}}
      {{- include "keepstone.pod" $ | trim | nindent 6 }}
      initContainers:
        - name: setup
          command: [/setup/prepare]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
            - {name: ZONE, value: {{ quote .name }}}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: S3_SETTINGS, value: {{ include "keepstone.s3" $ | quote }}}
          {{- include "keepstone.container" $ | nindent 10 }}
      containers:
        - name: node
          # SIGTERM does not wait until the pod has left the Service.
          args: [node, --stop-delay, "10"]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
            {{- with $.Values.holdLevel }}
            - {name: KEEPSTONE_HOLD_LEVEL, value: {{ int . | quote }}}
            {{- end }}
          ports: [{name: s3, containerPort: 9000}, {name: rpc, containerPort: 7100}, {name: metrics, containerPort: 9180}]
          # On the metrics port, which opens without a quorum. Large drives can take long to open.
          startupProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 360}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, timeoutSeconds: 5}
          {{- include "keepstone.container" $ | nindent 10 }}
{{- end }}
{{- end }}
