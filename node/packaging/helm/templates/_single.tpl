{{/* Not empty in the mode `single`. */}}
{{- define "keepstone.isSingle" -}}
  {{- if eq (.Values.mode | default "cluster") "single" }}true{{ end -}}
{{- end -}}

{{/* A value as TOML, on one line. Helm's toToml would write whole numbers as floats. */}}
{{- define "keepstone.toml" -}}
  {{- $parts := list -}}
  {{- if kindIs "map" . -}}
    {{- range $key, $value := . -}}
      {{- $parts = append $parts (printf "%s = %s" (toJson $key) (include "keepstone.toml" $value)) -}}
    {{- end -}}
    {{- printf "{%s}" (join ", " $parts) -}}
  {{- else if kindIs "slice" . -}}
    {{- range . }}{{ $parts = append $parts (include "keepstone.toml" .) }}{{ end -}}
    {{- printf "[%s]" (join ", " $parts) -}}
  {{- else -}}
    {{- toJson . -}}
  {{- end -}}
{{- end -}}

{{/* One table of the file for --apply, from its name and its keys. A policy may be written as YAML, and the file takes it as text. */}}
{{- define "keepstone.table" -}}
[[{{ first . }}]]
{{ range $key, $value := last . -}}
  {{- if and (has $key (list "policy" "document")) (kindIs "map" $value) }}{{ $value = toJson $value }}{{ end -}}
{{ $key }} = {{ include "keepstone.toml" $value }}
{{ end -}}
{{- end -}}

{{/* The variable with a user's secret key. It follows from the name, so a pod of former values never gives it to another user. */}}
{{- define "keepstone.variable" -}}
  SECRET_{{ sha256sum .name | trunc 16 }}
{{- end -}}

{{/* The file for --apply. It has no secret. */}}
{{- define "keepstone.declaration" -}}
enforce = true
{{ range .Values.buckets }}{{ include "keepstone.table" (list "bucket" .) }}{{ end -}}
{{ range .Values.policies }}{{ include "keepstone.table" (list "policy" .) }}{{ end -}}
{{ range .Values.users -}}
  {{- include "keepstone.table" (list "user" (pick . "name" "policies")) -}}
  {{- include "keepstone.table" (list "key" (dict "access_key" .name "user" .name "secret_key_variable" (include "keepstone.variable" .))) -}}
{{- end -}}
{{- end -}}

{{/* The names of the pod's own claims that may hold data, separated by blanks. Empty without an API server. */}}
{{- define "keepstone.singleClaims" -}}
  {{- include "keepstone.claimsLike" (list . (printf "^data[0-9]*-%s-0$" .Release.Name)) -}}
{{- end -}}

{{/* The volumes of the pod, in words. */}}
{{- define "keepstone.storage" -}}
  {{- with .Values.existingClaim }}the claim {{ . }}{{ else }}{{ include "keepstone.fixed" . | fromYaml | dig "keepstone/drives" "" }}{{ end -}}
{{- end -}}

{{/* Refuses values that would leave the store behind, or that this mode would ignore. */}}
{{- define "keepstone.singleRefusals" -}}
  {{- $name := .Release.Name -}}
  {{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
    {{- fail (printf "%s cannot name a StatefulSet. Choose a name for the release that starts with a letter, has no dot, and has at most 52 characters." $name) -}}
  {{- end -}}
  {{- with include "keepstone.claims" . -}}
    {{- fail (printf "mode: a release cannot change its mode, and these volumes of its cluster may hold data: %s. Keep the former mode, or install under another name." (trim .)) -}}
  {{- end -}}
  {{- if or (ne (len .Values.zones) 3) (ne (int .Values.nodesPerZone) 1) (ne (int .Values.partitions) 4) .Values.removedPods -}}
    {{- fail "zones, nodesPerZone, partitions, removedPods: the mode single has one pod. Leave these out, and place the pod with nodeSelector." -}}
  {{- end -}}
  {{- $root := .Values.root | default dict -}}
  {{- if not ($root.existingSecret | empty | ternary (and $root.accessKey $root.secretKey) (not (or $root.accessKey $root.secretKey))) -}}
    {{- fail "root: give either existingSecret, or both accessKey and secretKey." -}}
  {{- end -}}
  {{- range $kind, $declared := pick .Values "buckets" "policies" "users" -}}
    {{- $names := list -}}
    {{- range $declared -}}
      {{- if has .name $names }}{{ fail (printf "%s: %s is listed twice." $kind .name) }}{{ end -}}
      {{- $names = append $names .name -}}
    {{- end -}}
  {{- end -}}
  {{- range .Values.users -}}
    {{- if eq (empty .secretKey) (empty .existingSecret) -}}
      {{- fail (printf "users: give %s either secretKey or existingSecret." .name) -}}
    {{- end -}}
    {{- if eq .name ($root.accessKey | default "") -}}
      {{- fail (printf "users: %s is the root's access key. Choose another name." .name) -}}
    {{- end -}}
  {{- end -}}
  {{- if and .Values.existingClaim (or (gt (int .Values.drives.count) 1) .Values.drives.storageClass) -}}
    {{- fail "existingClaim: it is the only volume. Leave out drives." -}}
  {{- end -}}
  {{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "keepstone/storage" "" -}}
  {{- if and $present (ne $present (include "keepstone.storage" .)) -}}
    {{- fail (printf "drives, existingClaim: the pod has %s, and a release cannot change its volumes. Keep the former values. For more space, expand the claims. After a mistake, run `helm uninstall %s`, which keeps all claims, and delete those that are Pending." $present $name) -}}
  {{- end -}}
  {{- /* Claims outlast an uninstall. */ -}}
  {{- $mounted := list -}}
  {{- range include "keepstone.volumes" . | splitList " " -}}
    {{- $mounted = append $mounted ($.Values.existingClaim | default (printf "%s-%s-0" . $name)) -}}
  {{- end -}}
  {{- range include "keepstone.singleClaims" . | splitList " " | compact -}}
    {{- if not (has . $mounted) -}}
      {{- fail (printf "drives.count, existingClaim: the volume %s may hold data, and no pod would mount it. Keep the former values." .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
