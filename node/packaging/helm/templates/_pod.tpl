{{/* What the pods of both modes share. It ends in the list of volumes. */}}
{{- define "keepstone.pod" -}}
{{- with $.Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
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
securityContext:
  runAsNonRoot: true
  {{- with .Values.runAsUser }}
  runAsUser: {{ int . }}
  {{- end }}
  {{- /* `helm upgrade --reuse-values` brings no default for a value that the installed chart lacked. */}}
  {{- with hasKey $.Values "fsGroup" | ternary $.Values.fsGroup 10001 }}
  fsGroup: {{ int . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
volumes:
  # The modes are 0555 and 0440.
  - {name: setup, configMap: {name: {{ .Release.Name }}-setup, defaultMode: 365}}
  {{- with $.Values.tlsSecret }}
  - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 288}}
  {{- end }}
{{- end -}}

{{/* What all containers share. */}}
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

{{/* The claims of a StatefulSet. */}}
{{- define "keepstone.claimTemplates" -}}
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
{{- end -}}

{{/* Shell lines that set `any` to the host for all interfaces. */}}
{{- define "keepstone.interfaces" -}}
# A pod with a global IPv6 address listens on both families.
if grep -Eqs '^([0-9a-f]+ ){3}00 ' /proc/net/if_inet6; then any='[::]'; else any=; fi
{{- end -}}

{{/* Where clients reach the Ingress. */}}
{{- define "keepstone.publicUrl" -}}
{{ empty .Values.ingress.tlsSecret | ternary "http" "https" }}://{{ .Values.ingress.host }}
{{- end -}}
