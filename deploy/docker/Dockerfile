# From the repository root: docker build -f deploy/docker/Dockerfile -t outlast:0.3.0 .
FROM docker.io/library/rust:1.100.1-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --release --locked --package outlast \
    && strip -o /outlast target/release/outlast \
    && cargo run --locked --package xtask -- notices > /THIRD-PARTY-NOTICES

# Not distroless: the Helm chart starts the server from a shell, and `kubectl cp` needs tar.
FROM docker.io/library/debian:bookworm-slim
LABEL org.opencontainers.image.title="Outlast" \
      org.opencontainers.image.description="A server for the Durable Task SDKs" \
      org.opencontainers.image.licenses="Apache-2.0"
RUN groupadd --gid 10001 outlast \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/outlast --shell /usr/sbin/nologin outlast \
    && install -d -o outlast -g outlast -m 0700 /var/lib/outlast
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /outlast /usr/local/bin/outlast
COPY --from=build /THIRD-PARTY-NOTICES /usr/share/doc/outlast/
COPY LICENSE /usr/share/doc/outlast/
USER 10001:10001
WORKDIR /var/lib/outlast
VOLUME /var/lib/outlast
EXPOSE 4001 4002 4003
HEALTHCHECK --interval=10s --start-period=1m CMD ["outlast", "status", "--quiet"]
ENTRYPOINT ["outlast"]
CMD ["serve"]
