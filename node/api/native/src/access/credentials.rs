//! `/v1/credentials` and `/v1/invitations`: tokens, keys and invitations. The cluster stores only digests.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_access::resources::{CREATE, LIST};
use swarm_access::{Action, Rights};
use swarm_model::access::{
    Access, AccessEdit, Account, AccountName, Credential, CredentialKind, Grantee,
};
use swarm_model::id::{AccountId, CredentialId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::units::Timestamp;

use super::change::{by_prefix, commit, current, parse, respond};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::state::Api;
use crate::types::{CredentialEntry, CredentialRequest, RedeemRequest};

#[cfg(test)]
use crate::types::Written;

const DAY_MS: u64 = 24 * 3600 * 1000;
const TTL_MAX_MS: u64 = 36_500 * DAY_MS;
/// The holder of an expired credential that is still stored learns why it is refused.
const EXPIRED_KEPT: usize = 64;
const DESCRIPTION_MAX: usize = 256;
/// Size limit of the body that a client without a login may send.
pub(super) const REDEEM_MAX: usize = 4096;

pub(super) fn entry(access: &Access, credential: &Credential) -> CredentialEntry {
    let Credential { id, account, kind, created_at, expires_at, namespace, description, .. } =
        credential.clone();
    let subject = access.subject(Grantee::Account(account));
    CredentialEntry {
        id,
        subject,
        kind,
        created_at,
        expires_at,
        namespace,
        description,
        used_at: None,
    }
}

fn visible<'a>(access: &'a Access, rights: &Rights) -> impl Iterator<Item = &'a Credential> {
    let holders = access.accounts().values().filter(|it| {
        rights.credential().is_some_and(|own| own.account == it.id)
            || rights.allows(&Action::on_credentials(LIST, it.name.namespace.as_ref()))
    });
    holders.flat_map(|it| access.credentials_of(it.id))
}

pub(super) fn validate(digest: &str, description: &str) -> Result<(), ApiError> {
    if digest.len() != 64 || !digest.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f')) {
        return Err(ApiError::invalid("Digest must be a SHA-256 in 64 characters of 0-9 and a-f"));
    }
    if description.len() > DESCRIPTION_MAX || description.contains(char::is_control) {
        return Err(ApiError::invalid(format!(
            "Description must be one line of at most {DESCRIPTION_MAX} bytes"
        )));
    }
    Ok(())
}

/// The kubeconfigs that nodes have issued. Each has the id of its node.
async fn of_nodes(api: &Api) -> Vec<CredentialEntry> {
    let all = api.backend.node_kubeconfigs().await.into_iter();
    all.map(|(node, it)| CredentialEntry {
        id: CredentialId::from_raw(node.id.raw()),
        subject: format!("node:{}", node.description.hostname),
        kind: CredentialKind::Key,
        created_at: it.issued_at.unwrap_or(node.meta.created_at),
        expires_at: it.expires_at,
        used_at: None,
        namespace: None,
        description: format!("kubeconfig with all rights at {}", it.listen),
    })
    .collect()
}

/// Lists credentials. For administrators, `nodes` adds the kubeconfigs of reachable nodes, as `node:NAME`.
#[cfg_attr(test, utoipa::path(get, path = "/v1/credentials", tag = "access",
    params(("stale" = Option<bool>, Query), ("nodes" = Option<bool>, Query)),
    responses((status = 200, description = "those that the caller may see", body = [CredentialEntry]))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale", "nodes"])?;
    let access = api.backend.access();
    let mut entries: Vec<_> =
        visible(&access, api.backend.rights()).map(|it| entry(&access, it)).collect();
    if params.switch("nodes")? == Some(true) {
        entries.extend(of_nodes(&api).await);
    }
    entries.order_by(|a, b| (&a.subject, a.created_at).cmp(&(&b.subject, b.created_at)));
    Ok(read.answer(&entries))
}

/// The account that `subject` names, and the edit that creates it if it is missing.
fn holder(
    api: &Api,
    access: &Access,
    subject: Option<&str>,
) -> Result<(AccountId, Option<AccessEdit>), ApiError> {
    let own = api.backend.rights().credential().map(|it| it.account);
    let Some(subject) = subject else {
        let none = || {
            ApiError::invalid("the users of a socket have no account: name one, like user:alice")
        };
        return Ok((own.ok_or_else(none)?, None));
    };
    let name: AccountName = parse(subject)?;
    let known = access.account_named(&name).map(|it| it.id);
    if known.is_none() || known != own {
        api.backend.rights().check(&Action::on_credentials(CREATE, name.namespace.as_ref()))?;
    }
    let id = known.unwrap_or_else(|| AccountId::from_raw(api.backend.draw_id()));
    let new = Account { id, name, created_at: api.backend.now() };
    Ok((id, known.is_none().then_some(AccessEdit::AddAccount(new))))
}

/// Removes a credential that expired over a day ago, so that short-lived ones do not fill the account.
fn long_expired(access: &Access, account: AccountId, now: Timestamp) -> Option<AccessEdit> {
    let is_old = |it: &&Credential| {
        it.expires_at.is_some_and(|end| end.as_millis() + DAY_MS < now.as_millis())
    };
    let old: Vec<_> = access.credentials_of(account).filter(is_old).collect();
    // Concurrent requests should not choose the same one.
    let turn = usize::try_from(now.as_millis() % 1000).ok()?.checked_rem(old.len())?;
    (old.len() > EXPIRED_KEPT).then(|| AccessEdit::RemoveCredential(old[turn].id))
}

/// Registers a token, a key or an invitation. One for oneself ends with the credential in use.
#[cfg_attr(test, utoipa::path(post, path = "/v1/credentials", tag = "access", request_body = CredentialRequest,
    responses((status = 201, description = "stored", body = CredentialEntry))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<CredentialRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    Ok(answer::json(StatusCode::CREATED, &register(&api, &write, request).await?))
}

pub(super) async fn register(
    api: &Api,
    write: &Write,
    request: CredentialRequest,
) -> Result<CredentialEntry, ApiError> {
    let CredentialRequest { subject, kind, digest, ttl_ms, namespace, description } = request;
    validate(&digest, &description)?;
    if ttl_ms.is_some_and(|it| !(1..=TTL_MAX_MS).contains(&it)) {
        return Err(ApiError::invalid("TtlMs must be between 1 millisecond and 100 years"));
    }
    let (access, now) = (current(api).await, api.backend.now());
    namespace.iter().try_for_each(|it| super::namespaces::check_exists(api, it))?;
    let (account, creation) = holder(api, &access, subject.as_deref())?;
    let is_invitation = kind == CredentialKind::Invitation;
    // A signed token is not stored, so nothing can depend on it.
    let is_parent =
        |it: &&Credential| it.account == account && access.credentials().contains_key(&it.id);
    let parent = api.backend.rights().credential().filter(is_parent);
    let end = ttl_ms
        .or(is_invitation.then_some(DAY_MS))
        .map(|it| Timestamp::from_millis(now.as_millis() + it));
    let new = Credential {
        id: CredentialId::from_raw(api.backend.draw_id()),
        account,
        kind,
        digest,
        created_at: now,
        expires_at: end.into_iter().chain(parent.and_then(|it| it.expires_at)).min(),
        namespace: namespace.or_else(|| parent?.namespace.clone()),
        description,
        parent: parent.map(|it| it.id),
        login: None,
    };
    let may_tidy = parent.is_some_and(|it| it.parent.is_none() && it.expires_at.is_none())
        || api.backend.rights().is_admin();
    let tidied = long_expired(&access, account, now).filter(|_| may_tidy);
    let edits = creation
        .into_iter()
        .chain(tidied)
        .chain([AccessEdit::AddCredential(new.clone())])
        .collect();
    commit(api, write, new.id, edits).await?;
    // A retry has drawn another id than the request that took effect.
    let access = api.backend.access();
    let stored = access.credential_with(&new.digest).filter(|it| it.account == account);
    Ok(entry(&access, stored.unwrap_or(&new)))
}

/// Revokes a credential, and those that were registered with it.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/credentials/{ref}", tag = "access",
    params(("ref" = String, Path, description = "id, or unique prefix of the id")),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let access = current(&api).await;
    let found =
        by_prefix("credential", &reference, visible(&access, api.backend.rights()).map(|it| it.id));
    if found.is_err()
        && let Some(own) =
            of_nodes(&api).await.iter().find(|it| it.id.to_string().starts_with(&reference))
    {
        return Err(ApiError::conflict(format!(
            "this is the kubeconfig of {}: run `swarm kubeconfig --off` on that node",
            own.subject
        )));
    }
    let id = found?;
    respond(&api, &write, id, AccessEdit::RemoveCredential(id)).await
}

/// Exchanges an invitation for a token or a key. Needs no login.
#[cfg_attr(test, utoipa::path(post, path = "/v1/invitations/redeem", tag = "access", request_body = RedeemRequest,
    responses((status = 201, description = "the new credential", body = CredentialEntry))))]
pub(crate) async fn redeem(
    State(api): State<Api>,
    params: Params,
    Json(request): Json<RedeemRequest, REDEEM_MAX>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let RedeemRequest { secret, kind, digest, description } = request;
    validate(&digest, &description)?;
    if kind == CredentialKind::Invitation {
        return Err(ApiError::invalid("Kind must be token or key"));
    }
    let redeemed = api.backend.gate().redeem(&secret, kind, digest, description).await;
    let (new, revision) = redeemed.map_err(|error| api.refused(error))?.ok_or_else(|| {
        ApiError::unauthorized(
            "the invitation is unknown, used or expired: ask an administrator for a new one",
        )
    })?;
    api.view_at(revision).await;
    Ok(answer::json(StatusCode::CREATED, &entry(&api.backend.access(), &new)))
}
