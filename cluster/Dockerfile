# Build it from the root of the repository: docker build -f cluster/Dockerfile -t catena .
# Both images must be of the same Debian release, so that the binary finds its C library.
FROM rust:1.95-slim-trixie AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked -p catena --features database-servers,dns,redis,xds

FROM debian:trixie-slim
COPY --from=build /src/target/dist/catena /usr/local/bin/catena
VOLUME /data
# The default data directory is relative. So it is in the volume, and outlives the container.
WORKDIR /data
EXPOSE 2379 2380
ENTRYPOINT ["/usr/local/bin/catena", "server"]
