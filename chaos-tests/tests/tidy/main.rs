//! Project rules that can be checked automatically. ARCHITECTURE.md explains them. Style rules that the compiler
//! or clippy can check are not repeated here.

mod commands;
mod cycles;
mod documents;
mod examples;
mod manifests;
mod passes;
mod scans;
mod schemas;
mod sources;
mod tests;
mod tree;

/// Fails with a list of all findings.
fn expect_none(rule: &str, findings: &[String]) {
    assert!(findings.is_empty(), "{rule}:\n  {}", findings.join("\n  "));
}
