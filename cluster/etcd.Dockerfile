# The store alone, in place of etcd's own image or Bitnami's.
# Build it from the root of the repository: docker build -f cluster/etcd.Dockerfile -t catena-etcd .
FROM rust:1.100-slim-trixie AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked --package catena-store-cli

FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/release/catena-store /usr/local/bin/catena-store
COPY cluster/bitnami/ /opt/bitnami/scripts/etcd/
# A new volume gets the permissions of its folder, so that any user can write to it. There is no VOLUME: it would hide a part of a
# volume that is mounted above it.
RUN for name in etcd etcdctl etcdutl; do ln -s catena-store /usr/local/bin/$name; done && \
    mkdir /opt/bitnami/etcd && ln -s /usr/local/bin /opt/bitnami/etcd/bin && \
    mkdir -m 1777 /bitnami /bitnami/etcd /bitnami/etcd/data /data /etcd /etcd-data /etcd_data /var/etcd /var/lib/etcd
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
ENV IN_CATENA_IMAGE=etcd
ENTRYPOINT ["/opt/bitnami/scripts/etcd/entrypoint.sh"]
CMD ["/usr/local/bin/etcd"]
