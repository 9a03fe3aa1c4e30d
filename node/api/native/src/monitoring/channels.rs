//! `/v1/alerts/channels`: the channels of the tenant that a request selects, or else those of the cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::extract::{Path, State};
use swarm_access::Action;
use swarm_access::resources::{ALERT_CHANNELS, CREATE, DELETE, LIST, TENANT_CHANNELS, UPDATE};
use swarm_alerts::one_line;
use swarm_gate::alerts::destination::{Destination, FENCED};
use swarm_model::alert::{AlertChannel, AlertEdit, ChannelOwner};
use swarm_model::id::ObjectId;
use swarm_model::namespace::Namespace;

use super::alerts::{Answer, commit, read};
use crate::errors::ApiError;
use crate::serving::answer;
use crate::serving::request::{Json, Params, Write};
use crate::state::Api;
#[cfg(test)]
use crate::types::Written;
use crate::types::{ChannelEntry, ChannelRequest};

/// The URL, the addresses and the CAs of a tenant's channel. Its quota does not count them.
const TENANT_BYTES_MAX: usize = 16 << 10;

/// Checks the right to `verb`. Returns the tenant whose channels the request is about; `None` for the cluster.
fn admit(api: &Api, verb: &'static str) -> Result<Option<Namespace>, ApiError> {
    let (rights, selected) = (api.backend.rights(), api.backend.selection().namespace());
    let tenant = selected.filter(|it| rights.tenant(Some(it)).is_some());
    let resource = if tenant.is_some() { TENANT_CHANNELS } else { ALERT_CHANNELS };
    rights.check(&Action::new(verb, resource, tenant.as_ref()))?;
    Ok(tenant)
}

/// Lists the channels of the selected tenant, or else of the cluster.
#[cfg_attr(test, utoipa::path(get, path = "/v1/alerts/channels", tag = "alerts",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the current state", body = Vec<ChannelEntry>))))]
pub(crate) async fn channels(State(api): State<Api>, params: Params) -> Answer {
    let tenant = admit(&api, LIST)?;
    let read = read(&api, params.allow(&["stale"])?).await?;
    let table = api.backend.alert_table();
    let entry = |channel: &AlertChannel| {
        let AlertChannel { name, kind, host, delivered_at, error, .. } = channel.clone();
        let waiting = table.waiting(channel).count();
        ChannelEntry { name, kind, host, waiting, delivered_at, error }
    };
    let own = table.channels.iter().filter(|it| it.tenant() == tenant.as_ref());
    Ok(read.answer(&own.map(entry).collect::<Vec<_>>()))
}

/// Adds a channel. That of a tenant gets only the tenant's alerts.
#[cfg_attr(test, utoipa::path(post, path = "/v1/alerts/channels", tag = "alerts", request_body = ChannelRequest,
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn add_channel(
    State(api): State<Api>,
    params: Params,
    write: Write,
    request: Result<Json<ChannelRequest>, ApiError>,
) -> Answer {
    let tenant = admit(&api, CREATE)?;
    params.allow(&[])?;
    store(&api, &write, tenant, request?.0).await
}

/// A tenant as the owner of a new channel. An open alert whose problem is over may be a former tenant's.
fn owner(api: &Api, namespace: Namespace) -> ChannelOwner {
    let present = BTreeSet::from_iter(api.backend.problems().iter().map(|it| it.problem.key()));
    let table = api.backend.alert_table();
    let own = || table.open.iter().filter(|it| it.1.problem.namespace.as_ref() == Some(&namespace));
    // A service that has a problem now is this tenant's, and so is each alert that began after the service's.
    let certain =
        own().filter(|(key, it)| present.contains(key) && it.problem.target.service().is_some());
    let first = certain.map(|(_, it)| it.since).min();
    let over =
        own().filter(|(key, it)| !present.contains(key) && first.is_none_or(|at| it.since < at));
    let since = over.map(|(_, alert)| alert.since.after(Duration::from_millis(1))).max();
    ChannelOwner { namespace, since: since.unwrap_or_default() }
}

pub(crate) async fn store(
    api: &Api,
    write: &Write,
    tenant: Option<Namespace>,
    request: ChannelRequest,
) -> Answer {
    let ChannelRequest { name, kind, url, from, to, authorities } = request;
    let destination = Destination { url, from, to, authorities };
    let plain = serde_json::to_vec(&destination).expect("a destination consists of texts");
    if tenant.is_some() && plain.len() > TENANT_BYTES_MAX {
        let most = TENANT_BYTES_MAX >> 10;
        return Err(ApiError::too_large(format!("a tenant's channel has at most {most} KiB")));
    }
    let host = one_line(&destination.validate(kind).map_err(ApiError::invalid)?);
    // Each delivery checks the addresses of a name.
    let is_fenced = tenant.as_ref().is_some_and(|it| api.backend.view().is_sandboxed(it));
    if is_fenced && host.trim_matches(['[', ']']).parse().is_ok_and(swarm_web::fence::is_private) {
        return Err(ApiError::forbidden(FENCED));
    }
    let id = ObjectId::from_raw(api.backend.draw_id());
    let sealed = api.backend.seal(id, plain.into()).await.map_err(|error| api.refused(error))?;
    let channel = AlertChannel {
        id,
        name: name.clone(),
        kind,
        host,
        sealed,
        done: 0,
        delivered_at: None,
        error: String::new(),
        owner: tenant.map(|it| owner(api, it)),
    };
    commit(api, write, name.as_str(), AlertEdit::AddChannel(channel)).await
}

async fn find(api: &Api, tenant: Option<&Namespace>, name: &str) -> Result<AlertChannel, ApiError> {
    api.barrier().await.ok();
    api.backend.alert_table().channel(tenant, name).cloned().ok_or_else(|| {
        ApiError::no_route(format!("channel {name} not found: see `swarm alert channel ls`"))
    })
}

/// Removes a channel, with the messages that wait for it.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/alerts/channels/{name}", tag = "alerts",
    params(("name" = String, Path)),
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn remove_channel(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
    write: Write,
) -> Answer {
    let tenant = admit(&api, DELETE)?;
    params.allow(&[])?;
    let found = find(&api, tenant.as_ref(), &name).await?.name;
    let edit = match tenant {
        Some(tenant) => AlertEdit::RemoveTenantChannel(tenant, found),
        None => AlertEdit::RemoveChannel(found),
    };
    commit(&api, &write, &name, edit).await
}

/// Sends a test message from this manager, and waits up to 20 s for the receiver.
#[cfg_attr(test, utoipa::path(post, path = "/v1/alerts/channels/{name}/test", tag = "alerts",
    params(("name" = String, Path)),
    responses((status = 200, description = "done"))))]
pub(crate) async fn test_channel(
    State(api): State<Api>,
    Path(name): Path<String>,
    params: Params,
) -> Answer {
    let tenant = admit(&api, UPDATE)?;
    params.allow(&[])?;
    let channel = find(&api, tenant.as_ref(), &name).await?;
    // Clients would repeat the request after a status of 503.
    let failed = |why| ApiError::conflict(format!("cannot send to channel {name}: {why}"));
    api.backend.test_channel(channel).await.map_err(failed)?;
    Ok(answer::written_json("{}"))
}
