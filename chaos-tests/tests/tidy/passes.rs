//! A handler sees the state through its caller's pass. Only the listed files ask the gate for a wider one.

use crate::expect_none;
use crate::tree::files;

const WIDENING: [&str; 2] = [".admit_translation()", ".admit_named("];

/// Paths below `node/api`.
const ALLOWED: [&str; 8] = [
    // They pass the call on.
    "native/src/state.rs",
    "native/src/translator.rs",
    // The daemon's own work.
    "kubectl/src/daemon/mod.rs",
    // They serve or change only the Kubernetes objects that they have authorized.
    "native/src/access/namespaces.rs",
    "native/src/declarations/manifests.rs",
    "native/src/networks/addresses.rs",
    "kubectl/src/access.rs",
    "kubectl/src/proxy/mod.rs",
];

#[test]
fn only_listed_files_widen_a_pass() {
    let mut findings = Vec::new();
    for file in files(&[".rs"]).iter().filter(|it| !it.is_test()) {
        let Some(path) = file.path.strip_prefix("node/api/") else { continue };
        let widens = file.code_lines().any(|(_, line)| WIDENING.iter().any(|it| line.contains(it)));
        findings.extend((widens != ALLOWED.contains(&path)).then(|| file.path.clone()));
    }
    expect_none("these files differ from the list in passes.rs: ask the gate instead", &findings);
}
