//! Checks whether the node in the data directory takes part in its cluster, or needs a user's intervention.

use std::error::Error;
use std::io;
use std::path::Path;

use swarm_gate::advice::remedy_without_quorum;
use swarm_gate::remote::finding::Finding;
use swarm_net::ca::Identity;

use super::Inputs;
use crate::config::{ConfigError, NodeConfig};
use crate::error_text::with_sources;
use crate::keys::KeyRing;
use crate::recovery::quarantine::{self, MARKER_FILE};
use crate::recovery::{epoch, loss, start_count};

const CHECK: &str = "node";

/// A finding, if the directory contains a node and this user may read the node's files.
pub(super) fn check(inputs: &Inputs) -> Option<Finding> {
    let found = match NodeConfig::load(&inputs.data_dir).and_then(|_config| standing(inputs)) {
        Ok(finding) => read_files(&inputs.data_dir).map(|()| finding),
        Err(ConfigError::NoNode { .. }) => return None,
        Err(error) => Err(error.into()),
    };
    match found {
        Ok(finding) => Some(finding),
        Err(error) if is_denied(&*error) => None,
        Err(_) if crate::autolock::is_locked(&inputs.data_dir) => {
            Some(Finding::bad(CHECK, "is locked", "run `swarm unlock` while its daemon runs"))
        }
        Err(error) => Some(Finding::bad(CHECK, "its daemon cannot start", with_sources(&*error))),
    }
}

/// Reads the remaining small files that the daemon needs for its start.
fn read_files(dir: &Path) -> Result<(), Box<dyn Error>> {
    Identity::load(dir)?;
    KeyRing::open(dir)?;
    start_count::last(dir)?;
    epoch::last(dir)?;
    loss::last(dir)?;
    Ok(())
}

/// Whether the cause of `error` is that this user may not read a file.
fn is_denied(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

fn standing(inputs: &Inputs) -> Result<Finding, ConfigError> {
    let dir = &inputs.data_dir;
    if quarantine::read(dir)?.is_some_and(|it| it.is_superseded()) {
        let fix = format!(
            "another process runs as this node. If this directory is the right one, stop that process, \
             remove {} and run `swarm start`",
            dir.join(MARKER_FILE).display()
        );
        return Ok(Finding::bad(CHECK, "its daemon refuses to start", fix));
    }
    if let Some(fence) = epoch::fence(dir)? {
        return Ok(Finding::bad(CHECK, "is excluded from its cluster", fence.reason()));
    }
    Ok(match &inputs.rival {
        Some(rival) => Finding::bad(CHECK, "has detected a rival cluster", rival.as_str()),
        None if inputs.lacks_quorum => Finding::warn(
            CHECK,
            "its daemon is running, but has no quorum: changes are refused",
            remedy_without_quorum(inputs.reaches_majority),
        ),
        None if inputs.is_running => Finding::ok(CHECK, "its daemon is running"),
        None => Finding::warn(CHECK, "its daemon is not running", "run `swarm start`"),
    })
}

#[cfg(test)]
mod tests {
    use swarm_model::epoch::Epoch;
    use swarm_model::id::NodeId;
    use swarm_model::units::Timestamp;

    use super::*;
    use crate::config;
    use swarm_gate::remote::finding::Verdict;

    fn stopped_in(dir: &Path) -> Inputs {
        Inputs {
            data_dir: dir.to_owned(),
            listen: ([127, 0, 0, 1], 0).into(),
            is_running: false,
            lacks_quorum: false,
            reaches_majority: false,
            now: Timestamp::default(),
            peers: Vec::new(),
            impersonated: Vec::new(),
            rival: None,
        }
    }

    #[test]
    fn a_node_that_waits_for_a_user_is_bad_and_a_stopped_one_is_not() {
        let home = tempfile::tempdir().expect("temp dir");
        let stopped = stopped_in(home.path());
        let running = Inputs { is_running: true, ..stopped.clone() };
        let verdict = |inputs: &Inputs| standing(inputs).expect("readable").verdict;
        assert_eq!(check(&stopped), None, "there is no node");
        assert_eq!((verdict(&running), verdict(&stopped)), (Verdict::Ok, Verdict::Warn));
        let rival = Inputs { rival: Some("another cluster".to_owned()), ..running.clone() };
        assert_eq!(verdict(&rival), Verdict::Bad);

        for (step, expect) in [("Superseded", Verdict::Bad), ("Emptied", Verdict::Warn)] {
            let marker = serde_json::json!({"Reason": "", "Step": step});
            config::save(&home.path().join(MARKER_FILE), &marker).expect("written");
            assert_eq!(verdict(&stopped), expect, "{step}");
        }

        let (by, at) = (NodeId::from_raw(1), Timestamp::default());
        let fence = epoch::Fence { epoch: Epoch::FIRST.next(7), by, at };
        config::save(&home.path().join(epoch::FENCE_FILE), &fence).expect("written");
        assert_eq!(verdict(&running), Verdict::Bad);
    }

    #[test]
    fn a_node_with_an_empty_identity_is_bad() {
        let home = tempfile::tempdir().expect("temp dir");
        let settings = r#"{"ClusterID": "0000000000000000000000001", "NodeID": "0000000000000000000000002",
            "Listen": "127.0.0.1:2377", "Advertise": "127.0.0.1:2377", "SnapshotInterval": 1000}"#;
        std::fs::write(home.path().join(config::CONFIG_FILE), settings).expect("written");
        std::fs::write(home.path().join("identity.pem"), "").expect("written");
        let found = check(&stopped_in(home.path())).expect("there is a node");
        assert_eq!(found.verdict, Verdict::Bad);
        assert!(found.fix.contains("identity.pem") && found.fix.contains("restore"), "{found:?}");
    }

    #[test]
    fn a_node_without_a_quorum_is_not_ok() {
        let home = tempfile::tempdir().expect("temp dir");
        let inputs = Inputs { is_running: true, lacks_quorum: true, ..stopped_in(home.path()) };
        let found = standing(&inputs).expect("readable");
        assert!(found.verdict == Verdict::Warn && found.found.contains("no quorum"), "{found:?}");
        assert!(found.fix.contains("swarm recover"), "{found:?}");
        let found = standing(&Inputs { reaches_majority: true, ..inputs }).expect("readable");
        assert!(!found.fix.contains("recover"), "{found:?}");
    }
}
