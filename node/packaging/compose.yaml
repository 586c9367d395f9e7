# Three nodes on one machine, for drivers on that machine: docker compose -f node/packaging/compose.yaml up --wait
# They require TLS and a login. docs/operating/containers.md says how to connect.
name: nodedb

x-node: &node
  build: ../..
  restart: on-failure
  stop_grace_period: 60s # above drain_wait plus drain_timeout
  mem_limit: 2g
  depends_on: {keys: {condition: service_completed_successfully}}

services:
  keys: # creates the cluster's CA key, once
    build: ../..
    command: [cert, ca, --dir, /data, --if-not-exists]
    volumes: ["keys:/data"]
  node1:
    <<: *node
    environment: {NODEDB_CA_KEY: /keys/ca.key, NODEDB_JOIN: "node1,node2,node3",
      NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9042", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8181"}
    ports: ["127.0.0.1:9042:9042", "127.0.0.1:8181:8181"]
    volumes: ["node1:/data", "keys:/keys"]
  node2:
    <<: *node
    environment: {NODEDB_CA_KEY: /keys/ca.key, NODEDB_JOIN: "node1,node2,node3",
      NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9043", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8182"}
    ports: ["127.0.0.1:9043:9042", "127.0.0.1:8182:8181"]
    volumes: ["node2:/data", "keys:/keys"]
  node3:
    <<: *node
    environment: {NODEDB_CA_KEY: /keys/ca.key, NODEDB_JOIN: "node1,node2,node3",
      NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9044", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8183"}
    ports: ["127.0.0.1:9044:9042", "127.0.0.1:8183:8181"]
    volumes: ["node3:/data", "keys:/keys"]

volumes: {keys: {}, node1: {}, node2: {}, node3: {}}
