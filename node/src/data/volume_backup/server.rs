//! The server side of [`Method::Backup`](swarm_net::rpc::Method::Backup).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarm_data::data_set::backup_group;
use swarm_data::holders::{holds, namespace};
use swarm_gate::remote::backups::{BackupAsk, BackupOrder, RestorePoints};
use swarm_model::id::NodeId;
use swarm_model::ordering::OrderBy as _;
use swarm_net::frame;
use swarm_net::transport::MessageStream;
use swarm_runtime::chunk::{Chunk, Ended};
use tokio::time::timeout;

use super::job::Occasion;
use super::{keys, points, run, schedule, snapshot};
use crate::core::Core;
use crate::data::inventory;
use crate::data::mirrors::await_mounts;
use crate::data::part::Custody;

const CATCH_UP: Duration = Duration::from_secs(5);
/// This many backups fit into an answer.
const POINTS_MAX: usize = 2000;

/// Adds the keys to a request for a list, if this node has them. A holder of the volume must ask for them itself,
/// because any worker can report that it is one.
pub(crate) async fn lend_keys(core: &Core, to: NodeId, ask: &mut BackupAsk) {
    let view = core.consensus.view();
    let is_eligible = namespace(&view, ask.id)
        .zip(view.nodes.get(&to))
        .is_some_and(|(home, node)| view.namespaces.fence(home).check(node).is_ok());
    let plan =
        view.backups.get(&ask.id).filter(|_| is_eligible && !holds(&view, ask.id, to)).cloned();
    if let (BackupOrder::Backups(lent), Some(plan)) = (&mut ask.order, plan) {
        *lent = keys::of(core, ask.id, &plan).await.ok();
    }
}

pub(crate) async fn serve(custody: Arc<Custody>, hello: Bytes, stream: MessageStream) {
    let Ok(ask) = frame::decode(&hello) else { return };
    let (mut sender, receiver) = stream.split();
    let work = async {
        let ended = match perform(&custody, ask).await {
            Ok(answer) => {
                Ended { code: 0, message: serde_json::to_string(&answer).unwrap_or_default() }
            }
            Err(message) => Ended { code: 1, message },
        };
        drop(sender.send(Chunk::Ended(ended).to_message()).await);
        sender.finish();
    };
    custody.answer(receiver, Box::pin(work)).await;
}

async fn perform(
    custody: &Arc<Custody>,
    BackupAsk { id, revision, order }: BackupAsk,
) -> Result<RestorePoints, String> {
    drop(
        timeout(
            custody.stretch(CATCH_UP),
            custody.consensus.views().wait_for(|it| it.revision >= revision),
        )
        .await,
    );
    let mut answer = RestorePoints::default();
    match order {
        BackupOrder::Snapshots => answer.points = points::snapshots(custody, id).await,
        BackupOrder::Backups(lent) => answer = points::backups(custody, id, lent).await?,
        BackupOrder::Snapshot(name, mut ids) => {
            ids.push(id);
            await_mounts(custody, &ids).await;
            snapshot::prepare(custody, &ids).await?;
            snapshot::take(custody, ids, name.clone()).await?;
            answer.points.extend(
                points::snapshots(custody, id).await.into_iter().find(|it| it.name == name),
            );
        }
        BackupOrder::RemoveSnapshot(name) => {
            answer.points.extend(
                points::snapshots(custody, id).await.into_iter().find(|it| it.name == name),
            );
            if !answer.points.is_empty() {
                snapshot::remove(custody, id, name).await?;
                inventory::list_snapshots(custody).await;
            }
        }
        BackupOrder::Run(options) => {
            let (ids, mut busy) = (
                backup_group(&custody.consensus.view(), id, custody.id),
                custody.backups.busy.subscribe(),
            );
            while !custody.backups.claim(&ids) {
                busy.changed().await.ok();
            }
            let result = run::start(custody, ids, Occasion::Asked(options))
                .await
                .ok()
                .and_then(|mut it| it.remove(&id));
            timeout(
                CATCH_UP,
                futures::future::join(schedule::publish(custody, id), inventory::publish(custody)),
            )
            .await
            .ok();
            answer = result.ok_or("the daemon is stopping")?.result()?;
        }
    }
    answer.points.order_by_key(|it| it.time);
    if let Some(more @ 1..) = answer.points.len().checked_sub(POINTS_MAX) {
        answer.points.drain(..more);
        answer
            .warnings
            .push(format!("{more} older backups are not listed: restic can restore them"));
    }
    Ok(answer)
}
