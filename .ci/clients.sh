# Starts a node in a network namespace of its own, for the scripts that test it with Docker's clients. Source this file first.
# It sets $swarm and $work, changes into $work, and imports the image app:1, which has busybox and /index.html.
set -euo pipefail
if [[ -z ${SWARM_CI_ISOLATED:-} ]]; then
    SWARM_CI_ISOLATED=1 exec unshare --net "$0" "$(realpath "$1")"
fi
swarm=$1
work=$(mktemp -d)
export SWARM_SYSTEMD=0 SWARM_DATA_DIR=$work/node DOCKER_CONFIG=$work/client
unset SWARM_HOST {http,https}_proxy {HTTP,HTTPS}_PROXY
trap 'kill $(jobs -p) 2>/dev/null || true; "$swarm" leave --force >/dev/null; rm -rf "$work"' EXIT
trap 'echo "FAILED: line $LINENO" >&2' ERR
cd "$work"

fail() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }
quiet() { "$@" >/dev/null; }
# Checks that a command succeeds, and that its output matches a pattern.
says() { # PATTERN COMMAND...
    local said
    said=$("${@:2}" 2>&1) && [[ $said == $1 ]] || fail "${*:2} printed \"$said\", not \"$1\""
}
# The same, but repeats the command until then.
prints() { # PATTERN COMMAND...
    local end=$((SECONDS + 30)) said
    until said=$("${@:2}" 2>&1) && [[ $said == $1 ]]; do
        ((SECONDS < end)) || { fail "${*:2} printed \"$said\", not \"$1\""; return; }
        sleep 0.2
    done
}
# Checks that a command fails with a message that contains the pattern.
refuses() { # PATTERN COMMAND...
    local said
    ! said=$("${@:2}" 2>&1) && [[ $said == *$1* ]] || fail "${*:2} printed \"$said\", and did not fail with \"$1\""
}

/bin/busybox ip link set lo up
quiet "$swarm" init --advertise-addr 127.0.0.1:2377
eval "$("$swarm" docker-env)"
mkdir -p image/bin
cp /bin/busybox image/bin/
for name in $(/bin/busybox --list); do [[ $name == busybox ]] || ln -s busybox "image/bin/$name"; done
echo hello >image/index.html
tar -C image -c . | quiet "$swarm" image import - app:1
