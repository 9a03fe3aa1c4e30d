//! Encryption of the secrets in the replicated state, with keys that only managers have.
//!
//! The leader encrypts and decrypts. After a manager was demoted or removed, the leader generates a new key,
//! because the former manager knows the current key. See docs/design/secrets.md.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarm_gate::backend::ProposeError;
use swarm_model::cluster::SealingKey;
use swarm_model::command::Op;
use swarm_model::config::Data;
use swarm_model::edit::Edit;
use swarm_model::encoding::Format;
use swarm_model::id::{ClusterId, NodeId, ObjectId, SealingKeyId};
use swarm_model::object::{Declaration as _, ObjectSpec};
use swarm_model::secret::SecretSpec;
use swarm_model::view::View;
use swarm_net::ca::SealKey;
use swarm_net::frame;
use swarm_net::rpc::{Method, Refusal, RefusalCode};
use swarm_net::transport::{CallError, Peer};
use swarm_state::readers::unreadable;
use tokio::time::Instant;

use crate::core::Core;
use crate::keys::ManagerKeys;
use crate::membership::key_distribution::{hand_out, other_managers};
use crate::propose;

/// Deadline of a call to another manager.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long to keep retrying until a leader can encrypt the secret.
const PATIENCE: Duration = Duration::from_secs(4);
/// Pause between attempts to encrypt a secret.
const ASK_AGAIN: Duration = Duration::from_millis(200);
/// Pause between attempts to replace the key.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of keys in a call.
const KEYS_MAX: usize = 16;

/// A secret for the leader to encrypt.
#[derive(Serialize, Deserialize)]
struct SealAsk {
    secret: ObjectId,
    data: Data,
}

/// Keys that the leader sends to the other managers.
#[derive(Serialize, Deserialize)]
struct SealingKeys {
    keys: Vec<[u8; 32]>,
}

/// The context that a secret is encrypted with. The context binds the value to its object, so that a value copied
/// to another object cannot be decrypted.
fn context(cluster: ClusterId, secret: ObjectId) -> String {
    format!("secret {secret} of cluster {cluster}")
}

fn sealing_key(view: &View) -> Option<SealingKey> {
    view.cluster.as_ref().and_then(|cluster| cluster.sealing_key)
}

/// Splits a stored value into the id of its key and the encrypted data.
fn split(sealed: &Data) -> Option<(SealingKeyId, &[u8])> {
    let (id, rest) = sealed.as_slice().split_first_chunk()?;
    Some((SealingKeyId::from_raw(u128::from_be_bytes(*id)), rest))
}

fn unavailable(reason: impl ToString) -> ProposeError {
    ProposeError::Unavailable { reason: reason.to_string() }
}

/// Asks the leader to encrypt the content of a secret.
///
/// # Errors
/// See [`ProposeError`]. Nothing was changed.
pub(crate) async fn seal(core: &Core, secret: ObjectId, data: Data) -> Result<Data, ProposeError> {
    let key = Op::SetSealingKey { id: SealingKeyId::from_raw(0), holders: Vec::new() };
    // A leader with an old program does not know `Method::Seal`. `key` is never proposed: it only serves to check
    // that all members run a program that supports secrets.
    if let Some(reason) = unreadable(&core.consensus.view(), core.id, Format::NEWEST, &key) {
        return Err(ProposeError::Unreadable { reason });
    }
    let began = Instant::now();
    loop {
        // A witness must never see the content. It hands over at once.
        let leader = core.leader().filter(|it| !core.consensus.view().nodes.is_witness(*it));
        let sealed = match leader {
            Some(leader) if leader == core.id => seal_here(core, secret, &data).await,
            Some(leader) => ask(core, leader, secret, data.clone()).await,
            None => Err(ProposeError::NoQuorum { waited: began.elapsed(), may_apply: false }),
        };
        // These errors are retried, because a change of the leader can cause them at any time.
        let again =
            matches!(sealed, Err(ProposeError::Unavailable { .. } | ProposeError::NoQuorum { .. }));
        if !again || began.elapsed() >= core.stretch(PATIENCE) {
            return sealed;
        }
        tokio::time::sleep(ASK_AGAIN).await;
    }
}

async fn ask(
    core: &Core,
    leader: NodeId,
    secret: ObjectId,
    data: Data,
) -> Result<Data, ProposeError> {
    let body = frame::encode(&SealAsk { secret, data });
    match core.transport.call(leader, Method::Seal, body, core.stretch(DEADLINE)).await {
        Ok(sealed) => frame::decode(&sealed).map_err(unavailable),
        Err(CallError::Refused(Refusal { code, message: reason, .. })) => Err(match code {
            RefusalCode::NotAllowed => ProposeError::Forbidden { reason },
            RefusalCode::Conflict => ProposeError::Unreadable { reason },
            _ => ProposeError::Unavailable { reason },
        }),
        Err(error) => Err(unavailable(error)),
    }
}

/// Answers [`Method::Seal`].
///
/// # Errors
/// When this node does not lead, or the users of the calling node may not store secrets.
pub(crate) async fn serve_seal(core: Arc<Core>, from: Peer, body: Bytes) -> Result<Bytes, Refusal> {
    let SealAsk { secret, data } = frame::decode(&body)
        .map_err(|error| Refusal::new(RefusalCode::Malformed, error.to_string()))?;
    propose::may_store(&core, from)?;
    let sealed = seal_here(&core, secret, &data).await.map_err(|error| {
        let code = match error {
            ProposeError::Unreadable { .. } => RefusalCode::Conflict,
            _ => RefusalCode::Unavailable,
        };
        Refusal::new(code, error.to_string())
    })?;
    Ok(frame::encode(&sealed))
}

async fn seal_here(core: &Core, secret: ObjectId, data: &Data) -> Result<Data, ProposeError> {
    if core.leadership.borrow().is_none() {
        return Err(unavailable(
            "the cluster has no leader right now that could encrypt the secret",
        ));
    }
    let view = core.consensus.view();
    let stored = view.objects.get(&secret).and_then(|object| SecretSpec::of(&object.spec));
    if let Some(stored) = stored
        && open(core, secret, &stored.data).await.is_ok_and(|known| known == *data)
    {
        // The content is unchanged, so the stored value must not change either, even if there is a new key.
        return Ok(stored.data.clone());
    }
    let key = match sealing_key(&view) {
        Some(SealingKey { id, outdated: false }) => find(core, id).await.map_err(unavailable)?,
        Some(SealingKey { outdated: true, .. }) | None => draw(core).await?,
    };
    let sealed = key.seal(&context(core.cluster_id, secret), data.as_slice());
    let sealed = sealed.map_err(unavailable)?;
    Ok([&key.id().raw().to_be_bytes()[..], &sealed].concat().into())
}

/// Decrypts a stored secret. Fetches the key from other managers if this node lacks it.
///
/// # Errors
/// When no reachable manager has the key, or the value is damaged.
pub(crate) async fn open(core: &Core, secret: ObjectId, sealed: &Data) -> Result<Data, String> {
    let (id, value) = split(sealed).ok_or("its stored value is incomplete")?;
    let key = find(core, id).await?;
    let opened = key.open(&context(core.cluster_id, secret), value);
    opened.map(|data| data.to_vec().into()).map_err(|error| error.to_string())
}

/// Decrypts a value in the state of a backup. `None` if `keys` do not open it.
pub(crate) fn open_with(
    keys: &ManagerKeys,
    secret: ObjectId,
    sealed: &Data,
) -> Option<swarm_file::Bytes> {
    let (id, value) = split(sealed)?;
    keys.sealing_key(id)?.open(&context(keys.root.cluster_id(), secret), value).ok()
}

/// Changes an encrypted value in the state of a backup. `None` if `keys` do not open it.
pub(crate) fn edit(
    keys: &ManagerKeys,
    secret: ObjectId,
    sealed: &Data,
    change: &dyn Fn(&[u8]) -> Option<Vec<u8>>,
) -> Option<Data> {
    let ((id, value), context) = (split(sealed)?, context(keys.root.cluster_id(), secret));
    let key = keys.sealing_key(id)?;
    let sealed = key.seal(&context, &change(&key.open(&context, value).ok()?)?).ok()?;
    Some([&id.raw().to_be_bytes()[..], &sealed].concat().into())
}

fn held(core: &Core, id: SealingKeyId) -> Option<SealKey> {
    core.keys.keys()?.sealing_key(id).cloned()
}

/// Finds a key on this node or on another manager. Even the leader may lack a key, because it may have been
/// offline when the key was generated.
async fn find(core: &Core, id: SealingKeyId) -> Result<SealKey, String> {
    if let Some(key) = held(core, id) {
        return Ok(key);
    }
    for manager in other_managers(core) {
        let answer =
            core.transport.call(manager, Method::ManagerKeys, Bytes::new(), core.stretch(DEADLINE));
        let Ok(answer) = answer.await else { continue };
        let keys = ManagerKeys::decode(&answer)?;
        keep(core, keys.sealing).await?;
        if let Some(key) = held(core, id) {
            return Ok(key);
        }
    }
    Err("no reachable manager has the key with which it was encrypted".to_owned())
}

async fn keep(core: &Core, keys: Vec<SealKey>) -> Result<bool, String> {
    let ring = core.keys.clone();
    let kept = core.work.run(move || ring.add_sealing(&keys)).await;
    kept.map_err(|error| error.to_string())
}

/// Adds the ids of the encryption keys to an operation that stores secrets. The state machine then refuses the
/// operation if the key was replaced meanwhile. Only the leader calls this.
pub(crate) fn name_key(core: &Core, mut op: Op) -> Op {
    let name = |spec: &ObjectSpec, key: &mut Option<SealingKeyId>, named: bool| {
        let sealed = SecretSpec::of(spec).and_then(|secret| split(&secret.data));
        *key = sealed.map(|(id, _)| id).filter(|_id| named);
        key.is_some()
    };
    let set = |op: &mut Op, named: bool| match op {
        Op::CreateObject { spec, key, .. } | Op::UpdateObject { spec, key, .. } => {
            name(spec, key, named)
        }
        Op::EditAll { edits } => edits.iter_mut().fold(false, |any, edit| match edit {
            Edit::CreateObject { spec, key, .. } | Edit::UpdateObject { spec, key, .. } => {
                name(spec, key, named) || any
            }
            Edit::RemoveObject { .. }
            | Edit::PutResource { .. }
            | Edit::RemoveResource { .. }
            | Edit::Namespace(_)
            | Edit::Amend(_)
            | Edit::Require { .. }
            | Edit::CreateService { .. }
            | Edit::UpdateService { .. }
            | Edit::Access(_)
            | Edit::RemoveService { .. } => any,
        }),
        _ => false,
    };
    // Omit the ids if any member has an older program, because that member could neither read nor check them.
    if set(&mut op, true)
        && unreadable(&core.consensus.view(), core.id, Format::NEWEST, &op).is_some()
    {
        set(&mut op, false);
    }
    op
}

/// Generates a new key. A majority of the voters stores the key before the cluster uses it.
async fn draw(core: &Core) -> Result<SealKey, ProposeError> {
    let others = other_managers(core);
    // List all managers as holders, because even a manager that does not respond may receive the key.
    let holders: Vec<_> = others.iter().copied().chain([core.id]).collect();
    let key = core.keys.draw_sealing(&holders).map_err(unavailable)?;
    if !keep(core, vec![key.clone()]).await.map_err(unavailable)? {
        return Err(unavailable("this node does not have the managers' keys yet"));
    }
    let body = frame::encode(&SealingKeys { keys: vec![*key.expose()] });
    hand_out(core, (Method::HoldSealingKey, body), &others).await?;
    let operation = Op::SetSealingKey { id: key.id(), holders };
    let applied = core.consensus.propose(&core.own_command(operation)).await;
    applied.map_err(unavailable)?.outcome?;
    core.keys.sealing_in_use(key.id());
    tracing::info!(key = %key.id(), "secrets are encrypted with a new key from now on");
    Ok(key)
}

/// Answers [`Method::HoldSealingKey`], which only managers may call.
///
/// # Errors
/// When this node is not a manager, or cannot store the key.
pub(crate) async fn serve_hold(core: Arc<Core>, body: Bytes) -> Result<Bytes, Refusal> {
    let malformed = |why: String| Refusal::new(RefusalCode::Malformed, why);
    let SealingKeys { keys } =
        frame::decode(&body).map_err(|error| malformed(error.to_string()))?;
    if keys.len() > KEYS_MAX {
        return Err(malformed(format!("more than {KEYS_MAX} keys at once")));
    }
    let keys = keys.into_iter().map(SealKey::from_bytes).collect();
    let unavailable = |why: String| Refusal::new(RefusalCode::Unavailable, why);
    match keep(&core, keys).await.map_err(unavailable)? {
        true => Ok(Bytes::new()),
        false => Err(unavailable("this node has no manager keys".to_owned())),
    }
}

/// Runs on the leader: replaces the key after a manager was demoted or removed.
pub(crate) async fn run(core: &Core) {
    let mut views = core.consensus.cluster_views();
    // With a witness, a new key needs both managers. The first one is therefore made before either of them fails.
    let has_witness = |view: &View| view.nodes.values().any(|node| node.is_witness());
    let is_outdated =
        |view: &Arc<View>| sealing_key(view).map_or_else(|| has_witness(view), |key| key.outdated);
    while views.wait_for(is_outdated).await.is_ok() {
        if let Err(error) = draw(core).await {
            tracing::info!(%error, "the key for secrets is not replaced yet");
        }
        // Pause even after a success, because another demotion may already have made the new key outdated.
        tokio::time::sleep(RETRY).await;
    }
    // The daemon is shutting down.
    std::future::pending().await
}

/// Whether this manager lacks the current key.
pub(crate) fn lacks_key(core: &Core) -> bool {
    let key = sealing_key(&core.consensus.view());
    key.is_some_and(|key| held(core, key.id).is_none())
}

/// Fetches the current key from another manager.
///
/// # Errors
/// When no reachable manager has the key.
pub(crate) async fn fetch(core: &Core) -> Result<(), String> {
    match sealing_key(&core.consensus.view()) {
        Some(key) => find(core, key.id).await.map(drop),
        None => Ok(()),
    }
}
