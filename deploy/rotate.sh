#!/bin/bash
# Run one step of docs/operations/rotation.md on the hosts of a cluster, over ssh as root: ./rotate.sh STEP [ARGUMENT]
# A step stops at its first failure. Repeat it once you have removed the cause. It keeps its files in this directory.
set -euo pipefail
umask 077

: "${NODES:?set it to the host names of all nodes}" "${ONEVALUE_TOKEN:?set it to the token of an administrator}"
: "${MONITOR=}" # the host of Prometheus, if any
: "${PROXY=}"   # the host of a central HAProxy, if any
FIRST=${NODES%% *}

# Tokens. The argument is `read` or `admin`.

accept-token() {
    local right=write
    test "$1" = admin || right=read
    if ! test -e "new.$1"; then
        cp ~/production/"onevalue-$1.token" "old.$1"
        openssl rand -hex 32 > "new.$1"
    fi
    local line
    line="$right sha256:$(digest "new.$1")"
    each ssh "grep -q '$line' /etc/onevalue.tokens || sed -i '\$a $line' /etc/onevalue.tokens"
    each ssh systemctl reload onevalue
    ONEVALUE_TOKEN=$(cat "new.$1") each at members
}

retire-token() {
    local old_digest
    old_digest=$(digest "old.$1")
    cmp -s "new.$1" ~/production/"onevalue-$1.token" || stop "hand out new.$1 first, and copy it to ~/production"
    each ssh "sed -i /$old_digest/d /etc/onevalue.tokens && systemctl reload onevalue"
    ONEVALUE_TOKEN=$(cat "old.$1") each expect_refusal
    rm "old.$1" "new.$1"
}

expect_refusal() {
    local response
    response=$(at "$1" members 2>&1 || true)
    grep -qw 401 <<< "$response" ||
        stop "$1 has not refused the old token. If its token file has it in clear text, delete that line: $response"
}

# The cluster key

change-key() {
    test -e new.key || openssl rand -base64 32 > new.key
    ssh "$FIRST" 'umask 077; cat > new.key' < new.key
    at "$FIRST" keys install --key-file new.key
    at "$FIRST" keys use --key-file new.key
    at "$FIRST" keys remove --key-file /etc/onevalue.key
}

replace-key-file() {
    each put new.key /etc/onevalue.key
    each restart # otherwise systemd's later reloads would fail
    ssh "$FIRST" rm new.key
    rm new.key
}

# Certificates

renew-certificate() {
    ssh "$FIRST" openssl x509 -x509toreq -copy_extensions copy -in /etc/onevalue.crt -key /etc/onevalue.tls-key |
        openssl x509 -req -copy_extensions copy -CA ca.pem -CAkey ca.key -days 397 -out renewed.crt
    cat ca.pem >> renewed.crt
    each put renewed.crt /etc/onevalue.crt
}

trust-ca() {
    if_set "$MONITOR" 'cat >> /etc/prometheus/onevalue-ca.pem' < ca.pem
    if_set "$PROXY" 'cat >> /etc/onevalue.crt && systemctl reload haproxy' < ca.pem
}

change-certificate() {
    for node in $NODES; do
        put "$node" onevalue.tls-key /etc/onevalue.tls-key
        put "$node" onevalue.crt /etc/onevalue.crt
        put "$node" ca.pem /etc/onevalue.ca.pem
        restart "$node"
    done
}

# Prometheus may know a node that is missing from NODES, so check each node that it scrapes first.
distrust-old-ca() {
    if_set "$MONITOR" 'cat > ca.pem' < ca.pem
    if_set "$MONITOR" sh -ex <<'END'
for node in $(grep -o '[^"]*:8080' /etc/prometheus/prometheus.yml); do
    curl -fsS --cacert ca.pem https://$node/readyz
done
test -n "$node"
cat ca.pem > /etc/prometheus/onevalue-ca.pem
END
    if_set "$PROXY" 'cat > /etc/onevalue.crt && systemctl reload haproxy' < ca.pem
}

change-proxy-certificate() {
    cat proxy.crt proxy.key > proxy.pem
    put "$PROXY" proxy.pem /etc/haproxy/onevalue.pem
    ssh "$PROXY" systemctl reload haproxy
}

# Nodes. The argument is the new node's host name.

announce-node() {
    local count
    count=$(wc -w <<< "$NODES $1")
    each ssh "sed -Ei '/[=,]$1(,|\$)/! {/ONEVALUE_(JOIN|HOST_NAMES)/s/\$/,$1/}; s/(CLUSTER_SIZE=).*/\1$count/' \
        /etc/systemd/system/onevalue.service.d/production.conf && systemctl daemon-reload"
    if_set "$MONITOR" "grep -q '\"$1:8080\"' /etc/prometheus/prometheus.yml ||
        sed -i 's/\"$FIRST:8080\"/&, \"$1:8080\"/' /etc/prometheus/prometheus.yml && systemctl reload prometheus"
    if_set "$PROXY" "grep -q 'server $1 ' /etc/haproxy/haproxy.cfg ||
        sed -i '/server n1 /{p; s/n1 [^:]*/$1 $1/}' /etc/haproxy/haproxy.cfg && systemctl reload haproxy"
    test "$count" != 2 || restart "$FIRST" # a single node may not listen for others yet
}

# Copy the files from a running node, because ~/production may be stale.
start-node() {
    for source in $NODES; do
        test "$source" = "$1" || break
    done
    ssh "$source" 'cd /etc && tar -c onevalue.* systemd/system/onevalue.service.d' | ssh "$1" tar -xC /etc
    ssh "$1" systemctl daemon-reload
    restart "$1"
}

# Building blocks, which also work as steps: ./rotate.sh each at status

each() { for node in $NODES; do "$1" "$node" "${@:2}"; done; }

put() { ssh "$1" "cat > $3" < "$2"; } # keeps the owner and mode of the file that it replaces

if_set() { test -z "$1" || ssh "$@"; }

digest() { tr -d '\n' < "$1" | sha256sum | cut -c-64; }

# Run `onevalue` on a node's host.
at() {
    echo "$ONEVALUE_TOKEN" | ssh "$1" 'ONEVALUE_TOKEN=$(cat)' onevalue "${@:2}" \
        --url "https://$1:8080" --ca-file '$(ls /etc/onevalue.ca.pem 2> /dev/null || echo /etc/onevalue.crt)'
}

# Give clients time to try the node, and fail if they object.
restart() {
    ssh "$1" systemctl restart onevalue
    sleep 10
    at "$1" status > status.txt
    if grep 'rejecting the certificate' status.txt; then
        stop "make that client trust ca.pem"
    fi
}

stop() {
    echo "rotation stopped: $1. Then repeat this step" >&2
    exit 1
}

if ! declare -F "${1-}" > /dev/null; then
    echo "usage: $0 STEP [ARGUMENT], where STEP is one of: $(compgen -A function | grep -e - | xargs)" >&2
    exit 2
fi
"$@"
