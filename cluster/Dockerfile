# Build it from the root of the repository: docker build -f cluster/Dockerfile -t catena .
# Both images must be of the same Debian release, so that the binary finds its C library and OpenSSL.
FROM rust:1.100-slim-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends g++ make pkg-config libssl-dev zlib1g-dev
WORKDIR /src
COPY . .
RUN cargo build --release --locked --package catena --features full

FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libssl3t64 zlib1g && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/release/catena /usr/local/bin/catena
# A new volume gets the permissions of this folder, so that any user can write to it.
RUN mkdir -m 1777 /data
VOLUME /data
# The default data directory is relative. So it is in the volume, and outlives the container.
WORKDIR /data
EXPOSE 2379 2380
ENV IN_CATENA_IMAGE=catena
# The arguments are a command of catena, or the flags of `catena server`.
ENTRYPOINT ["/bin/sh", "-c", \
    "case $1 in '' | -*) set -- server \"$@\" ;; catena) shift ;; esac; exec /usr/local/bin/catena \"$@\"", "catena"]
