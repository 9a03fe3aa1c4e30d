//! The vote, the leader and the members, for tasks that must not wake for each heartbeat.

use openraft::async_runtime::watch::{WatchReceiver as _, WatchSender as _};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::WatchReceiverOf;
use swarm_net::task::TaskGroup;

use crate::machine::Raft;
use crate::types::Types;

/// openraft's short report, without the time of the last contact with the leader.
pub(crate) type Roles = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// The channel closes when openraft stops, or `tasks` are cancelled.
pub(crate) fn follow(raft: &Raft, tasks: &TaskGroup) -> Roles {
    let read = |all: &Roles| RaftServerMetrics {
        last_leader_contact: None,
        ..all.borrow_watched().clone()
    };
    let (mut all, cancel) = (raft.server_metrics(), tasks.token());
    let (sender, roles) = Types::watch_channel(read(&all));
    tasks.spawn("raft roles", async move {
        while let Some(Ok(())) = cancel.run_until_cancelled(all.changed()).await {
            let now = read(&all);
            sender.send_if_modified(|known| std::mem::replace(known, now) != *known);
        }
    });
    roles
}
