//! `/v1/accounts`: users and service accounts.

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_access::Action;
use swarm_access::resources::{DELETE, LIST};
use swarm_model::access::{AccessEdit, Account, AccountName};
use swarm_model::id::AccountId;
use swarm_model::ordering::OrderBy as _;

use super::change::{commit, current, missing, parse, respond};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::state::Api;
use crate::types::{AccountEntry, AccountRequest};

#[cfg(test)]
use crate::types::Written;

/// Lists accounts.
#[cfg_attr(test, utoipa::path(get, path = "/v1/accounts", tag = "access",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "those that the caller may see", body = [AccountEntry]))))]
pub(crate) async fn list(
    State(api): State<Api>,
    params: Params,
    read: Read,
) -> Result<Response, ApiError> {
    params.allow(&["stale"])?;
    let (access, rights) = (api.backend.access(), api.backend.rights());
    let shown = access.accounts().values().filter(|it| {
        rights.credential().is_some_and(|own| own.account == it.id)
            || rights.allows(&Action::on_accounts(LIST, it.name.namespace.as_ref()))
    });
    let entry = |it: &Account| AccountEntry {
        id: it.id,
        subject: it.name.to_string(),
        created_at: it.created_at,
    };
    let mut entries: Vec<_> = shown.map(entry).collect();
    entries.order_by(|a, b| a.subject.cmp(&b.subject));
    Ok(read.answer(&entries))
}

/// Creates an account without credentials and grants.
#[cfg_attr(test, utoipa::path(post, path = "/v1/accounts", tag = "access", request_body = AccountRequest,
    responses((status = 201, description = "stored", body = Written))))]
pub(crate) async fn create(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<AccountRequest>,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let (id, name) =
        (AccountId::from_raw(api.backend.draw_id()), parse::<AccountName>(&request.subject)?);
    let account = Account { id, name: name.clone(), created_at: api.backend.now() };
    let mut written = commit(&api, &write, id, vec![AccessEdit::AddAccount(account)]).await?;
    // A retry has drawn another id than the request that took effect.
    written.id = api.backend.access().account_named(&name).map_or(id, |it| it.id).to_string();
    Ok(answer::json(StatusCode::CREATED, &written))
}

/// Removes an account with its credentials and grants.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/accounts/{ref}", tag = "access",
    params(("ref" = String, Path, description = "user:NAME or account:NAMESPACE/NAME")),
    responses((status = 200, description = "removed", body = Written))))]
pub(crate) async fn remove(
    State(api): State<Api>,
    Path(reference): Path<String>,
    params: Params,
    write: Write,
) -> Result<Response, ApiError> {
    params.allow(&[])?;
    let name: AccountName = parse(&reference)?;
    api.backend.rights().check(&Action::on_accounts(DELETE, name.namespace.as_ref()))?;
    let id = current(&api).await.account_named(&name).ok_or_else(|| missing(&name))?.id;
    respond(&api, &write, id, AccessEdit::RemoveAccount(id)).await
}
