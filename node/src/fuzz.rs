//! The decoders of this crate, for the fuzz driver; see [`swarm_model::fuzz`].

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Serialize;
use swarm_agent;
use swarm_gate::backend::TaskLine;
use swarm_model::actor::Actor;
use swarm_model::assignment::AssignmentMessage;
use swarm_model::fuzz::{Target, sample};
use swarm_model::id::{ClusterId, Incarnation, NodeId, RequestId, SealingKeyId, TaskId};
use swarm_model::node::{Availability, Role};
use swarm_model::task::TaskStatus;
use swarm_model::task_state::ObservedState;
use swarm_model::units::{Bytes, Timestamp};
use swarm_net::frame;
use swarm_net::fuzz::{ROOT_PEM, message};
use swarm_runtime::fuzz::{json, json_of};
use swarm_runtime::logs::{LogLimits, LogLine, LogQuery, LogStream};

use crate::autolock::key_file::KeyFile;
use crate::autolock::messages::{LockAsk, LockGrant, UnlockAsk, UnlockSubnet};
use crate::autolock::unlock_key::UnlockKey;
use crate::config::{NodeConfig, Peers};
use crate::dispatch::wire::{Hello, StatusBatch};
use crate::keys::ManagerKeys;
use crate::membership::certificate;
use crate::membership::departure::LeaveRequest;
use crate::membership::join::{JoinGrant, JoinRequest};
use crate::recovery::{epoch, incarnation, loss, quarantine, readmission};
use crate::{backup, propose, proxy, remote};

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    Target::new("node.join", message::<JoinRequest>, || vec![frame_of(&join())]),
    Target::new("node.join-grant", message::<JoinGrant>, || vec![frame_of(&grant())]),
    Target::new(
        "node.manager-keys",
        |bytes| ManagerKeys::decode(bytes).is_ok(),
        || vec![frame_of(&(ROOT_PEM.to_owned(), [7u8; 32]))],
    ),
    crate::autolock::tpm::fuzz::BLOB,
    crate::autolock::tpm::fuzz::RESPONSE,
    Target::new("node.key-file", KeyFile::opens_like_sample, || vec![KeyFile::sample()]),
    Target::new("node.unlock", message::<UnlockAsk>, || {
        let key = SealingKeyId::from_raw(7);
        vec![frame_of(&UnlockAsk { node: NODE, key, ticket: vec![1; 40].into() })]
    }),
    Target::new("node.absent", message::<(NodeId, swarm_alerts::Absence)>, || {
        vec![frame_of(&(NODE, swarm_alerts::Absence::Locked))]
    }),
    Target::new("node.lock-grant", message::<LockAsk>, || {
        let subnets = vec![UnlockSubnet([10, 0, 0, 2].into(), 24)];
        vec![frame_of(&LockAsk { key: SealingKeyId::from_raw(7), subnets })]
    }),
    Target::new("node.lock-granted", message::<LockGrant>, || vec![frame_of(&LockGrant::sample())]),
    Target::new(
        "node.unlock-key",
        |bytes| String::from_utf8_lossy(bytes).parse::<UnlockKey>().is_ok(),
        || vec![format!("SWMKEY-1-{}", "A".repeat(43)).into()],
    ),
    Target::new(
        "node.unlock-methods",
        |bytes| {
            String::from_utf8_lossy(bytes).parse::<swarm_model::autolock::UnlockMethods>().is_ok()
        },
        || vec![b"key,tpm:0+7,peers,hub".to_vec()],
    ),
    Target::new("node.leave", message::<LeaveRequest>, || {
        let actor = Actor { node: NODE, uid: Some(0), user: None };
        vec![frame_of(&LeaveRequest { actor, request: RequestId::from_raw(7) })]
    }),
    Target::new("node.session-hello", message::<Hello>, || {
        let addr = "10.0.0.1:2377".to_owned();
        let incarnation = Incarnation::from_raw(7);
        vec![frame_of(&Hello { incarnation, description: sample::description(), addr })]
    }),
    Target::new("node.status-batch", message::<StatusBatch>, || {
        let states = [ObservedState::Running, ObservedState::Failed];
        vec![frame_of(&StatusBatch {
            bytes_per_day: None,
            reports: states.map(sample::report).to_vec(),
        })]
    }),
    Target::new("node.assignments", message::<AssignmentMessage>, || {
        sample::assignments().iter().map(frame_of).collect()
    }),
    Target::new("node.gossip-status", message::<TaskStatus>, || {
        vec![frame_of(&sample::status(ObservedState::Running))]
    }),
    certificate::fuzz::EXPIRED,
    crate::identity::signing::ORDER,
    propose::fuzz::FORWARD,
    propose::fuzz::ANSWER,
    proxy::ASK,
    proxy::MESSAGE,
    loss::fuzz::FILE,
    incarnation::fuzz::QUERY,
    incarnation::fuzz::ANSWER,
    readmission::fuzz::ASK,
    readmission::fuzz::GRANT,
    quarantine::fuzz::MARKER,
    epoch::fuzz::EPOCH,
    epoch::fuzz::FENCE,
    backup::envelope::fuzz::FILE,
    backup::envelope::fuzz::HEAD,
    backup::fuzz::ARCHIVE,
    swarm_agent::RECORD,
    swarm_gate::audit::sealed::FUZZ,
    Target::new("node.log-query", message::<(Vec<TaskId>, LogQuery)>, || {
        let query = LogQuery { tail: Some(5), follow: true, ..LogQuery::default() };
        vec![frame_of(&(vec![TaskId::from_raw(3)], query))]
    }),
    Target::new("node.log-lines", message::<Result<Vec<TaskLine>, String>>, || {
        let none: Result<Vec<TaskLine>, _> = Err("gone".to_owned());
        vec![frame_of(&none), frame_of(&lines())]
    }),
    remote::enter::fuzz::ASK,
    remote::exec::fuzz::ASK,
    remote::files::fuzz::ASK,
    remote::forward::fuzz::ASK,
    crate::network::firewalls::FUZZ,
    crate::data::folders::content::fuzz::ASK,
    crate::data::folders::content::fuzz::ANSWER,
    crate::metrics::load::fuzz::ASK,
    crate::metrics::load::fuzz::ANSWER,
    remote::top::fuzz::ASK,
    remote::top::fuzz::ANSWER,
    remote::upgrade::fuzz::ASK,
    remote::volumes::fuzz::ASK,
    Target::new("node.config-file", json::<NodeConfig>, || {
        vec![
            br#"{"ClusterID":"f5lxx1zz5pnorynqglhzmsp33","NodeID":"f5lxx1zz5pnorynqglhzmsp33",
            "Listen":"0.0.0.0:2377","Advertise":"10.0.0.1:2377","Labels":{"a":"b"},
            "SnapshotInterval":10000,"Bootstrap":{"Spec":{},"Availability":"active"}}"#
                .to_vec(),
        ]
    }),
    Target::new("node.peers-file", json::<Peers>, || vec![json_of(&peers())]),
    Target::new("node.log-limits", json::<LogLimits>, || {
        vec![json_of(&LogLimits { max_file: Bytes(1 << 20), max_files: 3 })]
    }),
];

const NODE: NodeId = NodeId::from_raw(1);

fn frame_of<T: Serialize>(value: &T) -> Vec<u8> {
    frame::encode(value).to_vec()
}

/// The answer of another node to a request for logs.
fn lines() -> Result<Vec<TaskLine>, String> {
    let at = Timestamp::from_millis(1_769_860_800_123);
    let text = bytes::Bytes::from_static(b"hello");
    let line = LogLine { at, stream: LogStream::Stderr, partial: true, text };
    Ok(vec![TaskLine { task: TaskId::from_raw(3), line }])
}

fn peers() -> Peers {
    BTreeMap::from([(NODE, SocketAddr::from(([10, 0, 0, 1], 2377)))])
}

fn join() -> JoinRequest {
    JoinRequest {
        link: Default::default(),
        secret: [7; 16],
        certificate_request: vec![1, 2, 3],
        description: sample::description(),
        availability: Availability::Pause,
        advertise: SocketAddr::from(([0, 0, 0, 0], 2377)),
        now: Timestamp::from_millis(1_769_860_800_123),
        labels: BTreeMap::from([("zone".to_owned(), "a".to_owned())]),
    }
}

fn grant() -> JoinGrant {
    JoinGrant {
        cluster_id: ClusterId::from_raw(5),
        node_id: NODE,
        role: Role::Manager,
        certificate: vec![1, 2],
        ca_certificate: vec![3],
        addr: SocketAddr::from(([10, 0, 0, 2], 2377)),
        peers: peers(),
        snapshot_interval: 10_000,
        manager_keys: Some(bytes::Bytes::from_static(&[1, 2])),
        autolock: None,
    }
}
