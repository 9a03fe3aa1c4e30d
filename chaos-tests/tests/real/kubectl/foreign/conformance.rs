//! Runs the conformance specs of Kubernetes' own `e2e.test` on three nodes, and compares with the expected failures.
//!
//! Each spec has a process, a time limit and a log of its own. `SWARM_ONLY` selects specs by parts of their names,
//! with `|` between them.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use crate::kubectl::node::Node;
use crate::kubectl::samples;

const EXPECTED: &str = "../.ci/conformance-failures.txt";
const KIT: &str = "$SWARM_KUBERNETES/suites/e2e";
const LOGS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/conformance");
/// Most specs mostly wait.
const AT_ONCE: usize = 12;

struct Spec {
    number: usize,
    /// With its tags, like `[Serial]`.
    text: String,
    should_fail: bool,
}

/// The name of a spec: its group and its words.
fn without_tags(text: &str) -> String {
    let is_tag = |word: &str| word.starts_with('[') && !word.starts_with("[sig-");
    Vec::from_iter(text.split_whitespace().filter(|it| !is_tag(it))).join(" ")
}

fn specs(node: &Node) -> Result<Vec<Spec>> {
    let expected = fs::read_to_string(EXPECTED)?;
    let mut expected = BTreeSet::from_iter(expected.lines().filter(|it| it.starts_with('[')));
    let listed = node.run(&format!("{KIT}/e2e.test --list-tests | grep -F '[Conformance]'"))?;
    let texts = listed.lines().filter_map(|it| Some(it.split_once(": ")?.1.to_owned()));
    let spec = |(number, text): (usize, String)| Spec {
        number,
        should_fail: expected.remove(&*without_tags(&text)),
        text,
    };
    let mut all = Vec::from_iter(texts.enumerate().map(spec));
    ensure!(expected.is_empty(), "the suite has no such specs: {expected:#?}");

    let only = std::env::var("SWARM_ONLY").unwrap_or_default();
    all.retain(|spec| only.split('|').any(|it| spec.text.contains(it)));
    all.sort_by_key(|it| !it.text.contains("[Slow]"));
    ensure!(!all.is_empty(), "no spec is selected");
    Ok(all)
}

/// Whether a spec passes. A skipped one does not.
async fn passes(node: &Node, spec: &Spec) -> Result<bool> {
    let limit = match (spec.should_fail, spec.text.contains("[Slow]")) {
        (true, false) => "90s",
        (false, false) => "6m",
        (_, true) => "12m",
    };
    let (focus, log) = (format!("focus-{}", spec.number), format!("{LOGS}/{}.log", spec.number));
    node.write(&focus, format!(r"\Q{}\E\s*$", spec.text))?;
    let line = format!(
        r#"env GOMEMLIMIT=1GiB GOGC=300 {KIT}/e2e.test --kubeconfig .kube/config --ginkgo.no-color \
           --ginkgo.silence-skips --ginkgo.timeout {limit} --ginkgo.focus "$(cat {focus})" --dump-logs-on-failure=false"#
    );
    let status = node.spawn(&line, &log)?.wait().await?;
    let has_passed =
        status.success() && String::from_utf8_lossy(&fs::read(&log)?).contains("-- 1 Passed");
    println!("{} {}: {}", if has_passed { "passed" } else { "FAILED" }, spec.number, spec.text);
    Ok(has_passed)
}

#[test(needs(SITE, KUBECTL, KUBERNETES_TOOLS, samples::SUITE_KUBERNETES))]
fn only_the_listed_conformance_specs_fail() -> Result<()> {
    let node = Node::on_three_machines()?;
    node.run(&format!(r#"for file in {KIT}/images/*.tar; do swarm image load -i "$file"; done"#))?;
    fs::create_dir_all(LOGS)?;
    let (serial, parallel): (Vec<_>, Vec<_>) =
        specs(&node)?.into_iter().partition(|it| it.text.contains("[Serial]"));

    let mut results: Vec<(Spec, bool)> = Vec::new();
    for (specs, at_once) in [(parallel, AT_ONCE), (serial, 1)] {
        let runs =
            stream::iter(specs).map(async |spec| passes(&node, &spec).await.map(|it| (spec, it)));
        results.extend(node.block_on(runs.buffer_unordered(at_once).try_collect::<Vec<_>>())?);
    }

    println!("{} of {} specs have passed", results.iter().filter(|it| it.1).count(), results.len());
    results.retain(|(spec, has_passed)| spec.should_fail == *has_passed);
    let lines = results.iter().map(|(spec, has_passed)| {
        let what = if *has_passed { "passes now" } else { "fails" };
        format!("{} {what}: {LOGS}/{}.log", without_tags(&spec.text), spec.number)
    });
    ensure!(results.is_empty(), "unlike in {EXPECTED}:\n{}", Vec::from_iter(lines).join("\n"));
    Ok(())
}
