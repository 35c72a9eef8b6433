# How .ci/run runs its steps, and reports their times.

step_times=()
current_step=""

# Run a command, and record its time. Never call this in a condition, where bash ignores `set -e`.
step() {
    local began=$SECONDS
    current_step=$*
    "$@"
    step_times+=("$(printf '%5d s  %s' $((SECONDS - began)) "$*")")
    current_step=""
}

# Run functions concurrently, and print the output of each when it has ended. Fail if any of them has failed.
together() {
    local name status=0
    local -A pids
    set -m # each gets a process group, so that `finish` can end its children too
    for name in "$@"; do
        "$name" </dev/null >"build/$name.log" 2>&1 &
        pids[$name]=$!
    done
    set +m
    for name in "$@"; do
        wait "${pids[$name]}" || status=$?
        cat "build/$name.log"
        if [ "$status" != 0 ]; then
            current_step=$name
            return "$status"
        fi
    done
}

finish() {
    local pid
    for pid in $(jobs -p); do
        kill -- "-$pid" 2>/dev/null || true
    done
    printf '%s\n' "" "Time of each step:" "${step_times[@]}" "$(printf '%5d s  in all' "$SECONDS")"
    case $current_step in
    stage_*) echo "Failed. To repeat only this stage, run: .ci/run ${current_step#stage_}" ;;
    ?*) echo "Failed: $current_step" ;;
    esac
}

mkdir -p build
trap finish EXIT
