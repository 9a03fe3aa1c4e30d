//! `/v1/openapi.json`: the machine-readable description of the API, generated from the handlers.

use std::sync::OnceLock;

use axum::response::Response;
use serde_json::{Map, Value, json};
use swarm_model::kind::Kind;
use utoipa::OpenApi;

use crate::cluster::{self, ca, info, nodes, recovery, tokens, upgrade};
use crate::data::volumes;
use crate::declarations::{apply, plan};
use crate::errors::ApiError;
use crate::images::{self, image_transfers, registries};
use crate::monitoring::events;
use crate::networks::paths;
use crate::services::{self, endpoints, explain, progress, rebalance, runs, updates};
use crate::serving::answer;
use crate::serving::request::Params;
use crate::tasks::{self, exec, files, forward, logs, top};
use crate::types::{NetworkAddresses, VolumeStatus};
use crate::{access, containers, objects};

#[derive(Debug, OpenApi)]
#[openapi(
    info(title = "swarm", description = "REST API of a swarm node, on its local Unix socket"),
    components(schemas(VolumeStatus, NetworkAddresses)),
    paths(
        info::ping,
        info::version,
        info::info,
        info::status,
        info::clocks,
        paths::list,
        crate::networks::addresses::list,
        crate::networks::addresses::inspect,
        crate::networks::addresses::create,
        crate::networks::addresses::remove,
        crate::monitoring::checkup::doctor,
        crate::monitoring::checkup::volume_sizes,
        crate::monitoring::disk_usage::show,
        document,
        cluster::inspect,
        cluster::update,
        cluster::leave,
        super::federation::agent::hub_status,
        super::federation::bundles::create_bundle,
        super::federation::bundles::apply_bundle,
        super::federation::bundles::write_receipt,
        super::federation::bundles::read_receipt,
        super::federation::agent::hold,
        super::federation::agent::adopt,
        crate::monitoring::alerts::list,
        crate::monitoring::alerts::silences,
        crate::monitoring::alerts::silence,
        crate::monitoring::alerts::rules,
        crate::monitoring::alerts::set_rule,
        crate::monitoring::alerts::reset_rule,
        crate::monitoring::alerts::settings,
        crate::monitoring::alerts::set_settings,
        crate::monitoring::alerts::channels,
        crate::monitoring::alerts::add_channel,
        crate::monitoring::alerts::remove_channel,
        crate::monitoring::alerts::test_channel,
        crate::monitoring::alerts::backup_result,
        super::federation::site_status::list,
        super::federation::site_status::inspect,
        super::federation::membership::list_site_tokens,
        super::federation::membership::create_site_token,
        super::federation::membership::revoke_site_token,
        super::federation::membership::approve_site,
        super::federation::membership::update_site,
        super::federation::membership::remove_site,
        super::federation::membership::join_hub,
        super::federation::membership::update_hub,
        super::federation::membership::leave_hub,
        super::federation::fleet_deploy::draft,
        super::federation::fleet_deploy::deploy,
        super::federation::fleets::list,
        super::federation::fleets::inspect,
        super::federation::fleets::content,
        super::federation::fleets::render,
        super::federation::fleets::pause,
        super::federation::fleets::resume,
        super::federation::fleets::rollback,
        super::federation::fleets::remove,
        recovery::report,
        recovery::recover,
        recovery::backup,
        ca::inspect,
        ca::rotate,
        crate::cluster::autolock::inspect_autolock,
        crate::cluster::autolock::update_autolock,
        crate::cluster::autolock::unlock_key,
        crate::cluster::autolock::unlock,
        crate::cluster::port_info::port,
        crate::monitoring::audit_search::audit,
        crate::monitoring::log_sinks::list,
        crate::monitoring::log_sinks::inspect,
        crate::monitoring::log_sinks::create,
        crate::monitoring::log_sinks::update,
        crate::monitoring::log_sinks::remove,
        tokens::standing,
        tokens::rotate,
        tokens::create,
        nodes::list,
        nodes::inspect,
        nodes::update,
        nodes::remove,
        services::list,
        services::create,
        services::inspect,
        services::update,
        services::remove,
        updates::rollback,
        updates::pause,
        updates::promote,
        crate::data::accepted_loss::accept,
        updates::history,
        updates::diff,
        endpoints::list,
        progress::of_service,
        progress::of_ca,
        progress::of_node,
        runs::list,
        runs::start,
        runs::stop,
        explain::explain,
        apply::apply,
        crate::declarations::manifests::apply,
        plan::plan,
        rebalance::rebalance,
        logs::of_service,
        logs::of_task,
        logs::of_services,
        crate::monitoring::summary::summary,
        crate::tasks::terminal::terminal,
        crate::declarations::deploy::deploy,
        access::rights::rights,
        access::sessions::create_link,
        access::sessions::remove_link,
        access::sessions::sign_in,
        access::sessions::sign_out,
        exec::exec,
        exec::attach_to_task,
        files::copy,
        forward::to_service,
        forward::to_task,
        super::metrics::scrape::of_node,
        super::metrics::scrape::of_cluster,
        super::metrics::discovery::targets,
        super::metrics::usage::usage,
        super::metrics::history::history,
        top::of_all,
        top::of_service,
        top::of_task,
        containers::list,
        containers::create,
        containers::inspect,
        containers::lifecycle::remove,
        containers::lifecycle::start,
        containers::lifecycle::stop,
        containers::lifecycle::signal,
        containers::lifecycle::wait,
        containers::access::output,
        containers::access::attach,
        containers::access::files,
        containers::cgroups::pause,
        containers::cgroups::unpause,
        containers::cgroups::limit,
        containers::layer::changes,
        containers::layer::size,
        containers::layer::export,
        containers::layer::commit,
        tasks::list,
        tasks::inspect,
        crate::tasks::replace::replace,
        crate::tasks::task_removal::remove,
        objects::list,
        objects::create,
        objects::inspect,
        objects::update,
        objects::remove,
        crate::data::transfers::create,
        crate::data::transfers::inspect,
        crate::data::transfers::cancel,
        volumes::copy,
        crate::data::backup_policy::show,
        crate::data::backup_policy::update,
        crate::data::backup_policy::passwords,
        crate::data::backups::list,
        crate::data::backups::run,
        crate::data::backups::snapshot,
        crate::data::backups::remove_snapshot,
        crate::data::backups::restore,
        crate::data::volume_deletion::delete_data,
        crate::data::volume_deletion::remove_local,
        upgrade::upgrade,
        images::list,
        images::remove,
        images::inspect,
        images::history,
        images::prune_cache,
        images::tag,
        images::prune,
        registries::check,
        crate::images::image_pins::look_up,
        image_transfers::pull,
        image_transfers::push,
        image_transfers::load,
        crate::images::image_blobs::read,
        crate::images::image_blobs::write,
        crate::images::image_builds::build,
        image_transfers::import,
        image_transfers::save,
        events::stream,
        access::accounts::list,
        access::accounts::create,
        access::accounts::remove,
        access::credentials::list,
        access::credentials::create,
        access::credentials::remove,
        access::namespaces::list,
        access::namespaces::create,
        access::namespaces::inspect,
        access::namespaces::update,
        access::namespaces::remove,
        access::roles::list,
        access::roles::create,
        access::roles::remove,
        access::grants::list,
        access::grants::create,
        access::grants::remove,
        access::credentials::redeem,
        access::login::start_login,
        access::login::finish_login,
        access::reviews::whoami,
        access::reviews::can_i,
        access::sites::site_access,
    )
)]
struct Document;

/// The complete document.
///
/// # Errors
/// When the document cannot be converted to or from JSON.
fn whole() -> serde_json::Result<Value> {
    let mut document = Document::openapi();
    let schemas = Kind::NAMED.iter().flat_map(|kind| kind.schemas());
    document.components.get_or_insert_default().schemas.extend(schemas);
    let mut document = serde_json::to_value(document)?;
    for (part, is_like) in [
        ("/paths", (|name| name.starts_with("/v1/configs")) as fn(&str) -> bool),
        ("/components/schemas", |name| name == "Config"),
    ] {
        let Some(Value::Object(entries)) = document.pointer_mut(part) else { continue };
        let like = entries.iter().filter(|(name, _)| is_like(name));
        let like: Map<String, Value> = like.map(|(name, it)| (name.clone(), it.clone())).collect();
        // Configs, secrets and the other kinds in `Kind::NAMED` share their handlers. The handlers are documented
        // for configs only, so copy the descriptions and adapt them to each of the other kinds.
        for kind in Kind::NAMED.iter().filter(|kind| **kind != Kind::Config) {
            let (word, schema) = (kind.to_string(), format!("{kind:?}"));
            let copy =
                serde_json::to_string(&like)?.replace("config", &word).replace("Config", &schema);
            entries.extend(serde_json::from_str::<Map<String, Value>>(&copy)?);
        }
    }
    // The scheduled backups of the cluster have the handlers of a volume's.
    for part in ["policy", "points"] {
        let mut item = document["paths"][format!("/v1/volumes/{{ref}}/backup/{part}")].clone();
        for method in ["get", "post"] {
            item[method]["parameters"] = json!([]);
            item[method]["tags"] = json!(["cluster"]);
        }
        document["paths"][format!("/v1/backup/{part}")] = item;
    }
    let schemas = &mut document["components"]["schemas"];
    schemas["Volume"]["properties"]["Status"] =
        json!({"$ref": "#/components/schemas/VolumeStatus"});
    schemas["Network"]["properties"]["Addresses"] =
        json!({"$ref": "#/components/schemas/NetworkAddresses"});
    schemas["Network"]["properties"]["IPv6Subnet"] = json!({"type": "string"});
    // The ids must be unique, but the names of the handlers are not.
    for (path, item) in document["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in item.as_object_mut().into_iter().flatten() {
            let words =
                path.split(|it: char| !it.is_alphanumeric()).filter(|it| !matches!(*it, "" | "v1"));
            operation["operationId"] = words.fold(method.clone(), |id, it| id + "_" + it).into();
        }
    }
    Ok(document)
}

/// Describes the API.
#[utoipa::path(get, path = "/v1/openapi.json", tag = "info",
    responses((status = 200, description = "this document", body = utoipa::openapi::Object)))]
pub(super) async fn document(params: Params) -> Result<Response, ApiError> {
    static WRITTEN: OnceLock<String> = OnceLock::new();
    params.allow(&[])?;
    if WRITTEN.get().is_none() {
        let document = whole().map(|document| document.to_string());
        let document = document.map_err(|error| ApiError::internal(error.to_string()))?;
        // Another request may have stored the same document already.
        let _same = WRITTEN.set(document);
    }
    WRITTEN.get().map(|document| answer::written_json(document)).ok_or_else(|| {
        ApiError::internal("the OpenAPI document is missing, although it was just stored")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    use crate::routes;

    #[test]
    fn every_route_is_described_and_every_description_has_a_route() {
        let document = whole().expect("is json");
        let paths = document["paths"].as_object().expect("has paths");
        let described: BTreeSet<(String, String)> = paths
            .iter()
            .flat_map(|(path, item)| {
                let methods = item.as_object().expect("is an object").keys();
                methods.map(move |method| (path.clone(), method.clone()))
            })
            .collect();
        let routed: BTreeSet<(String, String)> = routes::all()
            .iter()
            .map(|route| (route.path.clone(), route.method.as_str().to_lowercase()))
            .collect();
        assert_eq!(described, routed);
    }

    #[test]
    fn every_referenced_schema_exists() {
        let document = whole().expect("is json");
        let text = document.to_string();
        let schemas = document["components"]["schemas"].as_object().expect("has schemas");
        for named in text.split("#/components/schemas/").skip(1) {
            let name = named.split('"').next().expect("a split has at least one part");
            assert!(schemas.contains_key(name), "{name} is missing");
        }
    }
}
