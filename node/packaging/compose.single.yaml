# One node on one volume, without redundancy: docker compose --file compose.single.yaml up --wait
# docs/operating/containers.md says how to build the image, and where the keys are.
name: keepstone-single

services:
  keepstone:
    image: ${KEEPSTONE_SERVER_IMAGE:-keepstone:server}
    pull_policy: never
    environment:
      # From your shell or from `.env`. Without them, keys are generated and no bucket is made.
      - MINIO_ROOT_USER
      - MINIO_ROOT_PASSWORD
      - MINIO_DEFAULT_BUCKETS
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["data:/data"]
    restart: unless-stopped
    stop_grace_period: 30s
    read_only: true
    cap_drop: [ALL]
    # To take over the volume and leave root. The node serves without any.
    cap_add: [CHOWN, DAC_OVERRIDE, SETGID, SETUID]
    security_opt: ["no-new-privileges:true"]

volumes:
  data:
