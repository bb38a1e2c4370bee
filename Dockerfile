# An image with the four programs. docs/operate/install.md says how to run it.
#
#   docker build --build-arg BUILD_COMMIT=$(git rev-parse --short=8 HEAD) -t chronik .

FROM rust:1.100-bookworm AS build
WORKDIR /source
COPY . .
ARG BUILD_COMMIT
RUN cargo build --profile dist --locked --bin chronik --bin chronik-server --bin chronik-bench --bin chronik-log
RUN cargo xtask package --notices-only target/notices

FROM debian:bookworm-slim
# The certificates are for a metadata archive behind TLS. libssl is for librdkafka in chronik-bench.
# libgssapi is loaded only for Kerberos.
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libgssapi-krb5-2 libssl3 \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 chronik \
    && useradd --uid 10001 --gid chronik --home-dir /var/lib/chronik --shell /usr/sbin/nologin chronik \
    && install -d -o chronik -g chronik -m 0750 /var/lib/chronik
COPY --from=build /source/target/dist/chronik-server /source/target/dist/chronik-bench \
    /source/target/dist/chronik-log /source/target/dist/chronik /usr/bin/
COPY --from=build /source/target/notices /usr/share/doc/chronik/
COPY LICENSE /usr/share/doc/chronik/
USER 10001:10001
# Published ports do not reach the container's loopback interface. A settings file overrides these defaults.
ENV CHRONIK_FALLBACK_DATA_DIR=/var/lib/chronik \
    CHRONIK_FALLBACK_BIND_ADDR=0.0.0.0 \
    CHRONIK_FALLBACK_ADMIN_BIND_ADDR=0.0.0.0
VOLUME /var/lib/chronik
# Clients, other brokers, the admin listener.
EXPOSE 9092 9192 13092
ENTRYPOINT ["chronik-server"]
CMD ["run"]
