# Functions for the scripts that run the examples of the documentation. Source this file before changing the directory.
repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")

# example PAGE "HEADING" [SED_SCRIPT]: runs the code blocks directly below a heading, except those with a language.
# The sed script adapts them to this machine. The first command that fails ends the caller.
example() {
    local commands
    commands=$(awk -v wanted="$2" '
        /^```/ { fenced = !fenced; plain = $0 == "```"; next }
        !fenced && sub(/^#+ /, "") { heading = $0 }
        fenced && plain && heading == wanted
    ' "$repository/$1" | sed -e "${3:-}")
    [[ -n $commands ]] || { echo "FAILED: $1 has no example below $2" >&2; exit 1; }
    echo "example: $1, $2" >&2
    run_example "$commands"
}
# A script replaces this function if its examples run on another machine.
run_example() { eval "$1"; }

# stand_in NAME...: builds a small image of busybox under each name. Its program prints the first name, and serves it
# at the ports 80, 8080 and 9000. Its curl is wget.
stand_in() {
    local files name
    files=$(mktemp -d -p .)
    chmod 755 "$files"
    mkdir "$files/bin"
    cp /bin/busybox "$files/bin/"
    for name in sh cat date echo false httpd sleep wget; do ln -s busybox "$files/bin/$name"; done
    echo "I am $1" >"$files/index.html"
    printf '#!/bin/sh\nexec wget -qO- "$@"\n' >"$files/bin/curl"
    printf '#!/bin/sh\necho "flyway $*"\n' >"$files/bin/flyway"
    cat >"$files/bin/serve" <<'END'
#!/bin/sh
trap exit TERM
for port in 80 8080 9000; do httpd -p $port -h /; done
cat /index.html
sleep 86400 &
wait
END
    chmod +x "$files"/bin/{curl,flyway,serve}
    printf 'FROM scratch\nCOPY . /\nCMD ["/bin/serve"]\n' >"$files/Dockerfile"
    swarm image build -q -t "$1" "$files" >/dev/null
    for name in "${@:2}"; do swarm image tag "$1" "$name"; done
}
