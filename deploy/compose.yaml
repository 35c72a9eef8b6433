# Three secured OneValue nodes behind HAProxy, on one host. See docs/operations/kubernetes.md. In a clone:
#
#   docker compose -f deploy/compose.yaml up --build --detach
#   docker compose -f deploy/compose.yaml cp init:/secrets/. ~/onevalue-secrets
#
# After each of these changes, repeat the first command:
#
# - Options: add them under x-options, and commit that edit. With -f, Compose ignores compose.override.yaml.
# - Secrets: edit them in the volume onevalue_secrets. The service init copies each changed file to the nodes' volume.
#   Then restart n1, n2 and n3 in turn, because a running node still accepts its old tokens.
# - haproxy.cfg: append `--force-recreate init proxy` to the command.
# - FLAGS_HOST in deploy/.env: delete onevalue.crt and onevalue.tls-key from onevalue_secrets, and append
#   `--force-recreate`. Copy out the secrets again, and give clients the new certificate.
# - If Docker reports that networks overlap, set FLAGS_NETWORK in deploy/.env, such as FLAGS_NETWORK=172.30.80.
name: onevalue

# The addresses are fixed, because HAProxy would resolve the nodes' names only when it starts.
x-addresses:
  - &n1 ${FLAGS_NETWORK:-172.30.79}.11
  - &n2 ${FLAGS_NETWORK:-172.30.79}.12
  - &n3 ${FLAGS_NETWORK:-172.30.79}.13

x-build: &build {context: .., dockerfile: deploy/Dockerfile}

x-server: &server
  restart: unless-stopped
  depends_on:
    init: {condition: service_completed_successfully}
  cap_drop: [ALL]
  logging: {driver: local} # it rotates its files
  ulimits: {nofile: 20000} # HAProxy needs two files for each of its 9000 connections

x-options: &options
  ONEVALUE_JOIN: &join ${FLAGS_NETWORK:-172.30.79}.11,${FLAGS_NETWORK:-172.30.79}.12,${FLAGS_NETWORK:-172.30.79}.13
  ONEVALUE_CLUSTER_NAME: ${COMPOSE_PROJECT_NAME}
  ONEVALUE_CLUSTER_SIZE: "3"
  # A node that reaches no peer may have an old volume, so it stays unready for this long.
  ONEVALUE_JOIN_TIMEOUT: "60"
  ONEVALUE_HOST_NAMES: ${FLAGS_HOST:-localhost}
  ONEVALUE_KEY_FILE: /secrets/onevalue.key
  ONEVALUE_TOKEN_FILE: /secrets/onevalue.tokens
  ONEVALUE_CA_FILE: /secrets/onevalue.crt
  ONEVALUE_HTTP: ssl:8080:certKey=/secrets/onevalue.crt:privateKey=/secrets/onevalue.tls-key
  ONEVALUE_FLAGD: ssl:8015:certKey=/secrets/onevalue.crt:privateKey=/secrets/onevalue.tls-key:interface=0.0.0.0
  ONEVALUE_OFREP_PUBLIC: ssl:8017:certKey=/secrets/onevalue.crt:privateKey=/secrets/onevalue.tls-key:interface=0.0.0.0

services:
  # Creates the secrets that are missing, and gives the nodes and the proxy only those that they need.
  init:
    build: *build
    user: "0:0"
    network_mode: none
    healthcheck: {disable: true}
    environment:
      NODES: *join
      PROXY: ${FLAGS_HOST:-localhost}
    entrypoint: [sh, -ec]
    command:
      - |
        cd /secrets
        if [ ! -e onevalue.key ] && [ -e /for-nodes/onevalue.key ]; then
          echo "warning: the volume with the clients' tokens was lost. Your copies of them remain valid" >&2
          install -p -m 600 /for-nodes/onevalue.* .
          chmod 644 onevalue.crt
        fi
        onevalue init --certificate --join "$$NODES" --proxy "$$PROXY" --dir . > /dev/null
        # A copy that is newer than its source may have been edited.
        provide() { [ "$$2" -nt "$$1" ] || install -p -o 7946 -m 600 "$$1" "$$2"; }
        for file in onevalue.key onevalue.tokens onevalue.crt onevalue.tls-key; do
          provide $$file /for-nodes/$$file
        done
        provide /for-nodes/onevalue.crt /for-proxy/onevalue.crt
        provide /for-nodes/onevalue.tls-key /for-proxy/onevalue.crt.key # where HAProxy looks for the key
        install -m 644 /etc/haproxy.cfg /for-proxy # the proxy's user may be unable to read the clone
    volumes: [secrets:/secrets, node-secrets:/for-nodes, proxy-secrets:/for-proxy, "./haproxy.cfg:/etc/haproxy.cfg:ro,z"]

  n1:
    <<: *server
    build: *build
    environment: {<<: *options, ONEVALUE_NAME: n1}
    networks: {default: {ipv4_address: *n1}}
    volumes: [n1:/data, node-secrets:/secrets:ro]

  n2:
    <<: *server
    build: *build
    environment: {<<: *options, ONEVALUE_NAME: n2}
    networks: {default: {ipv4_address: *n2}}
    volumes: [n2:/data, node-secrets:/secrets:ro]

  n3:
    <<: *server
    build: *build
    environment: {<<: *options, ONEVALUE_NAME: n3}
    networks: {default: {ipv4_address: *n3}}
    volumes: [n3:/data, node-secrets:/secrets:ro]

  proxy:
    <<: *server
    image: haproxy:2.6
    user: "7946:7946"
    stop_signal: SIGTERM # the image's own signal waits for the programs' streams to end
    environment: {ONEVALUE_PROXY_PEM: /secrets/onevalue.crt, N1: *n1, N2: *n2, N3: *n3}
    entrypoint: [sh, -ec]
    command:
      - |
        sed "s/ 10.0.0.1:/ $$N1:/; s/ 10.0.0.2:/ $$N2:/; s/ 10.0.0.3:/ $$N3:/; s|/etc/onevalue.crt|/secrets/onevalue.crt|" \
          /secrets/haproxy.cfg > /tmp/haproxy.cfg
        exec haproxy -W -db -f /tmp/haproxy.cfg
    networks:
      default:
        ipv4_address: ${FLAGS_NETWORK:-172.30.79}.10
        aliases: [onevalue] # a name that the certificate lists
    ports: ["8080:8080", "8015:8015", "8017:8017"]
    volumes: [proxy-secrets:/secrets:ro]

networks:
  default:
    ipam:
      config:
        - subnet: ${FLAGS_NETWORK:-172.30.79}.0/24
          ip_range: ${FLAGS_NETWORK:-172.30.79}.128/25 # for your own containers

volumes:
  secrets:
  node-secrets:
  proxy-secrets:
  n1:
  n2:
  n3:
