# Three nodes in three zones on one machine, to try a cluster: docker compose up --wait
# docs/operating/containers.md says how to build the image, and where the keys are.
name: keepstone

x-container: &container
  image: ${KEEPSTONE_IMAGE:-keepstone}
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  command: [node]
  environment:
    KEEPSTONE_CONFIG: /data/node.toml
  depends_on:
    found: {condition: service_completed_successfully}
  restart: unless-stopped
  stop_grace_period: 30s

services:
  node-a:
    <<: *node
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["node-a:/data"]
  node-b:
    <<: *node
    ports: ["127.0.0.1:9001:9000"]
    volumes: ["node-b:/data"]
  node-c:
    <<: *node
    ports: ["127.0.0.1:9002:9000"]
    volumes: ["node-c:/data"]

  # Founds the cluster, unless any volume holds anything: an empty one beside it may be a lost one. It deletes nothing.
  # A volume's first file is draft.toml, which becomes node.toml last. So no node has run on a volume with a draft.
  found:
    <<: *container
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["node-a:/volumes/a", "node-b:/volumes/b", "node-c:/volumes/c"]
    working_dir: /volumes
    entrypoint: [sh, -euc]
    command:
      - |
        umask 077
        used=
        for zone in a b c; do
          files=$$(ls -A --ignore=lost+found $$zone)
          if [ -e $$zone/node.toml ] || { [ -n "$$files" ] && [ ! -e $$zone/draft.toml ]; }; then used="$$used node-$$zone"; fi
        done

        if [ -z "$$used" ]; then
          echo "No volume holds data: founding a NEW cluster."
          id=0 nodes=
          for zone in a b c; do
            id=$$((id + 1))
            nodes="$$nodes{id = $$id, zone = '$$zone', address = 'node-$$zone:7100', drives = 1}, "
            printf '%s\n' "cluster_file = 'cluster.toml'" "node = $$id" "drives = ['drive']" \
              "[s3]" "listen = ':9000'" "credentials_file = 'credentials.toml'" >$$zone/draft.toml
          done
          # An interrupted run may have formatted drives under its id.
          if [ ! -s a/cluster.toml ]; then
            keepstone secret >a/cluster.secret
            keepstone secret >a/store.secret
            printf 'access_key = "%.20s"\nsecret_key = "%.40s"\n' "$$(keepstone secret)" "$$(keepstone secret)" >a/credentials.toml
            sync a/*
            printf '%s\n' "id = '$$(keepstone secret | cut -c1-32)'" "secret_file = 'cluster.secret'" "store_secret_file = 'store.secret'" \
              "encryption = 'require'" "scheme = 'replicas(3)'" "node = [$$nodes]" >a/cluster.toml
          fi
          for zone in b c; do cp a/*.secret a/credentials.toml a/cluster.toml $$zone; done
          sync ?/* ?
          for zone in a b c; do keepstone bootstrap --config $$zone/draft.toml; done
        else
          echo "Nothing is founded, because these hold data:$$used."
        fi

        for zone in a b c; do
          if [ -e $$zone/node.toml ]; then
            continue
          elif [ -e $$zone/draft.toml ]; then
            mv $$zone/draft.toml $$zone/node.toml
            sync $$zone
          else
            echo "node-$$zone has no node.toml, and cannot start. Bring its volume back, or replace it: see docs/operating/containers.md."
          fi
        done

volumes:
  node-a:
  node-b:
  node-c:
