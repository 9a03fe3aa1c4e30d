//! Upgrades this machine's node with a program that a manager sends to the daemon.

use std::path::PathBuf;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use swarm_gate::remote::request::UpgradeState;
use swarm_model::id::RequestId;
use swarm_node::remote::upgrader::Upgrader;

use super::probe::program;
use super::programs::Programs;
use super::record::{Record, Step};
use super::start::{Asker, check_idle, start};
use crate::exit::Failure;

/// Upgrades the node whose daemon is this process.
#[derive(Debug)]
pub(crate) struct RemoteUpgrade {
    /// The data directory.
    pub(crate) data_dir: PathBuf,
}

impl Upgrader for RemoteUpgrade {
    fn place(&self) -> Result<PathBuf, String> {
        let program = || {
            check_idle(&self.data_dir, "swarm")?;
            program(std::process::id(), &self.data_dir)
        };
        // The received program is stored beside the current program, since the data directory may be on a disk
        // mounted with noexec.
        let (program, _running) = program().map_err(|failure: Failure| failure.message)?;
        Ok(Programs::of(&program).received)
    }

    fn begin(
        &self,
        program: PathBuf,
        within: Duration,
        request: RequestId,
    ) -> BoxFuture<'static, Result<String, String>> {
        let data_dir = self.data_dir.clone();
        async move {
            let begun = start(&data_dir, &program, within, Asker::Manager(request)).await;
            begun.map(|begun| begun.to).map_err(|failure| failure.message)
        }
        .boxed()
    }

    fn state(&self, request: RequestId) -> UpgradeState {
        match Record::load(&self.data_dir) {
            Ok(Some(record)) if record.request == Some(request) => match record.step {
                Step::Done => UpgradeState::Done { version: record.to },
                Step::Restored(reason) => UpgradeState::Restored { reason },
                Step::Replace | Step::Rejoin | Step::Restore(_) => {
                    UpgradeState::Running { version: record.to }
                }
            },
            Ok(_) => UpgradeState::Refused { reason: "no such upgrade has begun".to_owned() },
            Err(failure) => UpgradeState::Refused { reason: failure.message },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_reports_the_progress_of_the_requested_upgrade_only() {
        let home = tempfile::tempdir().unwrap();
        let node = RemoteUpgrade { data_dir: home.path().to_owned() };
        let [ours, other] = [1, 2].map(RequestId::from_raw);
        let told = |step| {
            let record = Record {
                program: "/usr/bin/swarm".into(),
                helper: "/usr/bin/swarm.old".into(),
                from: "1".to_owned(),
                to: "2".to_owned(),
                within_ms: 1,
                step,
                request: Some(ours),
                rotation: None,
            };
            record.save(home.path()).unwrap();
            node.state(ours)
        };
        let version = || "2".to_owned();
        assert!(matches!(node.state(ours), UpgradeState::Refused { .. }));
        assert_eq!(told(Step::Rejoin), UpgradeState::Running { version: version() });
        assert_eq!(told(Step::Done), UpgradeState::Done { version: version() });
        let reason = "it ended".to_owned();
        assert_eq!(told(Step::Restored(reason.clone())), UpgradeState::Restored { reason });
        assert!(matches!(node.state(other), UpgradeState::Refused { .. }));
    }
}
