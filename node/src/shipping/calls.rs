//! Both ends of [`Method::LogSinkTarget`] and [`Method::LogSinkStatus`].
//!
//! Only managers can decrypt the target of a sink. Each node keeps a copy that is encrypted with its own key, so
//! a worker goes on after a restart without managers.

use std::time::Duration;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use swarm_model::config::Data;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::log_sink::{LogKind, LogSink};
use swarm_model::node::Role;
use swarm_model::view::View;
use swarm_net::ca::SealKey;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_shipping::{SinkStatuses, Target};
use tokio::time::timeout;

use crate::core::Core;
use crate::membership::key_distribution::other_managers;
use crate::membership::sealing;
use crate::shipping::part::Shipping;

const DEADLINE: Duration = Duration::from_secs(3);

/// Only managers have events, so workers get no credentials of a sink that takes nothing else.
pub(super) fn is_sender(role: Role, sink: &LogSink) -> bool {
    role == Role::Manager || !sink.settings.selector.sources.iter().eq([&LogKind::Events])
}

/// Names one version of one sink's target.
fn fingerprint(sealed: &Data) -> String {
    digest(&SHA256, sealed.as_slice()).as_ref().iter().map(|it| format!("{it:02x}")).collect()
}

pub(super) async fn target(
    shipping: &Shipping,
    id: ObjectId,
    sealed: &Data,
) -> Result<Target, String> {
    let parse =
        |text: &[u8]| serde_json::from_slice(text).map_err(|_secret| "they are damaged".to_owned());
    let key = SealKey::of_node(shipping.identity.borrow().key(), "log sinks");
    let (path, name) = (shipping.shipper.file_of(id, "target"), fingerprint(sealed));
    let stored = path.clone();
    let stored = shipping.work.run(move || swarm_file::read_bytes(&stored)).await;
    if let Some(text) = stored.ok().and_then(|it| key.open(&name, &it).ok()) {
        return parse(&text);
    }
    let text = match shipping.keys.keys() {
        Some(_manager) => sealing::open(shipping, id, sealed).await?,
        None => ask_target(shipping, &name).await?,
    };
    if let Ok(copy) = key.seal(&name, text.as_slice()) {
        // Without the copy, the next start asks again.
        shipping.work.run(move || swarm_file::write_bytes(&path, &copy)).await.ok();
    }
    parse(text.as_slice())
}

async fn ask_target(core: &Core, name: &str) -> Result<Data, String> {
    let mut last = "no manager is known".to_owned();
    for manager in other_managers(core) {
        let body = Bytes::from(name.to_owned());
        match core
            .transport
            .call(manager, Method::LogSinkTarget, body, core.stretch(DEADLINE))
            .await
        {
            Ok(text) => return Ok(text.to_vec().into()),
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

/// Answers [`Method::LogSinkTarget`]. It decrypts only what this node's replica has as the target of a sink.
pub(crate) async fn serve_target(core: &Core, caller: Role, name: &[u8]) -> Result<Bytes, Refusal> {
    let find = |view: &View| {
        let all = view.log_sinks.iter().filter(|it| is_sender(caller, it.1));
        let mut all = all.map(|(id, it)| (*id, it.settings.sealed.clone()));
        all.find(|it| fingerprint(&it.1).as_bytes() == name)
    };
    // The caller's replica may be ahead.
    let mut views = core.consensus.cluster_views();
    drop(timeout(DEADLINE / 2, views.wait_for(|it| find(it).is_some())).await);
    let absent = || Refusal::new(RefusalCode::NotFound, "the manager does not know this log sink");
    let (id, sealed) = find(&core.consensus.view()).ok_or_else(absent)?;
    let text = sealing::open(core, id, &sealed).await;
    Ok(text.map_err(|why| Refusal::new(RefusalCode::Unavailable, why))?.as_slice().to_vec().into())
}

/// The state of each sink on `node`; `None` if the node does not answer.
pub(crate) async fn status(shipping: &Shipping, node: NodeId) -> Option<SinkStatuses> {
    let answer = match node == shipping.id {
        true => serve_status(shipping),
        false => shipping
            .transport
            .call(node, Method::LogSinkStatus, Bytes::new(), DEADLINE)
            .await
            .ok()?,
    };
    serde_json::from_slice(&answer).ok()
}

/// Answers [`Method::LogSinkStatus`].
pub(crate) fn serve_status(shipping: &Shipping) -> Bytes {
    let all: SinkStatuses = shipping.shipper.status().into_iter().map(|it| (it.sink, it)).collect();
    serde_json::to_vec(&all).unwrap_or_default().into()
}
