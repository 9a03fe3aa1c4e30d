//! Fuzz targets for requests of clients: JSON bodies and filters.

use swarm_model::cluster::ClusterSpec;
use swarm_model::config::ConfigSpec;
use swarm_model::fuzz::{Target, sample};
use swarm_model::kind::Named as _;
use swarm_model::node::NodeSpec;
use swarm_model::service::{ServiceMode, ServiceSpec};
use swarm_runtime::fuzz::{json, json_of};

use crate::json::strict;
use crate::serving::filters::Filters;
use crate::types::{
    BackupAnswer, LeaveRequest, NodeUpdate, RecoverRequest, RecoveryReport, TokenRequest,
};

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[SERVICE, CONFIG, OTHERS, RECOVERY, FILTERS];

/// The spec of a service.
const SERVICE: Target = Target::new("node.service-json", service, || {
    let modes = [ServiceMode::Replicated { replicas: 3 }, ServiceMode::Global {}];
    let specs = modes.map(sample::service);
    specs.iter().chain([&sample::job()]).map(json_of).collect()
});
/// The spec of a config.
const CONFIG: Target = Target::new("node.config-json", config, || vec![json_of(&sample::config())]);
/// The other JSON bodies of requests.
const OTHERS: Target = Target::new("node.small-json", others, || {
    vec![
        br#"{"Role":"manager","Availability":"drain","LabelsAdd":{"a":"b"},"LabelsRemove":["c"],
        "DrainDeadlineMs":5}"#
            .to_vec(),
        br#"{"Role":"worker","TtlMs":5,"Uses":1}"#.to_vec(),
        br#"{"Force":true}"#.to_vec(),
        json_of(&ClusterSpec::default()),
    ]
});
/// Requests and responses of recoveries and backups.
const RECOVERY: Target = Target::new("node.recovery-json", recovery, || {
    vec![
        br#"{"Lost":["f5lxx1zz5pnorynqglhzmsp33"]}"#.to_vec(),
        br#"{"NodeID":"f5lxx1zz5pnorynqglhzmsp33","Epoch":1,"Revision":7,"Uncommitted":1,"Term":2,
        "NewestChange":"2026-01-04T00:00:00Z","LeaderSilentMs":5,"Voters":3,"Services":1,"Tasks":8,
        "TasksHere":2,"TasksLost":4,"Kept":[{"NodeID":"f5lxx1zz5pnorynqglhzmsp33","Hostname":"a",
        "Role":"manager","Addr":"10.0.0.1:2377","Voter":true}],"Lost":[]}"#
            .to_vec(),
        br#"{"Archive":"c3RhdGU="}"#.to_vec(),
    ]
});
/// `filters=` of lists.
const FILTERS: Target = Target::new("node.filters", filters, || {
    vec![
        br#"{"name":["web"],"label":{"a=b":true},"role":"worker"}"#.to_vec(),
        br#"{"name":{"web":true,"api":false}}"#.to_vec(),
    ]
});

fn service(bytes: &[u8]) -> bool {
    let Ok(spec) = strict::<ServiceSpec>(bytes) else { return false };
    spec.validate().is_ok() & json::<ServiceSpec>(bytes)
}

fn config(bytes: &[u8]) -> bool {
    let Ok(spec) = strict::<ConfigSpec>(bytes) else { return false };
    spec.validate().is_ok() & json::<ConfigSpec>(bytes)
}

fn others(bytes: &[u8]) -> bool {
    let cluster = strict::<ClusterSpec>(bytes);
    cluster.is_ok_and(|spec| spec.validate().is_ok())
        | json::<NodeUpdate>(bytes)
        | json::<TokenRequest>(bytes)
        | json::<LeaveRequest>(bytes)
        | json::<NodeSpec>(bytes)
}

fn recovery(bytes: &[u8]) -> bool {
    json::<RecoverRequest>(bytes) | json::<RecoveryReport>(bytes) | json::<BackupAnswer>(bytes)
}

fn filters(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    Filters::parse(Some(text), &["name", "label", "role"]).is_ok_and(|filters| {
        filters.prefix("name", "web") | filters.words::<swarm_model::node::Role>("role").is_ok()
    })
}
