//! `swarm doctor`: checks whether this machine meets the requirements of a node, and explains how to fix problems.
//!
//! The command checks only this machine, with or without a daemon. It does not contact other members: the caller
//! supplies their clock readings. One check writes a small temporary file next to the node's data.

mod apparmor;
mod certificate;
mod cgroups;
mod clock;
mod dhcpcd;
mod disk;
mod finding;
mod impostors;
mod kernel;
mod network;
mod networks;
mod node;
pub mod peer_clocks;
mod volumes;

use std::path::Path;

use swarm_gate::remote::finding::{Finding, Verdict};
use swarm_model::units::Timestamp;
use swarm_net::ca::Identity;

use crate::config::is_witness;

pub use finding::Inputs;

/// Runs all checks, always in the same order. Blocks on the disk for a moment.
pub fn examine(inputs: &Inputs) -> Vec<Finding> {
    let (mut findings, runs_tasks) = (vec![kernel::check()], !is_witness(&inputs.data_dir));
    if runs_tasks {
        findings.push(kernel::containers());
        findings.extend(apparmor::check());
        findings.extend(cgroups::check());
    } else {
        findings.push(Finding::ok("role", "a witness runs no tasks, and needs no root"));
    }
    findings.extend(disk::check(&inputs.data_dir));
    findings.extend(volumes::check(&inputs.data_dir));
    findings.extend(volumes::of_former_nodes(&inputs.data_dir));
    findings.extend(volumes::locks(&inputs.data_dir));
    // A locked node has not opened its port yet.
    if !crate::autolock::is_locked(&inputs.data_dir) {
        findings.extend(network::check(inputs));
    }
    if runs_tasks {
        findings.extend(networks::check(&inputs.data_dir));
    }
    let certificate = Identity::load(&inputs.data_dir).ok();
    let issued_at = certificate.as_ref().map(Identity::issued_at);
    findings.extend(clock::check(inputs.now, issued_at, &inputs.peers));
    findings.extend(certificate.map(|it| certificate::check(it.expires_at(), inputs)));
    findings.extend(impostors::check(&inputs.impersonated));
    findings.extend(node::check(inputs));
    findings
}

/// The findings that need action on the machine of a new node. Leaves out the checks that take long, and those
/// that the start of the node has answered.
pub fn problems_of_new_node(data_dir: &Path, now: Timestamp) -> Vec<Finding> {
    let (mut findings, runs_tasks) = (vec![kernel::check()], !is_witness(data_dir));
    findings.extend(runs_tasks.then(kernel::containers));
    // Without root, the finding about containers already says that the node is limited.
    if runs_tasks && rustix::process::geteuid().is_root() {
        findings.extend(apparmor::check());
        findings.extend(cgroups::check());
        findings.extend(networks::of_new_node(data_dir));
    }
    findings.extend(disk::without_writing(data_dir));
    findings.extend(volumes::of_former_nodes(data_dir));
    findings.extend(clock::check(now, None, &[]));
    findings.retain(|finding| finding.verdict != Verdict::Ok);
    findings
}

/// The first failure among the checks that a daemon repeats for its alerts. They write nothing. Disk space, the
/// certificate and diverged snapshots have rules of their own.
pub(crate) fn first_failure(inputs: &Inputs, issued_at: Timestamp) -> Option<Finding> {
    let mut findings = Vec::from_iter(node::check(inputs));
    findings.extend(clock::check(inputs.now, Some(issued_at), &inputs.peers));
    findings.push(kernel::check());
    findings.extend(disk::without_writing(&inputs.data_dir).into_iter().take(1));
    let failed = findings.into_iter().find(|it| it.verdict == Verdict::Bad);
    failed.or_else(|| impostors::check(&inputs.impersonated))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_node_is_only_told_what_needs_action() {
        let dir = tempfile::tempdir().expect("is made");
        let problems = problems_of_new_node(dir.path(), Timestamp::from_millis(0));
        assert!(problems.iter().any(|it| it.check == "clock"), "{problems:?}");
        assert!(problems.iter().all(|it| !it.fix.is_empty()), "{problems:?}");
    }
}
