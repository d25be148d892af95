# Images of Quorum's executables, with the bundled model, data and recipes.
#   docker build -f deploy/docker/Dockerfile --target cpu  -t quorum:cpu  .
#   docker build -f deploy/docker/Dockerfile --target torch -t quorum:torch .
# Executables that are built already are packed without compiling by deploy/docker/pack.sh.
# BUILDER needs Rust 1.95 and a C compiler; BASE a glibc at least as new as BUILDER's.
ARG BUILDER=rust:1.95-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS executables-cpu
WORKDIR /src
COPY . .
RUN cargo build --release --locked --features quorum-coordinator/hub \
 && deploy/docker/collect.sh target/release /out

FROM ${BASE} AS runtime
RUN groupadd --gid 10001 quorum \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /opt/quorum --shell /usr/sbin/nologin quorum \
 && install -d -o 10001 -g 10001 -m 0750 /var/lib/quorum /etc/quorum/coordinator /etc/quorum/member \
 && install -d -o 10001 -g 10001 -m 0755 /etc/quorum/scrape
COPY assets /opt/quorum/assets
COPY configs /opt/quorum/configs
COPY LICENSE NOTICE /opt/quorum/
WORKDIR /opt/quorum
# Nothing but the run directory and the cache is ever written: start with --read-only and a volume here.
VOLUME /var/lib/quorum
ENV QUORUM_SET=run.dir=/var/lib/quorum/run QUORUM_CACHE_DIR=/var/lib/quorum/.cache
USER 10001:10001
EXPOSE 7070 7071 7072
# A process is healthy if the coordinator answers it and, where QUORUM_ID names a worker or learner, knows it as a
# member.
HEALTHCHECK --interval=10s --timeout=6s --start-period=30s --retries=3 CMD ["coordinator", "status"]
CMD ["coordinator", "--help"]

FROM runtime AS torch
# PyTorch's wheels bring CUDA's libraries.
ENV NVIDIA_VISIBLE_DEVICES=all NVIDIA_DRIVER_CAPABILITIES=compute,utility PATH=/opt/venv/bin:$PATH
USER 0
COPY learner/python /opt/quorum/learner/python
RUN apt-get update -q && apt-get install -y -q --no-install-recommends python3-venv && rm -rf /var/lib/apt/lists/* \
 && python3 -m venv /opt/venv && pip install --no-cache-dir ./learner/python
USER 10001:10001
COPY --from=executables-cpu /out/bin/ /usr/local/bin/

# Last, so that it is what is built when no target is named.
FROM runtime AS cpu
COPY --from=executables-cpu /out/bin/ /usr/local/bin/
