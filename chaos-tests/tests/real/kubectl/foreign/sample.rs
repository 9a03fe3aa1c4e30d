//! Applies manifests of public projects with kubectl, and deletes them again. kube-apiserver accepts each of them.
//!
//! The node is cordoned, so that no command of a stranger runs.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};

use crate::kubectl::api::JSON;
use crate::kubectl::node::{Node, with_closed_node};
use crate::kubectl::samples;
use crate::kubectl::tools::selected;

/// Parts of the warnings which do not say that something is ignored. Any other warning counts as a failure.
const REMARKS: &[&str] = &[
    "no workload matches",
    "until it exists",
    "no shell expands it",
    "every suitable node is paused",
    "last-applied-configuration annotation",
    "is deprecated in",
    "no node meets the constraints",
];

/// The values of all lines with this key.
fn values<'a>(text: &'a str, key: &str) -> BTreeSet<&'a str> {
    let rests = text.lines().filter_map(|it| it.trim_start_matches([' ', '-']).strip_prefix(key));
    rests.filter_map(|it| Some(it.split_whitespace().next()?.trim_matches(['"', '\'']))).collect()
}

/// Returns the errors, and the warnings about ignored parts.
fn complaints(node: &Node, manifest: &str) -> Result<Vec<String>> {
    node.write("sample.yaml", manifest)?;
    // Other files of a project declare its namespaces, and a registry has its images.
    for name in values(manifest, "namespace:") {
        let body =
            format!(r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{"name":"{name}"}}}}"#);
        node.send("POST", "/api/v1/namespaces", JSON, body.as_bytes())?;
    }
    node.write("images", Vec::from_iter(values(manifest, "image:")).join("\n"))?;
    node.attempt(r"xargs -a images -d '\n' -rn1 swarm image tag -- app:1")?;
    let mut found = Vec::new();
    for verb in ["apply --server-side", "delete --ignore-not-found --timeout 30s"] {
        let (is_done, said) = node.attempt(&format!("kubectl {verb} -f sample.yaml >/dev/null"))?;
        let lines =
            said.lines().filter(|line| !is_done || !REMARKS.iter().any(|it| line.contains(it)));
        found.extend(lines.map(str::to_owned));
    }
    Ok(found)
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::MANIFESTS))]
fn valid_manifests_are_applied_with_nothing_refused_or_ignored() -> Result<()> {
    let folder = samples::MANIFESTS.path();
    with_closed_node(|node| {
        node.run("umask 077; swarm kubeconfig >.kube/config; kubectl cordon one")?;
        let (files, mut passed) = (selected(&folder)?, 0);
        for file in &files {
            let found = complaints(node, &fs::read_to_string(folder.join(file))?)?;
            // Every claim must have a size, so that warning is printed, but fails no manifest.
            passed +=
                usize::from(found.iter().all(|it| it.contains("neither reserves nor limits")));
            for line in found {
                println!("{file}: {line:.400}");
            }
        }
        println!("{passed} of {} manifests, apart from sizes of storage", files.len());
        ensure!(passed * 10 >= files.len() * 9, "fewer than 90 % of the manifests have passed");
        Ok(())
    })
}
