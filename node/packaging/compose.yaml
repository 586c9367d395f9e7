# Three nodes on one machine, for drivers on that machine: docker compose -f node/packaging/compose.yaml up --wait
# They require no login, so the ports are published on the loopback address only. See docs/operating/containers.md.
name: nodedb

x-node: &node
  build: ../..
  restart: on-failure
  stop_grace_period: 60s # above drain_wait plus drain_timeout
  mem_limit: 2g

services:
  node1:
    <<: *node
    environment: {NODEDB_JOIN: "node1,node2,node3", NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9042", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8181"}
    ports: ["127.0.0.1:9042:9042", "127.0.0.1:8181:8181"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    environment: {NODEDB_JOIN: "node1,node2,node3", NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9043", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8182"}
    ports: ["127.0.0.1:9043:9042", "127.0.0.1:8182:8181"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment: {NODEDB_JOIN: "node1,node2,node3", NODEDB_ADVERTISE_CLIENT: "127.0.0.1:9044", NODEDB_ADVERTISE_HTTP: "127.0.0.1:8183"}
    ports: ["127.0.0.1:9044:9042", "127.0.0.1:8183:8181"]
    volumes: ["node3:/data"]

volumes: {node1: {}, node2: {}, node3: {}}
