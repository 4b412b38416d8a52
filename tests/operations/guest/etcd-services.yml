# The service `etcd` as several projects configure it, with only the image and the published port changed.
services:
  go-zero:
    image: catena-etcd
    environment: [TZ=Asia/Shanghai, ALLOW_NONE_AUTHENTICATION=yes, "ETCD_ADVERTISE_CLIENT_URLS=http://etcd:2379"]
    ports: ["3001:2379"]

  apisix:
    image: catena-etcd
    environment:
      ALLOW_NONE_AUTHENTICATION: "yes"
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      ETCD_ENABLE_V2: "true"
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    volumes: ["apisix:/bitnami/etcd"]
    ports: ["3002:2379"]

  milvus:
    image: catena-etcd
    command: etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd
    environment:
      ETCD_AUTO_COMPACTION_MODE: revision
      ETCD_AUTO_COMPACTION_RETENTION: 1000
      ETCD_QUOTA_BACKEND_BYTES: 4294967296
      ETCD_SNAPSHOT_COUNT: 50000
    healthcheck: {test: [CMD, etcdctl, endpoint, health], interval: 30s, timeout: 20s}
    volumes: ["./volumes/etcd:/etcd"]
    ports: ["3003:2379"]

  bitnami-with-password:
    image: catena-etcd
    user: "1001"
    command: /opt/bitnami/scripts/etcd/run.sh
    environment: {ETCD_ROOT_PASSWORD: secret, ETCD_BCRYPT_COST: 4}
    healthcheck: {test: [CMD-SHELL, /opt/bitnami/scripts/etcd/healthcheck.sh], interval: 30s, timeout: 20s}
    volumes: ["secured:/etcd_data"]
    ports: ["3004:2379"]

volumes: {apisix: {}, secured: {}}
