# shellcheck shell=bash
# The steps that CI runs.

# Installs what the usual steps need.
run_tools() {
    .ci/install usual
    cargo --version
    cargo fmt --version
    cargo clippy --version
}

run_format() {
    cargo fmt --all --check
    # The tests must use the committed Cargo.lock.
    cargo metadata --locked --format-version 1 >"$logs/metadata" || fail "Cargo.lock is not up to date"
}

lint_scripts() {
    .ci/install shellcheck
    shellcheck --external-sources --check-sourced .ci/{run,install,affected}
}
run_lint() {
    cargo clippy --locked --workspace --all-targets -- -D warnings
    lint_scripts
    .ci/install deny
    cargo fetch --quiet --locked
    "$KITS/deny/bin/cargo-deny" --offline --log-level error check licenses bans sources
}

# The command in the README: unit tests, simulated clusters, real daemons, and the project rules. The step `slow` has the rest.
run_test() {
    needs
    cargo test --workspace -- --exact "${SLOW_TESTS[@]/#/--skip=}" 2>&1 | tee -a "$logs/test"
}

# Simulates clusters under random faults. Some seeds run twice in different environments, and must have the same result.
run_seeds() {
    programs
    fuzz --from "$SEED" --seeds 2 --twice
    fuzz --from "$((SEED + 2))" --seeds 6
}
fuzz() { target/debug/fuzz "$@" || fail "fuzz $*"; }

# `swarm dev` starts three nodes and the example, accepts commands, and removes everything at the end.
run_dev() {
    needs
    programs
    try_dev target/debug/swarm
}
try_dev() { # COMMAND...
    local swarm=("$@") out=$logs/dev waited=0 host
    "${swarm[@]}" dev >"$out" 2>&1 &
    dev_pid=$!
    until grep -q 'Ctrl-C removes everything' "$out"; do
        kill -0 "$dev_pid" 2>/dev/null || { cat "$out"; fail "swarm dev ended"; }
        ((waited++ < DEV_PATIENCE * 5)) || { cat "$out"; fail "swarm dev shows no cluster after $DEV_PATIENCE s"; }
        sleep 0.2
    done
    cat "$out"
    host=$(sed -n 's/^ *export SWARM_HOST=//p' "$out")
    [[ -n $host ]] || fail "swarm dev does not show its SWARM_HOST"
    swarm+=(--host "$host")
    [[ $("${swarm[@]}" node ls --format '{{.Status}}' | grep -c '^Ready$') == 3 ]] || {
        "${swarm[@]}" node ls
        fail "there are not three ready nodes"
    }
    grep -q '^Dashboard' "$out" || fail "swarm dev shows no link to the dashboard"
    waited=0
    until [[ $("${swarm[@]}" service logs hello-container 2>&1) == *'hello from a container'* ]]; do
        ((waited++ < DEV_PATIENCE * 5)) || {
            "${swarm[@]}" service ps hello-container
            fail "the container of swarm dev has no output after $DEV_PATIENCE s"
        }
        sleep 0.2
    done
    "${swarm[@]}" route ca >"$logs/ca.pem"
    curl --silent --show-error --fail --noproxy '*' --retry 9 --retry-all-errors --cacert "$logs/ca.pem" "$(grep -o 'https://127.*' "$out")" |
        grep 'hello from a container' || fail "the example does not answer over HTTPS"
    "${swarm[@]}" service scale hello=6
    "${swarm[@]}" service ls | grep '6/6' || fail "the example does not scale"
    "${swarm[@]}" service rm hello
    kill -TERM "$dev_pid"
    wait "$dev_pid" || { cat "$out"; fail "swarm dev failed at its end"; }
    dev_pid=
    grep -q 'Everything was removed' "$out" || { cat "$out"; fail "swarm dev did not clean up"; }
    [[ ! -e ${host#unix://} ]] || fail "swarm dev left its files"
}

# Checks the dashboard's sources, and that the committed API types and bundle are made from them. The build fails above
# 300 KiB. Meanwhile, the core of the browser tests runs.
run_dashboard() {
    install_dashboard_tools
    check_dashboard >"$logs/dashboard.log" 2>&1 &
    local checks=$! failed=()
    node/dashboard/tests/run suite || failed+=("the browser tests")
    wait "$checks" || failed+=("the checks of node/dashboard")
    cat "$logs/dashboard.log"
    ((${#failed[@]} == 0)) || fail "${failed[*]}"
}
check_dashboard() {
    local copy=$logs/dashboard
    npm --prefix node/dashboard run --silent check
    mkdir "$copy"
    tar -C node/dashboard --exclude ./node_modules -c . | tar -C "$copy" -x
    ln -s "$PWD/node/dashboard/node_modules" "$copy/"
    npm --prefix "$copy" run --silent types <node/api/native/src/openapi/openapi.json
    diff -ru node/dashboard/src "$copy/src" || fail "the API has changed; see Dashboard in CONTRIBUTING.md"
    npm --prefix "$copy" run --silent build
    diff -rq node/dashboard/dist "$copy/dist" || fail "node/dashboard/dist is out of date; run npm run build"
}

install_dashboard_tools() {
    needs chromium fonts-dejavu-core
    programs
    npm --prefix node/dashboard ci --ignore-scripts --loglevel error
}
