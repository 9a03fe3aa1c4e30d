//! Specs for tests and benchmarks.

use std::collections::BTreeMap;

use anyhow::Result;
use swarm_model::config::ConfigSpec;
use swarm_model::runtime::{Program, RuntimeSpec};
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_model::task_template::TaskTemplate;
use swarm_model::update::{FailureAction, UpdatePolicy};

/// A program that runs until it is stopped.
pub const STAYS: [&str; 2] = ["/bin/sleep", "86400"];

/// A config with this content.
///
/// # Errors
/// When the name is invalid.
pub fn config(name: &str, data: &[u8]) -> Result<ConfigSpec> {
    Ok(ConfigSpec::new(name.parse()?, BTreeMap::new(), data.to_vec().into()))
}

/// A service with `replicas` processes.
///
/// # Errors
/// When the name is invalid.
pub fn service(name: &str, replicas: u32, command: &[&str]) -> Result<ServiceSpec> {
    let process = Program {
        command: command.iter().map(|word| (*word).to_owned()).collect(),
        ..Program::default()
    };
    // Tests inject faults into machines, which makes tasks fail. Such a failure must not cause a rollback.
    let policy = UpdatePolicy {
        monitor_ms: 0,
        failure_action: Some(FailureAction::Continue),
        ..UpdatePolicy::default()
    };
    let template = TaskTemplate {
        runtime: RuntimeSpec::Process(process),
        stop_grace_ms: 2_000,
        ..TaskTemplate::default()
    };
    let new = ServiceSpec::new(name.parse()?, ServiceMode::Replicated { replicas }, template);
    Ok(ServiceSpec { update: policy, rollback: policy, ..new })
}
