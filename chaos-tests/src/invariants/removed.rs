//! Invariant Z: the tasks of a removed service end soon.

use std::time::Duration;

use anyhow::Result;

use super::slots::{programs, sidecars};
use crate::real::{Cluster, wait_until};

const WITHIN: Duration = Duration::from_secs(30);

/// Waits until no program and no sidecar of the service is left.
///
/// # Errors
/// When a program or sidecar is still running after 30 seconds.
pub async fn removed_services_are_gone(cluster: &Cluster, service: &str) -> Result<()> {
    wait_until(&format!("the programs of {service} end"), WITHIN, async || {
        let left = [programs(cluster, service).ok()?, sidecars(cluster, service).ok()?];
        left.iter().all(Vec::is_empty).then_some(())
    })
    .await
}
