# shellcheck shell=bash
# `.ci/run changed`: the checks that a change touches.

# The lints and tests of the changed crates, the project rules, and the affected tests with real daemons.
run_changed() {
    local folder file name packages=() targets=(--test tidy) modules=()
    run_format
    lint_scripts
    for folder in $(affected crate); do
        packages+=(--package "$(sed -n '2s/name = "\(.*\)"/\1/p' "$folder/Cargo.toml")")
        [[ $folder != cli ]] || targets+=(--bin swarm)
        for file in "$folder"/tests/{*.rs,*/main.rs} "$folder"/examples/*.rs; do
            name=$(basename "${file%/main.rs}" .rs)
            [[ -f $file && $name != real ]] || continue
            # Some tests start an example.
            if [[ $file == */examples/* ]]; then cargo build --quiet --workspace --example "$name"; else targets+=(--test "$name"); fi
        done
    done
    while read -r name; do [[ $name == '*' ]] && modules+=(^) || modules+=("^$name::"); done < <(affected module)
    if ((${#packages[@]} + ${#modules[@]})); then needs; fi
    if ((${#packages[@]})); then
        cargo clippy --locked "${packages[@]}" --all-targets -- -D warnings
        # With these two packages, cargo selects the same features as for the workspace.
        [[ ${packages[*]} == '--package swarm' ]] || tests --package swarm-chaos --package swarm "${packages[@]}" --lib
    fi
    if ((${#modules[@]})); then
        cargo test --locked --workspace --test real -- "${modules[@]}" 2>&1 | tee "$logs/last"
        grep -q '^running [1-9]' "$logs/last" || fail "there is no test in ${modules[*]}"
        cat "$logs/last" >>"$logs/test"
    fi
    tests --workspace "${targets[@]}"
}
affected() { sed -n "s/^$1 //p" "$logs/affected"; }
# Sets the steps for `changed`.
select_changed() { # [--short] [COMMIT]
    local base step candidates=("${USUAL[@]}")
    if [[ ${1:-} == --short ]]; then shift; else candidates+=("${LONG[@]}" "${BACKGROUND[@]}"); fi
    (($# <= 1)) || fail "usage: .ci/run changed [--short] [COMMIT]"
    base=${1:-$(git merge-base HEAD '@{upstream}' 2>/dev/null || echo HEAD)}
    git rev-parse --quiet --verify "$base^{commit}" >/dev/null || fail "there is no commit $base"
    { git diff --name-only --no-renames "$base" --; git ls-files --others --exclude-standard; } | .ci/affected | tee "$logs/affected"
    steps=(changed)
    ! grep -qx 'step test' "$logs/affected" || steps=(format slow)
    for step in "${candidates[@]}"; do
        ! grep -qx "step $step" "$logs/affected" || steps+=("$step")
    done
}
