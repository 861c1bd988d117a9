{{- /* Renders nothing. It refuses values that would lose data, or that the cluster would not follow. */ -}}
{{- if and .Values.plainHttp .Values.tlsSecret -}}
  {{- fail "plainHttp: the pods serve either HTTPS or plain HTTP. Remove tlsSecret or plainHttp." -}}
{{- end -}}
{{- with .Values.ingress -}}
  {{- if and (not .host) (or .className .tlsSecret .annotations) -}}
    {{- fail "ingress: there is no Ingress without a host. Set ingress.host." -}}
  {{- end -}}
{{- end -}}

{{- if include "keepstone.isSingle" . -}}
  {{- include "keepstone.singleRefusals" . -}}
{{- else -}}
{{- $name := .Release.Name -}}
{{- if or (include "keepstone.singleClaims" .) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "metadata" "annotations" "keepstone/storage" "") -}}
  {{- fail "mode: a release cannot change its mode, and the volume of its one pod may hold data. Keep `mode: single`, or install under another name." -}}
{{- end -}}
{{- $root := pick (.Values.root | default dict) "accessKey" "secretKey" "existingSecret" | values | compact -}}
{{- range $key, $value := set (pick .Values "existingClaim" "runAsUser" "buckets" "policies" "users" "nodeSelector" "extraEnv" "extraArgs") "root" $root -}}
  {{- if $value }}{{ fail (printf "%s: only `mode: single` has this value. Set that mode, or leave the value out." $key) }}{{ end -}}
{{- end -}}
{{- $zones := list -}}
{{- range .Values.zones -}}
  {{- if has .name $zones -}}
    {{- fail (printf "zones: %s is listed twice. Give each zone a name of its own." .name) -}}
  {{- end -}}
  {{- $zones = append $zones .name -}}
  {{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" (printf "%s-%s" $name .name)) -}}
    {{- fail (printf "%s-%s cannot name a StatefulSet. Choose names for the release and the zone that start with a letter, have no dot, and have at most 51 characters together." $name .name) -}}
  {{- end -}}
{{- end -}}
{{- if eq (len $zones) 2 -}}
  {{- fail "zones: a cluster in two zones does not survive the loss of one. List one zone, or at least three." -}}
{{- end -}}
{{- if and (eq (len $zones) 1) (gt (int .Values.nodesPerZone) 1) -}}
  {{- fail "nodesPerZone: several nodes need at least three zones. If your machines have no zones, list three without a nodeSelector: no two pods share a machine." -}}
{{- end -}}

{{- $pods := include "keepstone.pods" . | splitList " " -}}
{{- $volumes := include "keepstone.volumes" . | splitList " " -}}
{{- range .Values.removedPods -}}
  {{- if has . $pods -}}
    {{- fail (printf "removedPods: zones and nodesPerZone still make the pod %s. Take it out of those, or out of this list." .) -}}
  {{- end -}}
{{- end -}}
{{- range include "keepstone.claims" . | splitList " " | compact -}}
  {{- $claim := splitn "-" 2 . -}}
  {{- if has $claim._1 $pods -}}
    {{- if not (has $claim._0 $volumes) -}}
      {{- fail (printf "drives.count: the volume %s may hold data, and no pod would mount it. Keep the former count." .) -}}
    {{- end -}}
  {{- else if not (has $claim._1 $.Values.removedPods) -}}
    {{- fail (printf "zones, nodesPerZone: the pod %s would vanish, and its volume %s may hold data. Keep the former values. To shrink the cluster, first run `keepstone node drain` and `keepstone node remove` for that node, then list the pod in removedPods." $claim._1 .) -}}
  {{- end -}}
{{- end -}}

{{- $wanted := include "keepstone.fixed" . | fromYaml -}}
{{- range $zones -}}
  {{- $set := printf "%s-%s" $name . -}}
  {{- $present := merge (lookup "apps/v1" "StatefulSet" $.Release.Namespace $set | dig "metadata" "annotations" dict) $wanted -}}
  {{- if and (not (include "keepstone.claims" $)) (not (deepEqual (pick $present "keepstone/founded" "keepstone/drives") $wanted)) -}}
    {{- fail (printf "drives, region, partitions: a release cannot change these. No volume of this one is bound, so begin again: run `helm uninstall %s`, delete the claims that `kubectl get pvc -l app=%s` shows as Pending, and install." $name $name) -}}
  {{- end -}}
  {{- if ne (get $present "keepstone/founded") (get $wanted "keepstone/founded") -}}
    {{- fail (printf "region, partitions: the release has %s, and a cluster cannot change them. Keep the former values." (get $present "keepstone/founded")) -}}
  {{- end -}}
  {{- if ne (get $present "keepstone/drives") (get $wanted "keepstone/drives") -}}
    {{- fail (printf "drives: the pods of %s have %s, and a StatefulSet cannot change its volumes. Keep the former values, and delete no volume claim. For more space, raise nodesPerZone or expand the claims." $set (get $present "keepstone/drives")) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
