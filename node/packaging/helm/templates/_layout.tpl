{{/* The names of all pods, separated by blanks. The first one founds the cluster. */}}
{{- define "keepstone.pods" -}}
  {{- $pods := list -}}
  {{- range $zone := .Values.zones -}}
    {{- range until (int $.Values.nodesPerZone) -}}
      {{- $pods = append $pods (printf "%s-%s-%d" $.Release.Name $zone.name .) -}}
    {{- end -}}
  {{- end -}}
  {{- join " " $pods -}}
{{- end -}}

{{/* The volumes of a pod, separated by blanks. Each is mounted at /NAME, and has a drive in /NAME/drive. */}}
{{- define "keepstone.volumes" -}}
  data{{ range untilStep 2 (int (add1 .Values.drives.count)) 1 }} data{{ . }}{{ end }}
{{- end -}}

{{/*
The release's volume claims that may hold data, separated by blanks. They outlast `helm uninstall`. Empty without an API server.
A claim that was never bound holds none, unless it waits for a certain volume or for a copy.
It takes a list of the root context and a pattern for their names.
*/}}
{{- define "keepstone.claimsLike" -}}
  {{- $release := (first .).Release -}}
  {{- $pattern := last . -}}
  {{- range (lookup "v1" "PersistentVolumeClaim" $release.Namespace "").items -}}
    {{- $isBlank := and (eq (dig "status" "phase" "" .) "Pending") (not (pick (.spec | default dict) "volumeName" "selector" "dataSource" "dataSourceRef")) -}}
    {{- if and (not $isBlank) (eq (dig "metadata" "labels" "app" "" .) $release.Name) (regexMatch $pattern .metadata.name) -}}
      {{- print .metadata.name " " -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{/* Those of the pods of a cluster. */}}
{{- define "keepstone.claims" -}}
  {{- include "keepstone.claimsLike" (list . (printf "^data[0-9]*-%s-[a-z0-9]+-[0-9]+$" .Release.Name)) -}}
{{- end -}}

{{/* What an existing StatefulSet cannot change, as its annotations. */}}
{{- define "keepstone.fixed" -}}
keepstone/founded: {{ printf "region %s and %d partitions" .Values.region (int .Values.partitions) | quote }}
keepstone/drives: {{ printf "%d of %s in class %s" (int .Values.drives.count) .Values.drives.size (.Values.drives.storageClass | default "(default)") | quote }}
{{- end -}}
