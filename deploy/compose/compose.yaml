# A whole run in containers: coordinator, learner, two workers, Prometheus; Grafana with `--profile grafana`.
#   docker compose -f deploy/compose/compose.yaml up --build
# Settings of the run go into QUORUM_SETTINGS, e.g. QUORUM_SETTINGS='run.steps=20;run.seed=3'. Everything between
# containers is TLS with client certificates and a token, which the step `init` makes once; nothing is published beyond
# this machine's loopback. A directory of your own, QUORUM_DATA, is /data in the containers:
# QUORUM_SETTINGS='model.path=/data/model;data.train=/data/train.parquet'.
# vLLM samples on this machine's GPUs, in place of the workers, with the line below. QUORUM_ENGINE_MODEL is what it
# loads first, the run's model; QUORUM_ENGINE_ARGS are further arguments, e.g. '--tensor-parallel-size 2' for two GPUs,
# and what deploy/README.md asks for.
#   docker compose -f deploy/compose/compose.yaml --profile vllm up coordinator learner engine worker-vllm prometheus
name: quorum

x-process: &process
  image: ${QUORUM_IMAGE:-quorum:cpu}
  read_only: true
  # Not after the run is complete or stopped by its sentinel: supervise.sh then exits with 0.
  restart: on-failure
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s

x-supervisor: &supervisor ./supervise.sh:/opt/quorum/supervise.sh:ro

x-member: &member
  QUORUM_COORDINATOR: https://coordinator:7070
  QUORUM_TLS_CA: /etc/quorum/member/ca.pem
  QUORUM_TLS_CERT: /etc/quorum/member/cert.pem
  QUORUM_TLS_KEY: /etc/quorum/member/key.pem
  QUORUM_TOKEN_FILE: /etc/quorum/member/token

services:
  init:
    <<: *process
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
      target: cpu
    restart: "no"
    network_mode: none
    # Prometheus runs as another user, and gets what it needs and no more.
    command:
      - sh
      - -c
      - >-
        coordinator certs /etc/quorum --host coordinator --no-roles --keep
        && cp -f /etc/quorum/member/ca.pem /etc/quorum/member/token /etc/quorum/scrape/
        && chmod 0444 /etc/quorum/scrape/token
    healthcheck: {disable: true}
    volumes:
      - certs-coordinator:/etc/quorum/coordinator
      - certs-member:/etc/quorum/member
      - certs-scrape:/etc/quorum/scrape
      # A new volume gets the owner of the folder at which it is first mounted.
      - state:/var/lib/quorum

  coordinator:
    <<: *process
    depends_on:
      init: {condition: service_completed_successfully}
    entrypoint: [sh, /opt/quorum/supervise.sh, coordinator]
    # After a crash the container starts again and goes on with the same run.
    command:
      - coordinator
      - --continue
      - --progress=json
      # A learner that is started again may take longer than the usual minute.
      - --set=cluster.join_seconds=600
      - --set=cluster.listen=0.0.0.0:7070
      - --set=cluster.http=0.0.0.0:7071
      - --set=cluster.tls_cert=/etc/quorum/coordinator/cert.pem
      - --set=cluster.tls_key=/etc/quorum/coordinator/key.pem
      - --set=cluster.tls_client_ca=/etc/quorum/coordinator/ca.pem
      - --set=cluster.token_file=/etc/quorum/coordinator/token
    environment:
      <<: *member
      QUORUM_SET: "run.dir=/var/lib/quorum/run;${QUORUM_SETTINGS:-}"
    ports: ["127.0.0.1:${QUORUM_HTTP_PORT:-7071}:7071"]
    volumes:
      - *supervisor
      - state:/run/quorum
      - certs-coordinator:/etc/quorum/coordinator:ro
      - certs-member:/etc/quorum/member:ro
      - run:/var/lib/quorum
      - ${QUORUM_DATA:-../../assets/data}:/data:ro
    deploy: {resources: {limits: {cpus: "2", memory: "${QUORUM_COORDINATOR_MEMORY:-2g}", pids: 256}}}

  learner:
    <<: *process
    depends_on: [coordinator]
    entrypoint: [sh, /opt/quorum/supervise.sh, member]
    command: [learner, --metrics, "0.0.0.0:7072"]
    environment:
      <<: *member
      QUORUM_ID: learner-0
    volumes:
      - *supervisor
      - state:/run/quorum:ro
      - certs-member:/etc/quorum/member:ro
      - run:/var/lib/quorum
      - ${QUORUM_DATA:-../../assets/data}:/data:ro
    deploy: {resources: {limits: {cpus: "${QUORUM_CPUS:-2}", memory: "${QUORUM_LEARNER_MEMORY:-4g}", pids: 256}}}

  # A worker's cache is in the anonymous volume that the image declares at /var/lib/quorum.
  worker-0: &worker
    <<: *process
    depends_on: [coordinator]
    entrypoint: [sh, /opt/quorum/supervise.sh, member]
    command: [rollout-worker, --metrics, "0.0.0.0:7072"]
    environment:
      <<: *member
      QUORUM_ID: worker-0
    volumes:
      - *supervisor
      - state:/run/quorum:ro
      - certs-member:/etc/quorum/member:ro
    deploy: {resources: {limits: {cpus: "${QUORUM_CPUS:-2}", memory: 2g, pids: 256}}}

  worker-1:
    <<: *worker
    environment:
      <<: *member
      QUORUM_ID: worker-1

  worker-vllm:
    <<: *worker
    profiles: [vllm]
    # As long as the server loads, it fails and is started again.
    command: [rollout-worker, --metrics, "0.0.0.0:7072", --engine-url, "http://engine:8000", --engine-dir, /var/lib/quorum]
    environment:
      <<: *member
      QUORUM_ID: worker-vllm
    volumes:
      - *supervisor
      - state:/run/quorum:ro
      - certs-member:/etc/quorum/member:ro
      - engine:/var/lib/quorum
    deploy: {resources: {limits: {cpus: "${QUORUM_CPUS:-2}", memory: "${QUORUM_WORKER_MEMORY:-40g}", pids: 256}}}

  engine:
    profiles: [vllm]
    image: ${QUORUM_ENGINE_IMAGE:-vllm/vllm-openai:v0.32.0}
    restart: unless-stopped
    # The volume that it reads weights from belongs to the worker's user, whose container must be the first to have it.
    depends_on: [worker-vllm]
    ipc: host
    entrypoint: [vllm, serve]
    command: "${QUORUM_ENGINE_MODEL:-/data/model} --port 8000 --enable-scale-out --logprobs-mode processed_logprobs ${QUORUM_ENGINE_ARGS:-}"
    environment:
      VLLM_SERVER_DEV_MODE: "1"
      VLLM_ALLOW_RUNTIME_LORA_UPDATING: "1"
      VLLM_NO_USAGE_STATS: "1"
    volumes:
      - engine:/var/lib/quorum:ro
      - ${QUORUM_DATA:-../../assets/data}:/data:ro
    deploy: {resources: {reservations: {devices: [{driver: nvidia, count: all, capabilities: [gpu]}]}}}

  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v2.53.4}
    read_only: true
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    depends_on:
      init: {condition: service_completed_successfully}
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=15d]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - certs-scrape:/etc/quorum:ro
      - prometheus:/prometheus
    deploy: {resources: {limits: {cpus: "1", memory: 1g, pids: 256}}}

  grafana:
    profiles: [grafana]
    image: ${GRAFANA_IMAGE:-grafana/grafana:11.6.0}
    read_only: true
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    depends_on: [prometheus]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    tmpfs: [/tmp]
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    deploy: {resources: {limits: {cpus: "1", memory: 512m, pids: 256}}}

volumes:
  certs-coordinator: {}
  certs-member: {}
  certs-scrape: {}
  run: {}
  state: {}
  engine: {}
  prometheus: {}
  grafana: {}
