# shellcheck shell=bash
# The further steps of `.ci/run full`.

# The tests of the README's command that the step `test` leaves out.
run_slow() {
    needs
    tests --workspace --test real --test sim_seeds -- --exact "${SLOW_TESTS[@]}"
    local passed
    passed=$(awk '/^test result:/ { sum += $4 } END { print sum }' "$logs/last")
    ((passed == ${#SLOW_TESTS[@]})) || fail ".ci/slow.txt names ${#SLOW_TESTS[@]} tests, and $passed have passed"
}

# The README's command as another user, who has to be able to read the clone. Tests that need root are ignored, and some others run only here.
run_unprivileged() {
    needs
    local runner="setpriv --reuid nobody --regid nogroup --clear-groups env -u CARGO -u SWARM_TESTS HOME=/nonexistent PATH=/usr/local/bin:/usr/bin:/bin"
    tests --workspace --no-fail-fast --config "target.'cfg(unix)'.runner = '$runner'"
}

# Opens every screen and state of the dashboard with every role, in both themes and at two widths.
run_browser() {
    install_dashboard_tools
    node/dashboard/tests/run suite --full
}

# Runs common servers in containers that are made from Debian's packages.
run_servers() {
    needs
    programs
    apt-get update -qq
    .ci/servers "$PWD/target/debug/swarm"
}

# Compares the images of many Dockerfiles with those that buildah builds.
run_builds() {
    needs buildah python3
    programs
    .ci/builds target/debug/swarm
}

# Checks streams and volumes, and repeats the tests of the Kubernetes API with three versions of kubectl.
run_kubectl() {
    needs kubernetes kubectl-1.{31,32,37}
    programs
    PATH=$KITS/kubernetes/bin:$PATH .ci/kubectl-streams target/debug/swarm
    PATH=$KITS/kubernetes/bin:$PATH .ci/volumes target/debug/swarm
    local version
    for version in 1.31 1.32 1.37; do
        PATH=$KITS/kubectl-$version/bin:$PATH tests --workspace --test real kubectl::
    done
}

# Compares the API with kube-apiserver, and runs real clients, operators and servers. For charts and suites, see CONTRIBUTING.md.
run_kubernetes() {
    needs kubernetes
    long_tests kubectl:: --skip kubectl::upgrade:: --skip kubectl::foreign::conformance::
}

# Runs the conformance specs of Kubernetes, and compares with .ci/conformance-failures.txt.
run_conformance() {
    needs kubernetes
    [[ -x $CONFORMANCE/e2e.test ]] || fail "$CONFORMANCE/e2e.test is missing: see Kubernetes in CONTRIBUTING.md"
    long_tests kubectl::foreign::conformance:: --nocapture
}

# Runs projects with Docker's client and Docker Compose.
run_compose() {
    needs
    programs
    local script
    for script in docker compose containers; do ".ci/$script" target/debug/swarm; done
}

# Runs Docker's commands with the newest client and with Debian's, compares Compose files with Docker Compose, and runs Traefik and skopeo.
run_clients() {
    needs clients dockerd
    programs
    local script
    for script in docker-commands docker-habits stacks traefik registry; do
        PATH=$KITS/clients/bin:$PATH ".ci/$script" target/debug/swarm
    done
    PATH=$KITS/dockerd/usr/bin:$PATH .ci/docker-commands target/debug/swarm
}

# Builds with buildx, bake and Compose, and reaches a node through OpenSSH.
run_laptop() {
    needs laptop
    long_tests ^laptop::
}

# Sends the same requests to Debian's dockerd and to a node, and compares the answers. Adopts what that dockerd runs.
run_dockerd() {
    needs dockerd
    PATH=$KITS/dockerd/usr/sbin:$KITS/dockerd/usr/bin:$PATH long_tests dockerd::
}

# Lets Debian's Prometheus scrape a cluster.
run_prometheus() {
    needs prometheus
    long_tests prometheus::
}

# Applies examples/opentofu with OpenTofu and its Docker provider.
run_opentofu() {
    needs opentofu
    long_tests opentofu::
}

# Runs the playbooks of examples/ansible, and each main module of community.docker twice.
run_ansible() {
    needs ansible
    long_tests ansible::
}

# Resolves the names of services with Go and Java.
run_resolvers() {
    needs golang-go default-jdk-headless
    cargo build --quiet --workspace --example data_plane
    SWARM_TESTS=all tests --workspace --test one_host programs::
}

# Runs the slow tests of hubs and sites, also with OpenTofu and Ansible, and simulates fleets with 2,000 seeds.
run_fleet() {
    needs opentofu ansible
    SWARM_FLEET_SEEDS=2000 tests --workspace --test fleet
    long_tests federation:: --skip federation::released
}

# Backs up and moves the volumes of real databases, with power cuts, and joins nodes through NAT and proxies.
run_edge() {
    needs edge vde2 btrfs-progs
    long_tests ^edge::
}

# Checks the protocol of mirrored volumes with larger bounds, and cuts the power and the links of real copies and nodes.
run_mirrors() {
    needs edge
    SWARM_SEED=$SEED long_tests ^mirrors::
    cargo build --quiet --locked --workspace --example mirror_process
    SWARM_SEED=$SEED SWARM_TESTS=all tests --workspace --test protocol --test volumes
}

# Unlocks sites with swtpm, cuts the power during conversions, and signs images and programs with cosign.
run_trust() {
    needs cosign swtpm
    SWARM_TESTS=all tests --workspace --lib autolock::tpm::
    long_tests trust::
}

# Ships logs to rsyslog, and parses OTLP with OpenTelemetry's own messages.
run_logs() {
    needs logs
    long_tests log_shipping::rsyslog
}

# Compares webhooks with those of Alertmanager, and sends mail to aiosmtpd.
run_alerts() {
    needs alerts
    long_tests alerts::originals
}

# Deploys examples/https with Traefik, which gets its certificate from Pebble.
# Also orders from Pebble with node/certificates, whose DNS challenges go to Knot.
run_https() {
    needs https knot kubernetes
    long_tests https:: ^routes:: kubectl::ingresses:: api_port::an_editor_sees
    SWARM_TESTS=all tests --workspace --test certificates real::
}

# Runs a node as a systemd unit, from its first start to the boot after a shutdown.
run_systemd() {
    needs systemd
    programs
    .ci/systemd "$PWD/target/debug/swarm"
}

# Builds earlier versions from the history, and upgrades clusters that run them.
run_upgrade() {
    needs swarm-0.{6,10,12}.0
    long_tests released_site:: kubectl::upgrade:: rollouts::all_nodes_of_0_12 federation::released
}

# Checks the properties of the scheduler's decisions with forty seeds.
run_properties() {
    local seed
    for ((seed = PROPTEST_RNG_SEED; seed < PROPTEST_RNG_SEED + 40; seed++)); do
        say "properties with PROPTEST_RNG_SEED=$seed"
        PROPTEST_RNG_SEED=$seed tests --workspace --lib -- --quiet --skip in_a_large_cluster \
            property properties schedule::tests tests::{arbitrary,budgets,choosing,faulty_leaders,forecasting} \
            tests::{outdated_views,preempting,rebalancing,updating_faults}
    done
}

# Checks that ten times the body of a request takes at most 15 times the processor time.
run_growth() {
    tests --workspace --test api gate::growth -- --ignored
}

# Builds and signs the release files, and runs a cluster of the released programs, the ARM ones under emulation. Lengths,
# times and system calls have different types on 32-bit boards and in static programs, which use musl.
run_packages() {
    needs dpkg-dev gcc-{arm-linux-gnueabihf,aarch64-linux-gnu} libc6-dev-{armhf,arm64}-cross lld qemu-user-binfmt
    openssl genpkey -quiet -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$logs/release.key"
    packaging/build --key "$logs/release.key"
    (cd target/packages && sha256sum -c SHA256SUMS)
    local program
    for program in target/packages/swarm-*-{armv7,arm64,x86_64}; do check_signature "$program"; done
    dpkg-deb -x target/packages/*_amd64.deb "$logs/package"
    check_signature "$logs/package/usr/bin/swarm"
    .ci/boards target/packages/swarm-*-{armv7,arm64,x86_64}
}
# Lets OpenSSL verify the last line of a program.
check_signature() { # PROGRAM
    local payload signature
    read -r _ payload signature < <(tail -n 1 "$1")
    openssl dgst -sha256 -prverify "$logs/release.key" -signature <(base64 -d <<<"$signature") <(base64 -d <<<"$payload") ||
        fail "$1 has no valid signature"
}

# Simulates many seeds with an optimised build, in which a seed takes a tenth of the time. From 200 seeds on, this saves
# more time than the build takes. SWARM_SIM_SEEDS sets the number of seeds.
run_sim() {
    cargo build --profile sim --locked -p swarm-chaos --bin fuzz
    local scenario
    for scenario in $(target/sim/fuzz --list); do
        target/sim/fuzz --scenario "$scenario" --from "$SEED" --seeds 2 --twice
    done
    target/sim/fuzz --scenario witness --from "$SEED" --seeds 2000
    target/sim/fuzz --scenario thousand-nodes --seed "$SEED"
    target/sim/fuzz --from "$SEED" --seeds 50 --twice
    target/sim/fuzz --from "$((SEED + 50))" --seeds "$((${SWARM_SIM_SEEDS:-1000} - 50))"
    # An optimised build of this test would take longer than its seeds.
    SWARM_SEED=$SEED SWARM_SIM_SEEDS=${SWARM_SIM_SEEDS:-5000} cargo test --locked --workspace --test sim_seeds -- --nocapture ::no_life
}

# Lints and builds the release, tries `swarm dev`, and makes a Debian package.
run_release() {
    needs
    # The program as users build it, without the features of tests.
    cargo clippy --locked -- -D warnings
    cargo build --release --locked
    (($(stat -c %s target/release/swarm) <= 55 << 20)) || fail "the program has more than 55 MiB"
    try_dev target/release/swarm
    packaging/notices >"$logs/licences"
    packaging/deb target/release/swarm x86_64 "$logs/licences" "$logs"
    grep -q ' ./usr/bin/swarm$' <(dpkg-deb --contents "$logs"/*.deb 2>/dev/null) || fail "the package has no program"
}

# Installs the package of `release` on emulated Debian machines: the README's steps, limits on cgroup v2, reboots, power cuts,
# and Docker, firewalls and resolvers beside the node. The image and the logs stay in target/guests.
run_guests() {
    # The guests run Debian 12, so the program must not need a newer C library.
    [[ $(uname -m) == x86_64 && $(</etc/os-release) == *bookworm* ]] || fail "guests need Debian 12 on x86_64"
    needs qemu-system-x86 mmdebstrap dnsmasq-base openssh-client libcap2-bin systemd
    # The emulator's package removes a qemu-utils of another version.
    needs qemu-utils
    programs
    apt-get update -qq
    compgen -G "$logs/*.deb" >/dev/null || run_release
    target/debug/guests run --package "$logs"/*.deb
}

# Lets random sites live through commands and faults, and checks their data. SWARM_LIVES sets their number.
run_lives() {
    needs edge
    programs
    cargo build --release --locked
    # The hub's backup is older than several keys of the site.
    SWARM_BIN=target/release/swarm chaos life --shrink 0 --plan workers,one-volume,to-share,compose,hub/rotate-ca,heal,rotate-ca,heal,rotate-ca,heal,restore-hub
    # Backups and a drain meet volumes whose service is removed and deployed again.
    SWARM_BIN=target/release/swarm chaos life --shrink 0 --plan two-volumes,manifest,hub,backup-stop,slow-backups/clock-ahead+,recreate+,drain,restore-site
    # The daemon is killed while it syncs a mirrored volume whose secondary is gone.
    SWARM_BIN=target/release/swarm chaos life --shrink 0 --plan witness,mirrored/restore-earlier,restore-earlier+,kill-daemon
    SWARM_BIN=target/release/swarm chaos life --seed "$SEED" --lives "${SWARM_LIVES:-50}" --jobs 12 --shrink 0
}

# Runs every fault of the catalogue, and random faults for ten minutes.
run_faults() {
    needs
    programs
    cargo build --release --locked
    local -x SWARM_BIN=target/release/swarm
    local scenario scenarios
    # Other steps cover the scenarios that are tested elsewhere.
    scenarios=$(target/debug/chaos list |
        awk '$1 ~ /^[0-9]+$/ { own[last = $1] } /tested elsewhere:/ { delete own[last] } END { for (n in own) print n }' | sort -n)
    [[ -n $scenarios ]] || fail "chaos list shows no scenario"
    # Each scenario runs by itself, so that a run that is not meaningful repeats only that scenario.
    for scenario in $scenarios; do
        chaos run "$scenario" --seed "$SEED"
    done
    chaos soak --minutes 10 --seed "$SEED"
}

# Short runs of the scenarios with power cuts of real daemons, and three short lives of a site. Scenarios with time limits need
# an optimised build.
run_chaos() {
    needs
    programs
    local scenario
    for scenario in 29 30; do
        chaos run "$scenario" --short --seed "$SEED"
    done
    chaos life --seed 1 --lives 3 --jobs 3 --steps 6 --shrink 0 --without to-s3,absolute-folder
}
# Runs the chaos program, up to three times if a run is not meaningful (status 3: the load was too low).
chaos() {
    local status try
    for try in 1 2 3; do
        status=0
        SWARM_BIN=${SWARM_BIN:-target/debug/swarm} target/debug/chaos "$@" || status=$?
        ((status == 3)) || break
        say "attempt $try was not meaningful"
    done
    ((status == 0)) || fail "chaos $*: exit status $status"
}
