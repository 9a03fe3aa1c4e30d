//! The leader's loop for default policies: it proposes the plans of [`swarm_data::defaults`], and keeps passwords.

use std::sync::Arc;
use std::time::Duration;

use ring::hmac;
use swarm_data::defaults::{self, Change};
use swarm_data::{passwords, reports, repositories};
use swarm_model::backup::{BackupEdit, BackupKeys, BackupPolicy};
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::id::ObjectId;
use swarm_model::view::View;
use tokio::time::sleep;

use super::keys;
use crate::core::Core;
use crate::membership::sealing;

/// The least time between two rounds.
const PAUSE: Duration = Duration::from_millis(200);
const RETRY: Duration = Duration::from_secs(5);

/// Runs until cancelled.
pub(crate) async fn run(core: &Core) {
    while core.consensus.cluster_views().wait_for(|it| !it.backups.is_empty()).await.is_ok() {
        let before = core.consensus.view();
        if let Err(error) = Box::pin(round(core, &before)).await {
            tracing::warn!(error, "cannot apply the default policy for backups yet");
            sleep(RETRY).await;
            continue;
        }
        sleep(PAUSE).await;
        let has_changed = |view: &Arc<View>| {
            !(view.backups.ptr_eq(&before.backups)
                && view.volume_data.ptr_eq(&before.volume_data)
                && view.objects.ptr_eq(&before.objects)
                && view.services.ptr_eq(&before.services)
                && view.transfers.ptr_eq(&before.transfers))
        };
        drop(core.consensus.views().wait_for(has_changed).await);
    }
    // Consensus has stopped, and the daemon exits.
    std::future::pending::<()>().await;
}

/// One failure does not keep the other data from getting their plans.
async fn round(core: &Core, view: &View) -> Result<(), String> {
    let edits = Vec::from_iter(passwords::edits(view));
    let mut ops =
        Vec::from_iter(edits.chunks(reports::EDITS_MAX).map(|it| Op::EditRecords(it.to_vec())));
    let mut result = Ok(());
    for (id, change) in defaults::changes(view) {
        let settings = match change {
            Change::Derive(policy, default) => {
                sealed_keys(core, view, id, &policy, default).await.map(|it| Some((*policy, it)))
            }
            Change::Remove => Ok(None),
        };
        let version = view.backups.get(&id).map(|it| it.version);
        let op = settings
            .map(|settings| Op::Backups(id, Box::new(BackupEdit::Set { version, settings })));
        result = result.and(op.map(|op| ops.push(op)));
    }
    for op in ops {
        let proposed = core.consensus.propose(&core.own_command(op)).await;
        result = result.and(proposed.map(drop).map_err(|it| it.to_string()));
    }
    result
}

/// A node learns the password of the data that it has, so each plan gets its own. A repository keeps its password.
async fn sealed_keys(
    core: &Core,
    view: &View,
    id: ObjectId,
    policy: &BackupPolicy,
    default: ObjectId,
) -> Result<Data, String> {
    let given = keys::of(core, default, &view.backups[&default]).await?;
    let password = match passwords::in_use(view, id, policy) {
        Some(sealed) => keys::parse(sealing::open(core, id, &sealed).await?.as_slice())?.password,
        None => {
            derived_password(&given.password, &repositories::parent_of(view, id, &policy.subject))
        }
    };
    let text = serde_json::to_vec(&BackupKeys { password, ..given }).unwrap_or_default();
    sealing::seal(core, id, text.into()).await.map_err(|it| it.to_string())
}

fn derived_password(default: &str, directory: &str) -> String {
    let tag =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, default.as_bytes()), directory.as_bytes());
    tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
