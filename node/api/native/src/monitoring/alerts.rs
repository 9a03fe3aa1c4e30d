//! `/v1/alerts`: problems and alerts, silences, rules and settings.
//!
//! Reads come from the local replica unless they ask for `stale=false`, so they never wait for a quorum.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::response::Response;
use http::StatusCode;
use swarm_access::Need::{PerEntry, Right};
use swarm_access::resources::{ALERT_CHANNELS, ALERTS, BACKUPS, CREATE, DELETE, GET, LIST, UPDATE};
use swarm_alerts::{Policy, condition, one_line};
use swarm_model::alert::{
    AlertEdit, AlertRule, AlertRuleSpec, AlertSettingsSpec, AlertSilence, AlertTarget,
};
use swarm_model::command::Op;
use swarm_model::id::ServiceId;
use swarm_model::units::{Timestamp, millis};

use super::channels::{add_channel, channels, remove_channel, test_channel};
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::{Json, Params, Write};
use crate::serving::route::{Route, delete, get, post};
use crate::serving::{answer, resolve, write_response};
use crate::state::Api;
#[cfg(test)]
use crate::types::{AlertEntry, Written};
use crate::types::{AlertRuleEntry, AlertState, BackupResult, SilenceEntry, SilenceRequest};

const SILENCE_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

pub(super) type Answer = Result<Response, ApiError>;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        get("/v1/alerts", Right(LIST, ALERTS), list),
        get("/v1/alerts/silences", Right(LIST, ALERTS), silences),
        post("/v1/alerts/silences", Right(UPDATE, ALERTS), silence),
        get("/v1/alerts/rules", Right(LIST, ALERTS), rules),
        post("/v1/alerts/rules/{rule}", Right(UPDATE, ALERTS), set_rule),
        delete("/v1/alerts/rules/{rule}", Right(UPDATE, ALERTS), reset_rule),
        get("/v1/alerts/settings", Right(GET, ALERT_CHANNELS), settings),
        post("/v1/alerts/settings", Right(UPDATE, ALERT_CHANNELS), set_settings),
        get("/v1/alerts/channels", PerEntry(LIST, ALERT_CHANNELS), channels),
        post("/v1/alerts/channels", PerEntry(CREATE, ALERT_CHANNELS), add_channel),
        delete("/v1/alerts/channels/{name}", PerEntry(DELETE, ALERT_CHANNELS), remove_channel),
        post("/v1/alerts/channels/{name}/test", PerEntry(UPDATE, ALERT_CHANNELS), test_channel),
        post("/v1/backup/result", Right(CREATE, BACKUPS), backup_result),
    ]
}

pub(super) async fn read(api: &Api, params: &Params) -> Result<Read, ApiError> {
    Read::new(api, params.switch("stale")?.or(Some(true))).await
}

pub(super) async fn commit(api: &Api, write: &Write, id: &str, edit: AlertEdit) -> Answer {
    edit.validate().map_err(ApiError::invalid)?;
    let is_for_all = matches!(
        edit,
        AlertEdit::Silence(AlertSilence { target: AlertTarget::Cluster, .. })
            | AlertEdit::Rule(None, ..)
            | AlertEdit::Settings(_)
    );
    // Other callers are refused for their rights.
    let selected = api.backend.selection().namespace().filter(|_| api.backend.rights().is_admin());
    if let Some(tenant) = selected.filter(|it| is_for_all && api.backend.view().is_tenant(it)) {
        return Err(ApiError::invalid(format!(
            "this would apply to all namespaces, not only to {tenant}: select no tenant if you mean that"
        )));
    }
    let applied = api.propose(write, Op::Alerts(Box::new(edit))).await?;
    api.view_at(applied.revision).await;
    Ok(answer::json(StatusCode::OK, &write_response::of(&applied, id)))
}

async fn service(api: &Api, reference: Option<&str>) -> Result<Option<ServiceId>, ApiError> {
    let Some(reference) = reference else { return Ok(None) };
    api.settle(reference, |view| Ok(Some(resolve::service(view, reference)?.id))).await
}

/// Lists the current problems, worst first, and then the alerts that are recovering.
#[cfg_attr(test, utoipa::path(get, path = "/v1/alerts", tag = "alerts",
    params(("stale" = Option<bool>, Query),
        ("resolved" = Option<bool>, Query, description = "add the last 100 resolved alerts")),
    responses((status = 200, description = "the current state", body = Vec<AlertEntry>))))]
pub(crate) async fn list(State(api): State<Api>, params: Params) -> Answer {
    let has_resolved = params.allow(&["resolved", "stale"])?.switch("resolved")? == Some(true);
    let read = read(&api, &params).await?;
    let mut all = api.backend.alerts(&api.tasks).await;
    all.retain(|it| has_resolved || it.state != AlertState::Resolved);
    Ok(read.answer(&all))
}

/// Lists the silences that are in force.
#[cfg_attr(test, utoipa::path(get, path = "/v1/alerts/silences", tag = "alerts",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the current state", body = Vec<SilenceEntry>))))]
pub(crate) async fn silences(State(api): State<Api>, params: Params) -> Answer {
    let read = read(&api, params.allow(&["stale"])?).await?;
    let entry = |silence: &AlertSilence| {
        let (name, namespace) = match silence.target {
            AlertTarget::Service(id) => {
                let spec = &read.view.services.get(&id)?.spec;
                (spec.name.to_string(), Some(spec.namespace.clone()))
            }
            _ if !api.backend.sees_all_alerts() => return None,
            AlertTarget::Node(id) => (read.view.nodes.get(&id)?.description.hostname.clone(), None),
            AlertTarget::Cluster | AlertTarget::Fleet(_) | AlertTarget::Volume(_) => {
                (String::new(), None)
            }
        };
        (silence.until > api.backend.now()).then(|| SilenceEntry {
            name,
            namespace,
            silence: silence.clone(),
        })
    };
    let all: Vec<_> =
        api.backend.alert_table().silences.values().filter_map(|it| entry(it)).collect();
    Ok(read.answer(&all))
}

/// Sets or ends the silence for an object and a rule.
#[cfg_attr(test, utoipa::path(post, path = "/v1/alerts/silences", tag = "alerts", request_body = SilenceRequest,
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn silence(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(request): Json<SilenceRequest>,
) -> Answer {
    params.allow(&[])?;
    let SilenceRequest { service: reference, node, rule, duration_ms, comment } = request;
    let (target, fits): (_, fn(AlertRule) -> bool) =
        match (service(&api, reference.as_deref()).await?, node) {
            (Some(_), Some(_)) => {
                return Err(ApiError::invalid("name a service or a node, not both"));
            }
            (Some(id), None) => (AlertTarget::Service(id), AlertRule::is_of_service),
            (None, Some(node)) => {
                let id = resolve::node(&api.backend.view(), &node, api.backend.node_id())?.id;
                (AlertTarget::Node(id), |it| {
                    it.is_of_machine() && !it.is_merged() || it == AlertRule::NodeDown
                })
            }
            (None, None) => (AlertTarget::Cluster, |_| true),
        };
    if let Some(rule) = rule.filter(|it| !fits(*it)) {
        return Err(ApiError::invalid(format!(
            "the rule {} is not about this kind of object",
            rule.name()
        )));
    }
    let until = match Duration::from_millis(duration_ms) {
        span if span > SILENCE_MAX => {
            return Err(ApiError::invalid("a silence lasts at most 366d"));
        }
        Duration::ZERO => Timestamp::default(),
        span => api.backend.now().after(span),
    };
    let by = one_line(&api.backend.caller().to_string());
    let silence = AlertSilence { target, rule, until, comment, by };
    commit(&api, &write, "silence", AlertEdit::Silence(silence)).await
}

/// Lists the rules with the settings of the cluster or of a service.
#[cfg_attr(test, utoipa::path(get, path = "/v1/alerts/rules", tag = "alerts",
    params(("stale" = Option<bool>, Query),
        ("service" = Option<String>, Query, description = "name or id")),
    responses((status = 200, description = "the current state", body = Vec<AlertRuleEntry>))))]
pub(crate) async fn rules(State(api): State<Api>, params: Params) -> Answer {
    let read = read(&api, params.allow(&["service", "stale"])?).await?;
    let service = params.text("service").map(|it| resolve::service(&read.view, it));
    let (service, table) = (service.transpose()?.map(|it| it.id), api.backend.alert_table());
    let entry = |&rule: &AlertRule| {
        let settings = Policy(&table).rule(rule, service);
        AlertRuleEntry {
            rule,
            severity: rule.severity(),
            enabled: settings.enabled,
            for_ms: millis(settings.delay),
            threshold: rule.defaults().threshold.and(Some(settings.threshold)),
            condition: condition(rule, settings.threshold),
        }
    };
    let all = AlertRule::ALL.iter().filter(|it| service.is_none() || it.is_of_service());
    Ok(read.answer(&all.map(entry).collect::<Vec<_>>()))
}

async fn rule_edit(
    api: &Api,
    rule: &str,
    params: &Params,
    spec: Option<AlertRuleSpec>,
) -> Result<AlertEdit, ApiError> {
    let service = service(api, params.allow(&["service"])?.text("service")).await?;
    Ok(AlertEdit::Rule(service, rule.parse::<AlertRule>().map_err(ApiError::no_route)?, spec))
}

/// Changes the given settings of a rule. Only administrators change those of the cluster.
#[cfg_attr(test, utoipa::path(post, path = "/v1/alerts/rules/{rule}", tag = "alerts", request_body = AlertRuleSpec,
    params(("rule" = AlertRule, Path), ("service" = Option<String>, Query, description = "name or id")),
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn set_rule(
    State(api): State<Api>,
    Path(rule): Path<String>,
    params: Params,
    write: Write,
    Json(spec): Json<AlertRuleSpec>,
) -> Answer {
    commit(&api, &write, &rule, rule_edit(&api, &rule, &params, Some(spec)).await?).await
}

/// Resets a rule to its defaults, or for a service to the settings of the cluster.
#[cfg_attr(test, utoipa::path(delete, path = "/v1/alerts/rules/{rule}", tag = "alerts",
    params(("rule" = AlertRule, Path), ("service" = Option<String>, Query, description = "name or id")),
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn reset_rule(
    State(api): State<Api>,
    Path(rule): Path<String>,
    params: Params,
    write: Write,
) -> Answer {
    commit(&api, &write, &rule, rule_edit(&api, &rule, &params, None).await?).await
}

/// Shows the settings of messages.
#[cfg_attr(test, utoipa::path(get, path = "/v1/alerts/settings", tag = "alerts",
    params(("stale" = Option<bool>, Query)),
    responses((status = 200, description = "the current state", body = AlertSettingsSpec))))]
pub(crate) async fn settings(State(api): State<Api>, params: Params) -> Answer {
    let read = read(&api, params.allow(&["stale"])?).await?;
    Ok(read.answer(&Policy(&api.backend.alert_table()).settings()))
}

/// Changes the given settings of messages.
#[cfg_attr(test, utoipa::path(post, path = "/v1/alerts/settings", tag = "alerts", request_body = AlertSettingsSpec,
    responses((status = 200, description = "done", body = Written))))]
pub(crate) async fn set_settings(
    State(api): State<Api>,
    params: Params,
    write: Write,
    Json(spec): Json<AlertSettingsSpec>,
) -> Answer {
    params.allow(&[])?;
    commit(&api, &write, "settings", AlertEdit::Settings(spec)).await
}

/// Tells the rules about backups whether the client has stored a backup.
#[cfg_attr(test, utoipa::path(post, path = "/v1/backup/result", tag = "alerts", request_body = BackupResult,
    responses((status = 200, description = "done"))))]
pub(crate) async fn backup_result(
    State(api): State<Api>,
    params: Params,
    Json(result): Json<BackupResult>,
) -> Answer {
    params.allow(&[])?;
    api.backend.record_backup(result.error).await;
    Ok(answer::written_json("{}"))
}
