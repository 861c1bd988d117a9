---
# Source: keepstone/templates/budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: "keepstone"}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: "keepstone"}}

---
# Source: keepstone/templates/setup.yaml
# The scripts of the container `setup`. The operator runs `init` or `join` once for each pod.
apiVersion: v1
kind: ConfigMap
metadata: {name: keepstone-setup}
data:
  interfaces: |
    # A pod with a global IPv6 address listens on both families.
    if grep -Eqs '^([0-9a-f]+ ){3}00 ' /proc/net/if_inet6; then any='[::]'; else any=; fi
  init: |
    #!/bin/sh -e
    . /setup/interfaces
    for pod in keepstone-a-0 keepstone-b-0 keepstone-c-0; do
      address=$(getent ahosts "$pod.keepstone-nodes" | sed 's/ .*//; s/.*:.*/[&]/; q')
      if [ -n "$address" ] && keepstone health --live "$address:9180" >/dev/null 2>&1; then
        echo "$pod runs, so the cluster exists. A new pod needs /setup/join. If this pod has lost its volume, replace its drive." >&2
        exit 1
      fi
    done
    keepstone init --region us-east-1 --partitions 4 --zone "$ZONE" --address "$POD.keepstone-nodes:7100" --listen "$any:9000" --rpc-listen "$any:7100" --metrics "$any:9180" /data/drive
    touch /data/start
  join: |
    #!/bin/sh -e
    . /setup/interfaces
    keepstone node join --no-serve --token-file - --zone "$ZONE" --address "$POD.keepstone-nodes:7100" --listen "$any:9000" --rpc-listen "$any:7100" --metrics "$any:9180" /data/drive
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

---
# Source: keepstone/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: keepstone-nodes
  labels: {app: "keepstone", service: nodes}
spec:
  clusterIP: None
  # Nodes become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {app: "keepstone"}
  ports: [{name: rpc, port: 7100}, {name: metrics, port: 9180}]
---
# Source: keepstone/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: "keepstone"
spec:
  type: ClusterIP
  selector: {app: "keepstone"}
  ports: [{name: s3, port: 9000, appProtocol: http}]

---
# Source: keepstone/templates/statefulsets.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keepstone-a
  annotations:
    keepstone/founded: "region us-east-1 and 4 partitions"
    keepstone/drives: "1 of 100Gi in class (default)"
spec:
  replicas: 1
  selector: {matchLabels: {app: "keepstone", zone: "a"}}
  serviceName: keepstone-nodes
  podManagementPolicy: Parallel
  # A ready pod does not mean that the next one may stop: ask `keepstone node ok-to-stop`.
  updateStrategy: {type: OnDelete}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
  template:
    metadata: {labels: {app: "keepstone", zone: "a"}}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-a
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: "keepstone"}}}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stop takes up to --stop-delay, --stop-wait (15 s) and 10 s more.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        # The modes are 0555 and 0440.
        - {name: setup, configMap: {name: keepstone-setup, defaultMode: 365}}
      initContainers:
        - name: setup
          command: [/setup/prepare]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
            - {name: ZONE, value: "a"}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: S3_SETTINGS, value: ""}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
      containers:
        - name: node
          # SIGTERM does not wait until the pod has left the Service.
          args: [node, --stop-delay, "10"]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
          ports: [{name: s3, containerPort: 9000}, {name: rpc, containerPort: 7100}, {name: metrics, containerPort: 9180}]
          # On the metrics port, which opens without a quorum. Large drives can take long to open.
          startupProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 360}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, timeoutSeconds: 5}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
---
# Source: keepstone/templates/statefulsets.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keepstone-b
  annotations:
    keepstone/founded: "region us-east-1 and 4 partitions"
    keepstone/drives: "1 of 100Gi in class (default)"
spec:
  replicas: 1
  selector: {matchLabels: {app: "keepstone", zone: "b"}}
  serviceName: keepstone-nodes
  podManagementPolicy: Parallel
  # A ready pod does not mean that the next one may stop: ask `keepstone node ok-to-stop`.
  updateStrategy: {type: OnDelete}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
  template:
    metadata: {labels: {app: "keepstone", zone: "b"}}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-b
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: "keepstone"}}}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stop takes up to --stop-delay, --stop-wait (15 s) and 10 s more.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        # The modes are 0555 and 0440.
        - {name: setup, configMap: {name: keepstone-setup, defaultMode: 365}}
      initContainers:
        - name: setup
          command: [/setup/prepare]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
            - {name: ZONE, value: "b"}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: S3_SETTINGS, value: ""}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
      containers:
        - name: node
          # SIGTERM does not wait until the pod has left the Service.
          args: [node, --stop-delay, "10"]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
          ports: [{name: s3, containerPort: 9000}, {name: rpc, containerPort: 7100}, {name: metrics, containerPort: 9180}]
          # On the metrics port, which opens without a quorum. Large drives can take long to open.
          startupProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 360}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, timeoutSeconds: 5}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
---
# Source: keepstone/templates/statefulsets.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: keepstone-c
  annotations:
    keepstone/founded: "region us-east-1 and 4 partitions"
    keepstone/drives: "1 of 100Gi in class (default)"
spec:
  replicas: 1
  selector: {matchLabels: {app: "keepstone", zone: "c"}}
  serviceName: keepstone-nodes
  podManagementPolicy: Parallel
  # A ready pod does not mean that the next one may stop: ask `keepstone node ok-to-stop`.
  updateStrategy: {type: OnDelete}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
  template:
    metadata: {labels: {app: "keepstone", zone: "c"}}
    spec:
      nodeSelector:
        topology.kubernetes.io/zone: zone-c
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: "keepstone"}}}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A stop takes up to --stop-delay, --stop-wait (15 s) and 10 s more.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        # The modes are 0555 and 0440.
        - {name: setup, configMap: {name: keepstone-setup, defaultMode: 365}}
      initContainers:
        - name: setup
          command: [/setup/prepare]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
            - {name: ZONE, value: "c"}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: S3_SETTINGS, value: ""}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
      containers:
        - name: node
          # SIGTERM does not wait until the pod has left the Service.
          args: [node, --stop-delay, "10"]
          env:
            - {name: KEEPSTONE_CONFIG, value: /data/node.toml}
          ports: [{name: s3, containerPort: 9000}, {name: rpc, containerPort: 7100}, {name: metrics, containerPort: 9180}]
          # On the metrics port, which opens without a quorum. Large drives can take long to open.
          startupProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 360}
          livenessProbe: {httpGet: {path: /health/live, port: metrics}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health/ready, port: metrics}, timeoutSeconds: 5}
          image: "registry.example.com/keepstone:0.6.0"
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: setup, mountPath: /setup, readOnly: true}
          resources:
            requests:
              cpu: "1"
              memory: 2Gi
