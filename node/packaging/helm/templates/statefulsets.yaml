{{- /* Lines for [s3] in the node file. They are part of the pod, so that they always fit its mounts. */ -}}
{{- define "keepstone.s3" -}}
  {{- $s3 := dict -}}
  {{- if .Values.tlsSecret -}}
    {{- $s3 = dict "tls_certificate" "/tls/tls.crt" "tls_key" "/tls/tls.key" -}}
  {{- end -}}
  {{- if .Values.plainHttp }}{{ $_ := set $s3 "plain" true }}{{ end -}}
  {{- with .Values.domains }}{{ $_ := set $s3 "domains" . }}{{ end -}}
  {{- with .Values.trustedProxies }}{{ $_ := set $s3 "trusted_proxies" . }}{{ end -}}
  {{- with .Values.ingress.host -}}
    {{- $_ := set $s3 "public_url" (printf "%s://%s" (empty $.Values.ingress.tlsSecret | ternary "http" "https") .) -}}
  {{- end -}}
  {{- range $key, $value := $s3 }}{{ printf "%s = %s # from the chart\n" $key (toJson $value) }}{{ end -}}
{{- end -}}

{{- /* What both containers of a pod share. */ -}}
{{- define "keepstone.container" -}}
image: {{ quote .Values.image }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
  {{- range include "keepstone.volumes" . | splitList " " }}
  - {name: {{ . }}, mountPath: /{{ . }}}
  {{- end }}
  - {name: setup, mountPath: /setup, readOnly: true}
  {{- if .Values.tlsSecret }}
  - {name: tls, mountPath: /tls, readOnly: true}
  {{- end }}
{{- with .Values.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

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
  volumeClaimTemplates:
    {{- range include "keepstone.volumes" $ | splitList " " }}
    - metadata: {name: {{ . }}}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $.Values.drives.size }}}}
        {{- with $.Values.drives.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
    {{- end }}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stop takes up to --stop-delay, --stop-wait (15 s) and 10 s more.
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: {{ quote $name }}}}}
      securityContext:
        runAsNonRoot: true
        {{- /* `helm upgrade --reuse-values` brings no default for a value that the installed chart lacked. */}}
        {{- with hasKey $.Values "fsGroup" | ternary $.Values.fsGroup 10001 }}
        fsGroup: {{ int . }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        # The modes are 0555 and 0440.
        - {name: setup, configMap: {name: {{ $name }}-setup, defaultMode: 365}}
        {{- with $.Values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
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
