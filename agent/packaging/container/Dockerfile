# The agent and its command line. Build it from the root of the repository:
#   docker build -f agent/packaging/container/Dockerfile -t breakerd .
#   install -d -o 65525 -g 65525 /run/breakerd
#   docker run --network host -v /run/breakerd:/run/breakerd -v breakerd:/var/lib/breakerd breakerd
# Applications in other containers run with `--group-add 65525`. They mount the directory /run/breakerd, because a restart
# replaces the socket in it.
FROM rust:1.95-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p breaker-agent -p breaker-client

FROM debian:bookworm-slim
# Health checks verify TLS servers against the system's roots.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
# A host account with the same id would be an operator, and could read the gossip keys in a mounted state directory.
# 65525 is above the ranges for system, regular and systemd's dynamic users, and fits a user namespace of 65,536 ids.
RUN groupadd --gid 65525 breakerd \
    && useradd --uid 65525 --gid 65525 --key UID_MAX=65525 --home-dir /var/lib/breakerd --shell /usr/sbin/nologin breakerd \
    && install -d -o breakerd -g breakerd /run/breakerd /var/lib/breakerd
COPY --from=build /src/target/release/breakerd /src/target/release/breakerctl /usr/local/bin/
USER 65525:65525
ENV STATE_DIRECTORY=/var/lib/breakerd BREAKERD_SOCKET=/run/breakerd/agent.sock
HEALTHCHECK --interval=10s --timeout=2s CMD ["breakerctl", "members"]
ENTRYPOINT ["breakerd"]
