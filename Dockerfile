# docker build -t nodedb . && docker run -p 9042:9042 -p 8181:8181 -v nodedb:/data -e NODEDB_SECURE=true nodedb
# Without NODEDB_SECURE, NODEDB_CA_KEY or NODEDB_ALLOW_INSECURE, the node refuses to start.
# docs/operating/containers.md explains the image.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ARG TARGETARCH
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN GOARCH=$TARGETARCH node/packaging/rootfs /rootfs

FROM scratch
COPY --from=build /rootfs /
ENV PATH=/usr/local/bin HOME=/tmp NODEDB_LISTEN=0.0.0.0 NODEDB_DATA=/data NODEDB_INIT_SCRIPTS=/docker-entrypoint-initdb.d
USER 999:999
VOLUME /data
EXPOSE 9042 7000 7001 7001/udp 8181
HEALTHCHECK --interval=5s --timeout=5s --start-period=2m CMD ["/nodedb", "health"]
ENTRYPOINT ["/nodedb"]
CMD ["start"]
