# A three-node cluster on one machine, for evaluation. Client traffic is neither encrypted nor
# authenticated, and the nodes share one disk. In production, run one node per machine.
#
# Build the image, create the keys, start the nodes and initialize the cluster (once):
#
#   deploy/build-image.sh
#   (umask 027 && for key in token peer link; do openssl rand -hex 32 > deploy/$key.key; done)
#   printf '%s\n' "KEY_GROUP=$(id -g)" REFRAIN_PEER_KEY_FILE=peer.key \
#       REFRAIN_LINK_KEY_FILE=link.key > deploy/.env
#   docker compose -f deploy/compose.yaml up --detach
#   docker compose -f deploy/compose.yaml run --rm init
#
# Clients can then connect to 127.0.0.1:7400, :7420 and :7430.

x-node: &node
  image: ${NODE_IMAGE:-refrain:local}
  restart: unless-stopped
  read_only: true
  user: "65532:65532"
  # The key files are readable by their creator's group, so the nodes join that group.
  group_add: ["${KEY_GROUP:-65532}"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Must exceed drain_delay_ms plus drain_timeout_ms.
  stop_grace_period: 20s
  secrets: [token_key, peer.key, link.key]
  # Lets the file names in .env resolve both here and on the host.
  working_dir: /run/secrets
  healthcheck:
    test: ["CMD", "/refrain", "health", "--timeout", "2s"]
    interval: 5s
    timeout: 3s
    retries: 3
    # Nodes are not ready until the cluster is initialized.
    start_period: 60s

x-settings: &settings
  REFRAIN_DATA: /data
  REFRAIN_LISTEN: 0.0.0.0:7400
  REFRAIN_PEER_LISTEN: 0.0.0.0:7401
  # The network is private to this project, and ports are published only on loopback.
  REFRAIN_INSECURE: "true"
  REFRAIN_JOIN: "true"
  REFRAIN_TOKEN_KEY_FILE: /run/secrets/token_key
  # From .env. `init` requires both. An existing cluster without them uses its token key.
  REFRAIN_PEER_KEY_FILE:
  REFRAIN_LINK_KEY_FILE:
  REFRAIN_REFLECTION: "true"
  REFRAIN_LOG_FORMAT: json
  # Uncomment to send traces to an OTLP/gRPC collector defined as a service in this file.
  # REFRAIN_TRACES: http://collector:4317
  # REFRAIN_TRACES_SAMPLED: "0.01"

services:
  node1:
    <<: *node
    environment:
      <<: *settings
      REFRAIN_ADVERTISE: node1:7400
      REFRAIN_PEER_ADVERTISE: node1:7401
    volumes: ["node1-data:/data"]
    ports: ["127.0.0.1:${NODE1_PORT:-7400}:7400"]

  node2:
    <<: *node
    environment:
      <<: *settings
      REFRAIN_ADVERTISE: node2:7400
      REFRAIN_PEER_ADVERTISE: node2:7401
    volumes: ["node2-data:/data"]
    ports: ["127.0.0.1:${NODE2_PORT:-7420}:7400"]

  node3:
    <<: *node
    environment:
      <<: *settings
      REFRAIN_ADVERTISE: node3:7400
      REFRAIN_PEER_ADVERTISE: node3:7401
    volumes: ["node3-data:/data"]
    ports: ["127.0.0.1:${NODE3_PORT:-7430}:7400"]

  # Initializes the cluster. Runs only on request, not on every `up`, so that lost volumes never
  # become a new, empty cluster. If node1 is empty, it fails unless node2 and node3 are empty too.
  init:
    image: ${NODE_IMAGE:-refrain:local}
    profiles: [init]
    command:
      - cluster
      - init
      - --if-needed
      - --with=node2:7401
      - --with=node3:7401
      - --endpoint=http://node1:7400
      - --timeout=30s
    restart: "no"
    read_only: true
    user: "65532:65532"
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    healthcheck: {disable: true}
    depends_on: [node1, node2, node3]

secrets:
  token_key:
    file: ./token.key
  peer.key:
    file: ./${REFRAIN_PEER_KEY_FILE:-token.key}
  link.key:
    file: ./${REFRAIN_LINK_KEY_FILE:-token.key}

volumes:
  node1-data:
  node2-data:
  node3-data:
