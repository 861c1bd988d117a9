# Three nodes in three zones on one machine, to try a cluster. docs/operating/packages.md has the commands that found it.
name: keepstone

x-node: &node
  image: keepstone
  pull_policy: never
  command: [node]
  environment:
    KEEPSTONE_CONFIG: /data/node.toml
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 524288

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

volumes:
  node-a:
  node-b:
  node-c:
