# shellcheck shell=bash
# What the steps of .ci/run share.

# The random seeds are the same in all runs of a commit, and differ between commits.
drawn=$((16#$(git rev-parse --short=7 HEAD 2>/dev/null || echo 1)))
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$drawn}
readonly SEED=${SWARM_SEED:-$drawn}
readonly KITS=/usr/local/lib/swarm-tests # see .ci/install
readonly CONFORMANCE=$KITS/kubernetes/suites/e2e # see CONTRIBUTING.md
mapfile -t SLOW_TESTS < <(grep -v '^#' .ci/slow.txt)
readonly DEV_PATIENCE=120 # seconds until `swarm dev` shows its cluster

logs=$(mktemp -d)
dev_pid='' background_pid=''
trap 'end_dev; end_background; rm -rf "$logs"' EXIT

say() { printf '\n== %s (%d s)\n' "$*" "$SECONDS"; }
fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }
# Sends SIGTERM, so that `swarm dev` can remove its daemons and tasks.
end_dev() {
    if [[ -n $dev_pid ]]; then
        kill -TERM "$dev_pid" 2>/dev/null || true
        wait "$dev_pid" || true
    fi
}

start_background() {
    # With job control, the steps get a process group of their own, which `end_background` can stop.
    set -m
    nice -n 19 .ci/run "${BACKGROUND[@]}" </dev/null >"$logs/background" 2>&1 &
    background_pid=$!
    set +m
}
finish_background() {
    local status=0
    wait "$background_pid" || status=$?
    background_pid=
    cat "$logs/background"
    ((status == 0)) || fail "one of the steps ${BACKGROUND[*]}"
}
end_background() {
    [[ -z $background_pid ]] || kill -TERM -- "-$background_pid" 2>/dev/null || true
}

# Requires root, and installs the usual tools and the named ones.
needs() { # [NAME...]
    unshare --mount --net true 2>/dev/null || fail "this step needs root, with the right to create namespaces"
    .ci/install usual "$@"
}
# Builds the programs that `cargo test --workspace` would build.
programs() { cargo build --quiet --locked --workspace --bins; }
# Runs tests, and fails if none has run.
tests() { # ARGUMENTS_OF_CARGO_TEST...
    cargo test --locked "$@" 2>&1 | tee "$logs/last"
    grep -q '^test result: ok. [1-9]' "$logs/last" || fail "no test has run: $*"
    cat "$logs/last" >>"$logs/test"
}
# Runs tests with real daemons, the long ones included.
long_tests() { SWARM_TESTS=all tests --workspace --test real -- --test-threads "${RUST_TEST_THREADS:-2}" "$@"; }
