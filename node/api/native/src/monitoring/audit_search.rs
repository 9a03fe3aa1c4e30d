//! `/v1/audit`: collects entries from the audit logs of all nodes.

use std::time::Duration;

use axum::extract;
use axum::response::Response;
use futures::{FutureExt as _, StreamExt as _};
use http::StatusCode;
use swarm_access::Action;
use swarm_access::resources::{AUDIT, LIST, TENANT_AUDIT};
use swarm_gate::Pass;
use swarm_gate::audit::{AuditQuery, ENTRIES_MAX};
use swarm_model::namespace::Namespace;
use swarm_model::node::Role;
use swarm_model::ordering::OrderBy as _;
use swarm_model::tenant::Tenant;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::budget;
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::Params;
use crate::state::Api;
use crate::types::AuditAnswer;

/// Number of nodes that are asked at once.
const CALLS: usize = 32;
/// Time limit for all nodes together.
const DEADLINE: Duration = Duration::from_secs(30);

/// The tenant to whose entries the caller is limited; `None` for a caller who may read all.
fn limit(pass: &Pass, asked: Option<&str>) -> Result<Option<(Namespace, Tenant)>, ApiError> {
    let (rights, whole) = (pass.rights(), Action::new(LIST, AUDIT, None));
    let name = asked.map_or_else(|| pass.selection().namespace(), |it| it.parse().ok());
    // Another tenant gets the same refusal as a name that is not in use.
    let name = name.filter(|it| !rights.allows(&whole) && rights.rules(Some(it)).next().is_some());
    let Some((tenant, name)) = rights.tenant(name.as_ref()).zip(name) else {
        return Ok(rights.check(&whole).map(|()| None)?);
    };
    rights.check(&Action::new(LIST, TENANT_AUDIT, Some(&name)))?;
    Ok(Some((name, tenant)))
}

/// Search the audit logs. This needs no quorum. The owners of a tenant get only its entries.
#[cfg_attr(test, utoipa::path(get, path = "/v1/audit", tag = "cluster",
    params(("since" = Option<String>, Query), ("until" = Option<String>, Query),
        ("denied" = Option<bool>, Query), ("caller" = Option<String>, Query),
        ("namespace" = Option<String>, Query),
        ("last-uses" = Option<bool>, Query)),
    responses((status = 200, description = "the entries", body = AuditAnswer))))]
pub(crate) async fn audit(
    extract::State(api): extract::State<Api>,
    params: Params,
) -> Result<Response, ApiError> {
    params.allow(&["since", "until", "denied", "caller", "namespace", "last-uses"])?;
    let (own, tenant) = limit(&api.backend, params.text("namespace"))?.unzip();
    let query = AuditQuery {
        since: params.time("since")?,
        until: params.time("until")?,
        denied: params.switch("denied")?.unwrap_or(false),
        last_uses: params.switch("last-uses")?.unwrap_or(false),
        caller: params.text("caller").map(str::to_owned),
        namespace: own
            .as_ref()
            .map(Namespace::as_str)
            .or(params.text("namespace"))
            .map(str::to_owned),
    };
    let turn = budget::search_turn().await?;
    let (pass, (sender, found)) = (api.backend.clone(), oneshot::channel());
    // The nodes go on searching if the client leaves, so the turn lasts until they have answered.
    let work = api.tasks.token().run_until_cancelled_owned(async move {
        sender.send(Box::pin(search(&pass, &query, tenant)).await).ok();
        drop(turn);
    });
    api.tasks.spawn("audit search", work.map(drop));
    let found = found.await.map_err(|_stopped| ApiError::unavailable("the node is stopping"))?;
    Ok(answer::json(StatusCode::OK, &found))
}

async fn search(backend: &Pass, query: &AuditQuery, tenant: Option<Tenant>) -> AuditAnswer {
    let mut found = AuditAnswer::default();
    let (view, heard, own) = (backend.view(), &backend.heard(), backend.node_id());
    let mut nodes: Vec<_> =
        view.nodes.values().map(|it| (it.id, it.description.hostname.clone())).collect();
    if backend.facts().role != Role::Manager {
        nodes.retain(|(id, _)| *id == own);
        found
            .warnings
            .push("a worker shows only its own entries: ask a manager for all".to_owned());
    }
    let end = Instant::now() + DEADLINE;
    let ask = |(id, name)| async move {
        let mut answer = None;
        if id == own || heard.contains(&id) {
            answer = timeout_at(end, backend.audit(id, query.clone())).await.ok();
        }
        (name, answer.unwrap_or_else(|| Err("it does not answer".to_owned())))
    };
    let mut answers = futures::stream::iter(nodes).map(ask).buffer_unordered(CALLS);
    while let Some((name, answer)) = answers.next().await {
        match answer {
            Ok(mut entries) => {
                entries.retain(|it| tenant.is_none() || it.tenant == tenant);
                // A node speaks only for itself.
                entries.iter_mut().for_each(|it| it.node.clone_from(&name));
                found.entries.append(&mut entries);
                found.entries.order_by_key(|it| it.time);
                found.entries.drain(..found.entries.len().saturating_sub(ENTRIES_MAX));
            }
            Err(why) => {
                found.warnings.push(format!("the entries of node {name} are missing: {why}"))
            }
        }
    }
    found
}
