# Three members in containers: docker compose -f cluster/compose.yml up --build
# docs/store/cluster.md says which parts are tested.
x-member: &member
  build:
    context: ..
    dockerfile: cluster/Dockerfile
  restart: unless-stopped
  stop_grace_period: 30s
x-environment: &environment
  ETCD_DATA_DIR: /data
  ETCD_AUTO_DEFRAG: "true"
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: m1=http://m1:2380,m2=http://m2:2380,m3=http://m3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: compose

services:
  m1:
    <<: *member
    hostname: m1
    environment:
      <<: *environment
      ETCD_NAME: m1
      ETCD_ADVERTISE_CLIENT_URLS: http://m1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/data"]
  m2:
    <<: *member
    hostname: m2
    environment:
      <<: *environment
      ETCD_NAME: m2
      ETCD_ADVERTISE_CLIENT_URLS: http://m2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/data"]
  m3:
    <<: *member
    hostname: m3
    environment:
      <<: *environment
      ETCD_NAME: m3
      ETCD_ADVERTISE_CLIENT_URLS: http://m3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://m3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/data"]

volumes:
  m1:
  m2:
  m3:
