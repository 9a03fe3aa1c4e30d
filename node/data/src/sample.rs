//! A small cluster with one volume, for tests.

use std::collections::BTreeMap;

use swarm_model::backup::{BackupPlan, BackupPolicy, BackupReport, BackupTarget};
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::meta::Version;
use swarm_model::node::Reachability;
use swarm_model::object::Object;
use swarm_model::units::Timestamp;
use swarm_model::view::View;
use swarm_model::volume::VolumeSpec;
use swarm_model::volume_data::VolumeData;

/// The volume of the samples.
pub const VOLUME: ObjectId = ObjectId::from_raw(7);

/// The id of a node, by its number.
pub fn node(number: u128) -> NodeId {
    NodeId::from_raw(number << 120 | number)
}

/// A time, in minutes.
pub fn minute(number: u64) -> Timestamp {
    Timestamp::from_millis(number * 60_000)
}

/// Three members, and a volume with these nodes and slots. Node 3 gets its backups each hour.
pub fn view(holders: &[(u128, u32)]) -> View {
    let mut view = View::default();
    for id in [1, 2, 3].map(node) {
        let mut member = swarm_model::fuzz::sample::node(id, swarm_model::node::Role::Worker);
        member.status.reachability = Reachability::Ready;
        let spec = VolumeSpec::new("data".parse().expect("is valid"), BTreeMap::new()).into();
        view.put_object(Object { id: VOLUME, meta: member.meta, spec });
        view.nodes.insert(id, member.into());
    }
    let nodes = holders.iter().map(|(id, slot)| (node(*id), [*slot].into())).collect();
    view.volume_data.insert(VOLUME, VolumeData { nodes, ..VolumeData::default() }.into());
    let (keep, mode, pre, quota_bytes, rate_bytes, restore_after_ms, since) = Default::default();
    let (target, schedule, time_zone) =
        (BackupTarget::Node(node(3)), "0 * * * *".parse().expect("is valid"), "UTC".to_owned());
    let policy = BackupPolicy {
        target,
        schedule,
        time_zone,
        keep,
        mode,
        pre,
        quota_bytes,
        rate_bytes,
        restore_after_ms,
        second_target: None,
        subject: Default::default(),
        inherited: None,
    };
    let reports =
        [(node(1), BackupReport { good_at: Some(minute(10)), ..BackupReport::default() })].into();
    view.backups.insert(
        VOLUME,
        BackupPlan {
            version: Version(1),
            since,
            policy,
            sealed: Vec::new().into(),
            reports,
            is_read_only: false,
        }
        .into(),
    );
    view
}
