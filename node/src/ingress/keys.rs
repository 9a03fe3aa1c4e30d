//! Brings the certificates of routes to this node, with their keys: both ends of [`Method::RouteKeys`].
//!
//! Each node keeps a copy that is encrypted with its own key, so it serves HTTPS after a boot without managers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use swarm_control::rootless::is_rootless;
use swarm_model::id::NodeId;
use swarm_model::record::Record;
use swarm_model::route::HOSTS;
use swarm_model::view::View;
use swarm_net::ca::SealKey;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::process;
use super::stored::{self, HostKeys, StoredHost, fingerprint};
use crate::core::Core;
use crate::membership::key_distribution::other_managers;

const PURPOSE: &str = "keys of routes";
const DEADLINE: Duration = Duration::from_secs(3);
/// The pause after no manager has answered.
const RETRY: Duration = Duration::from_secs(2);

/// The keys of each routed host, with the fingerprint of the record that they are from.
pub(super) type Keys = BTreeMap<String, (u64, HostKeys)>;

fn file(core: &Core) -> (PathBuf, SealKey) {
    (
        process::dir(&core.data_dir).join("route-keys"),
        SealKey::of_node(core.identity.borrow().key(), PURPOSE),
    )
}

pub(super) async fn load(core: &Core) -> Keys {
    let (path, key) = file(core);
    let read = move || {
        serde_json::from_slice(&key.open(PURPOSE, &swarm_file::read_bytes(&path).ok()?).ok()?).ok()
    };
    core.work.run(read).await.unwrap_or_default()
}

async fn save(core: &Core, keys: &Keys) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let (path, key) = file(core);
    let sealed = key.seal(PURPOSE, &serde_json::to_vec(keys)?)?;
    Ok(core.work.run(move || swarm_file::write_bytes(&path, &sealed)).await?)
}

pub(super) async fn forget(core: &Core) {
    let (path, _) = file(core);
    core.work.run(move || swarm_file::remove_if_exists(&path)).await.ok();
}

/// The records of the hosts that have a route.
fn wanted(view: &View) -> BTreeMap<&str, &Record> {
    let hosts = view.routes().map(|(_, it)| it.certificate_host());
    hosts
        .filter_map(|host| Some((host, &**view.records.get(format!("{HOSTS}{host}").as_str())?)))
        .collect()
}

/// Keeps `told` up to date until the node stops. A host keeps its old keys until the new ones have come.
pub(super) async fn follow(core: &Core, told: &watch::Sender<Keys>) {
    let (mut tasks, mut records) = (core.consensus.task_views(), core.consensus.cluster_views());
    let mut is_saved = true;
    loop {
        let view = tasks.newest();
        let (wanted, mut is_complete) = (wanted(&view), true);
        is_saved &= !told.send_if_modified(|keys| {
            let before = keys.len();
            keys.retain(|host, _| wanted.contains_key(host.as_str()));
            keys.len() != before
        });
        for (host, record) in wanted {
            if told.borrow().get(host).is_some_and(|(known, _)| *known == fingerprint(record)) {
                continue;
            }
            match fetch(core, host, record).await {
                Ok(keys) => {
                    told.send_modify(|all| {
                        drop(all.insert(host.to_owned(), (fingerprint(record), keys)))
                    });
                    is_saved = false;
                }
                Err(error) => {
                    tracing::debug!(host, error, "cannot get the certificate of a route yet");
                    is_complete = false;
                }
            }
        }
        if !is_saved {
            let keys = told.borrow().clone();
            is_saved = save(core, &keys).await.is_ok();
        }
        drop(view);
        tokio::select! {
            changed = tasks.changed() => if changed.is_err() { return },
            Ok(()) = records.changed() => {}
            () = sleep(RETRY), if !is_complete || !is_saved => {}
        }
    }
}

async fn open(core: &Core, host: &str, record: &Record) -> Result<HostKeys, String> {
    stored::open::<StoredHost>(core, &format!("{HOSTS}{host}"), record).await.map(|it| it.keys)
}

async fn fetch(core: &Core, host: &str, record: &Record) -> Result<HostKeys, String> {
    if core.keys.keys().is_some() {
        return open(core, host, record).await;
    }
    let body = Bytes::from(format!("{} {host}", fingerprint(record)));
    let mut last = "no manager is known".to_owned();
    for manager in other_managers(core) {
        match core
            .transport
            .call(manager, Method::RouteKeys, body.clone(), core.stretch(DEADLINE))
            .await
        {
            Ok(text) => {
                return serde_json::from_slice(&text).or(Err("the answer is damaged".to_owned()));
            }
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

/// Answers [`Method::RouteKeys`]. A node without root runs no proxy, and gets no keys.
pub(crate) async fn serve(core: &Core, caller: NodeId, body: &[u8]) -> Result<Bytes, Refusal> {
    if core.consensus.view().nodes.get(&caller).is_none_or(|node| is_rootless(node)) {
        return Err(Refusal::new(RefusalCode::NotAllowed, "this node runs no HTTP proxy"));
    }
    let asked = str::from_utf8(body).ok().and_then(|text| text.split_once(' '));
    let (mark, host) =
        asked.ok_or_else(|| Refusal::new(RefusalCode::Malformed, "no host is named"))?;
    let find = |view: &View| {
        let record = view.records.get(format!("{HOSTS}{host}").as_str())?;
        (fingerprint(record).to_string() == mark).then(|| record.clone())
    };
    // The caller's replica may be ahead.
    let mut views = core.consensus.cluster_views();
    drop(timeout(DEADLINE / 2, views.wait_for(|view| find(view).is_some())).await);
    let absent =
        || Refusal::new(RefusalCode::NotFound, "the manager has another certificate for this host");
    let record = find(&core.consensus.view()).ok_or_else(absent)?;
    let keys = open(core, host, &record)
        .await
        .and_then(|it| serde_json::to_vec(&it).map_err(|it| it.to_string()));
    keys.map(Bytes::from).map_err(|why| Refusal::new(RefusalCode::Unavailable, why))
}
