#!/bin/sh
# Upgrade the Debian package of a cluster over ssh, one host at a time. See docs/operations/upgrading.md.
# List all hosts of the cluster. The script stops with status 1 at the first problem, and leaves the other hosts alone.
# It rolls nothing back. To continue, repeat the command: hosts that have the version are only checked. Always use the
# same copy of the script, because its lock against a second run covers only that copy.
#
# If the nodes have tokens, set ONEVALUE_TOKEN for root's ssh sessions on each host. With TLS, also set ONEVALUE_CA_FILE
# there, and set ONEVALUE_URL to that host's node alone, such as https://n1.flags.example:8080.
#
# To change the times below, set their variables in this script's environment, in seconds.
set -eu

: "${CANARY_S:=600}" # how long the first host must stay healthy
: "${HOST_S:=30}"    # the same for each other host
: "${START_S:=120}"  # how long an upgraded host may take to become healthy
: "${POLL_S:=5}"

if [ $# -lt 2 ]; then
    echo "usage: $0 VERSION CANARY [HOST...]" >&2
    exit 2
fi
# The package 0.7.0~dev1 contains the node 0.7.0.dev1. Accept either spelling.
version=$(echo "$1" | sed 's/~dev/.dev/')
package_version=$(echo "$1" | sed 's/[.]dev/~dev/')
shift
host_count=$#

stop() {
    echo "upgrade stopped: $1" >&2
    exit 1
}

on_host() {
    ssh -n "$host" "$@"
}

# Succeed if $host and the rest of the cluster are healthy. Otherwise, set $problem.
is_healthy() {
    status=0
    report=$(on_host onevalue status --check 2>&1) || status=$?
    case $status in
    0) ;;
    6) problem="$host reports a problem of another host, or a conflict: $report" && return 1 ;;
    *) problem="$host has a problem: $report" && return 1 ;;
    esac
    # A node that was stopped cleanly, as for an upgrade, fails `status --check` only if the cluster expects it.
    alive=$(on_host onevalue members | awk '$3 == "alive" { count++ } END { print count + 0 }')
    problem="$host sees only $alive of $host_count hosts"
    [ "$alive" -ge "$host_count" ]
}

wait_until_healthy() {
    deadline=$(($(date +%s) + START_S))
    until is_healthy; do
        [ "$(date +%s)" -lt "$deadline" ] || stop "$problem"
        sleep "$POLL_S"
    done
}

# Stop unless the cluster stays healthy for $1 seconds. systemd restarts a crashed node within a second, which the
# checks could miss, so also compare its process id.
observe() {
    deadline=$(($(date +%s) + $1))
    process=$(on_host systemctl show --property=MainPID onevalue) || stop "cannot query systemd on $host"
    while :; do
        sleep "$POLL_S"
        is_healthy || stop "$problem"
        [ "$(on_host systemctl show --property=MainPID onevalue)" = "$process" ] || stop "the node on $host has restarted"
        [ "$(date +%s)" -lt "$deadline" ] || return 0
    done
}

exec 9<"$0"
flock --nonblock 9 || stop "this script is already running"

observe_s=$CANARY_S
for host in "$@"; do
    on_host apt-get update --quiet || stop "apt-get update failed on $host"
    is_healthy || stop "$problem. $host was not upgraded"
    echo "upgrading $host"
    on_host apt-get install --yes --quiet "onevalue=$package_version" || stop "the installation failed on $host"
    wait_until_healthy
    on_host onevalue status --json | grep -qF "\"version\": \"$version\"" || stop "the node on $host does not run $version"
    observe "$observe_s"
    observe_s=$HOST_S
done
echo "all $host_count hosts run $version"
