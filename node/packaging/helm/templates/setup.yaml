{{- if not (include "keepstone.isSingle" .) -}}
{{- $name := .Release.Name -}}
{{- $machine := printf `--zone "$ZONE" --address "$POD.%s-nodes:7100" --listen "$any:9000" --rpc-listen "$any:7100" --metrics "$any:9180"` $name -}}
{{- range include "keepstone.volumes" . | splitList " " -}}
  {{- $machine = printf "%s /%s/drive" $machine . -}}
{{- end -}}
# The scripts of the container `setup`. The operator runs `init` or `join` once for each pod.
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $name }}-setup}
data:
  interfaces: |
    {{- include "keepstone.interfaces" . | nindent 4 }}
  init: |
    #!/bin/sh -e
    . /setup/interfaces
    for pod in {{ include "keepstone.pods" . }}; do
      address=$(getent ahosts "$pod.{{ $name }}-nodes" | sed 's/ .*//; s/.*:.*/[&]/; q')
      if [ -n "$address" ] && keepstone health --live "$address:9180" >/dev/null 2>&1; then
        echo "$pod runs, so the cluster exists. A new pod needs /setup/join. If this pod has lost its volume, replace its drive." >&2
        exit 1
      fi
    done
    keepstone init --region {{ .Values.region }} --partitions {{ int .Values.partitions }} {{ $machine }}
    touch /data/start
  join: |
    #!/bin/sh -e
    . /setup/interfaces
    keepstone node join --no-serve --token-file - {{ $machine }}
    touch /data/start
  prepare: |
    #!/bin/sh -e
    trap 'exit 1' TERM
    # An empty volume may be a lost one, so only the operator decides what it becomes.
    [ -e /data/start ] || echo "The volume is empty. Waiting for the operator to found or join the cluster, or to replace the drive."
    until [ -e /data/start ]; do sleep 1; done
    # `fsGroup` can open secrets to the group.
    chmod go= /data/*.secret /data/*.toml
    # The chart owns the marked lines of the node file. It writes only after a change, so that a full volume still starts.
    settings=$(printf %s "$S3_SETTINGS" | sed -e '/# from the chart$/d' -e '/^\[s3\]/r /dev/stdin' /data/node.toml)
    if [ "$settings" != "$(cat /data/node.toml)" ]; then
      printf '%s\n' "$settings" > /data/node.toml.new
      sync /data/node.toml.new
      mv /data/node.toml.new /data/node.toml
    fi
{{- end }}
