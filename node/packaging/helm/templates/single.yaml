{{- if include "keepstone.isSingle" . -}}
{{- $name := .Release.Name -}}
{{- $volumes := include "keepstone.volumes" . | splitList " " -}}

{{- /* Where each variable with a key comes from, and the keys that stand in the values. */ -}}
{{- $own := printf "%s-keys" $name -}}
{{- $given := dict -}}
{{- $sources := dict -}}
{{- $isAnyUnseen := false -}}
{{- with .Values.root -}}
  {{- if .existingSecret -}}
    {{- $isAnyUnseen = true -}}
    {{- $_ := set $sources "MINIO_ROOT_USER" (dict "name" .existingSecret "key" (.accessKeyField | default "rootUser")) -}}
    {{- $_ := set $sources "MINIO_ROOT_PASSWORD" (dict "name" .existingSecret "key" (.secretKeyField | default "rootPassword")) -}}
  {{- else -}}
    {{- $given = dict "MINIO_ROOT_USER" (.accessKey | default "") "MINIO_ROOT_PASSWORD" (.secretKey | default "") -}}
  {{- end -}}
{{- end -}}
{{- range .Values.users -}}
  {{- if .existingSecret -}}
    {{- $isAnyUnseen = true -}}
    {{- $_ := set $sources (include "keepstone.variable" .) (dict "name" .existingSecret "key" (.secretKeyField | default "secretKey")) -}}
  {{- else -}}
    {{- $_ := set $given (include "keepstone.variable" .) (.secretKey | default "") -}}
  {{- end -}}
{{- end -}}
{{- range keys $given }}{{ $_ := set $sources . (dict "name" $own "key" .) }}{{ end -}}

{{- $arguments := list -}}
{{- range $volumes }}{{ $arguments = append $arguments (print "/" .) }}{{ end -}}
{{- $arguments = append $arguments "--apply=/setup/store.toml" -}}
{{- /* Without a region, the store has this one and accepts any, as MinIO does. */ -}}
{{- if ne .Values.region "us-east-1" }}{{ $arguments = append $arguments (print "--region=" .Values.region) }}{{ end -}}
{{- if .Values.tlsSecret }}{{ $arguments = concat $arguments (list "--tls-certificate=/tls/tls.crt" "--tls-key=/tls/tls.key") }}{{ end -}}
{{- if .Values.plainHttp }}{{ $arguments = append $arguments "--plain" }}{{ end -}}
{{- range .Values.domains }}{{ $arguments = append $arguments (print "--domains=" .) }}{{ end -}}
{{- range .Values.trustedProxies }}{{ $arguments = append $arguments (print "--trusted-proxies=" .) }}{{ end -}}
{{- if .Values.ingress.host }}{{ $arguments = append $arguments (print "--public-url=" (include "keepstone.publicUrl" .)) }}{{ end -}}

{{- with $given -}}
apiVersion: v1
kind: Secret
metadata: {name: {{ $own }}}
data:
  {{- range $variable, $key := . }}
  {{ $variable }}: {{ b64enc $key | quote }}
  {{- end }}
---
{{ end -}}
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}-setup}
data:
  start: |
    #!/bin/sh -e
    {{- include "keepstone.interfaces" . | nindent 4 }}
    # On two streams the server prints its address to each, and the pod's log would show it twice.
    exec keepstone server --metrics "$any:9180" "$@" 2>&1
  store.toml: |
    {{- include "keepstone.declaration" . | trim | nindent 4 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  annotations: {keepstone/storage: {{ include "keepstone.storage" . | quote }}}
spec:
  replicas: 1
  selector: {matchLabels: {app: {{ quote $name }}}}
  serviceName: {{ $name }}-nodes
  # In order, an update would wait for ever for a pod that wrong values keep from starting.
  podManagementPolicy: Parallel
  {{- if not .Values.existingClaim }}
  {{- include "keepstone.claimTemplates" . | nindent 2 }}
  {{- end }}
  template:
    metadata:
      labels: {app: {{ quote $name }}}
      # A change here restarts the pod, and a start applies the file.
      annotations:
        keepstone/checksum: {{ print (include "keepstone.declaration" .) (toJson $given) | sha256sum | quote }}
        {{- if $isAnyUnseen }}
        {{- /* A lookup would miss a Secret that the same upgrade changes, as one of an including chart. */}}
        keepstone/revision: {{ quote .Release.Revision }}
        {{- end }}
    spec:
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- include "keepstone.pod" . | trim | nindent 6 }}
        {{- with .Values.existingClaim }}
        - {name: data, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
      containers:
        - name: node
          command: [/setup/start]
          args: {{ concat $arguments (.Values.extraArgs | default list) | toJson }}
          env:
            - {name: KEEPSTONE_UP_DATA, value: /data}
            {{- range $variable, $source := $sources }}
            - {name: {{ $variable }}, valueFrom: {secretKeyRef: {{ toJson $source }}}}
            {{- end }}
            {{- with .Values.holdLevel }}
            - {name: KEEPSTONE_HOLD_LEVEL, value: {{ int . | quote }}}
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports: [{name: s3, containerPort: 9000}, {name: metrics, containerPort: 9180}]
          # The pod is live, and not ready, while it converts MinIO's data, so no probe limits that. The store opens again afterwards,
          # which can take as long as a start.
          startupProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 360}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 30}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, timeoutSeconds: 5}
          {{- include "keepstone.container" . | nindent 10 }}
{{- end }}
