# A cluster of three nodes on one machine. In this folder:
#
#     openssl rand -hex 32 > cluster-secret && chmod 644 cluster-secret
#     docker compose --project-name levada up --detach --build
#     docker compose --project-name levada exec node-1 levada token create NAME
#
# Clients have to log in. They use no TLS, so the ports are published on loopback only. HTTP has the ports 8081 to 8083, and Kafka
# 9092 to 9094. Kafka clients in other containers of this project use node-1:19092.
#
# For tiers, backups and tables, add LEVADA_STORE_URL and the keys of the bucket to `environment`.

x-node: &node
  build:
    context: ../../..
    dockerfile: broker/program/deploy/Containerfile
    args: [BUILD_COMMIT]
  environment:
    LEVADA_JOIN: node-1:8080,node-2:8080,node-3:8080
    LEVADA_JOIN_SECRET_FILE: /run/secrets/cluster-secret
    # Only for a cluster that was founded without a join secret, until `levada cluster secure`.
    LEVADA_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
    LEVADA_KAFKA_LISTEN: 0.0.0.0:9092,inside=0.0.0.0:19092
  secrets: [cluster-secret]
  restart: unless-stopped
  stop_grace_period: 2m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 524288

services:
  node-1:
    <<: *node
    command: serve --advertise=node-1:8080 --kafka-advertise=127.0.0.1:9092,inside=node-1:19092
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:9092:9092"]
    volumes: ["node-1:/var/lib/levada"]
  node-2:
    <<: *node
    command: serve --advertise=node-2:8080 --kafka-advertise=127.0.0.1:9093,inside=node-2:19092
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:9093:9092"]
    volumes: ["node-2:/var/lib/levada"]
  node-3:
    <<: *node
    command: serve --advertise=node-3:8080 --kafka-advertise=127.0.0.1:9094,inside=node-3:19092
    ports: ["127.0.0.1:8083:8080", "127.0.0.1:9094:9092"]
    volumes: ["node-3:/var/lib/levada"]

volumes:
  node-1:
  node-2:
  node-3:

secrets:
  cluster-secret:
    file: cluster-secret
