//! Generates the document from the descriptions of the handlers, and compares it with the committed one.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use swarm_model::kind::Kind;
use utoipa::OpenApi;

use crate::cluster::{self, ca, info, nodes, recovery, tokens, upgrade};
use crate::data::volumes;
use crate::declarations::{apply, plan};
use crate::images::{self, image_transfers, registries};
use crate::monitoring::events;
use crate::networks::paths;
use crate::services::{self, endpoints, explain, progress, rebalance, runs, updates};
use crate::tasks::{self, exec, files, forward, logs, top};
use crate::types::{ErrorBody, NetworkAddresses, VolumeStatus};
use crate::{access, containers, objects, routes};

#[derive(Debug, OpenApi)]
#[openapi(
    info(title = "swarm", description = "REST API of a swarm node, on its local Unix socket"),
    components(schemas(ErrorBody, VolumeStatus, NetworkAddresses)),
    paths(
        info::ping,
        info::version,
        info::info,
        info::status,
        info::clocks,
        paths::list,
        crate::networks::http_routes::list,
        crate::networks::http_routes::authority,
        crate::networks::http_routes::logs,
        crate::networks::addresses::list,
        crate::networks::addresses::inspect,
        crate::networks::addresses::create,
        crate::networks::addresses::remove,
        crate::monitoring::checkup::doctor,
        crate::monitoring::checkup::volume_sizes,
        crate::monitoring::disk_usage::show,
        super::document,
        cluster::inspect,
        cluster::update,
        cluster::leave,
        crate::federation::agent::hub_status,
        crate::federation::bundles::create_bundle,
        crate::federation::bundles::apply_bundle,
        crate::federation::bundles::write_receipt,
        crate::federation::bundles::read_receipt,
        crate::federation::agent::hold,
        crate::federation::agent::adopt,
        crate::monitoring::alerts::list,
        crate::monitoring::alerts::silences,
        crate::monitoring::alerts::silence,
        crate::monitoring::alerts::rules,
        crate::monitoring::alerts::set_rule,
        crate::monitoring::alerts::reset_rule,
        crate::monitoring::alerts::settings,
        crate::monitoring::alerts::set_settings,
        crate::monitoring::channels::channels,
        crate::monitoring::channels::add_channel,
        crate::monitoring::channels::remove_channel,
        crate::monitoring::channels::test_channel,
        crate::monitoring::alerts::backup_result,
        crate::federation::site_status::list,
        crate::federation::site_status::inspect,
        crate::federation::membership::list_site_tokens,
        crate::federation::membership::create_site_token,
        crate::federation::membership::revoke_site_token,
        crate::federation::membership::approve_site,
        crate::federation::membership::update_site,
        crate::federation::membership::remove_site,
        crate::federation::membership::join_hub,
        crate::federation::membership::update_hub,
        crate::federation::membership::leave_hub,
        crate::federation::fleet_deploy::draft,
        crate::federation::fleet_deploy::deploy,
        crate::federation::fleets::list,
        crate::federation::fleets::inspect,
        crate::federation::fleets::content,
        crate::federation::fleets::render,
        crate::federation::fleets::pause,
        crate::federation::fleets::resume,
        crate::federation::fleets::rollback,
        crate::federation::fleets::remove,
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
        crate::declarations::manifest_files::apply,
        plan::plan,
        rebalance::rebalance,
        logs::of_service,
        logs::of_task,
        logs::of_services,
        crate::monitoring::summary::summary,
        crate::tasks::terminal::terminal,
        crate::declarations::deploy::deploy,
        crate::federation::replacement::replace_site,
        crate::federation::replacement::box_order,
        crate::services::once::run_once,
        crate::stacks::routes::deploy_stack,
        crate::stacks::routes::roll_back_stack,
        crate::stacks::routes::stack_releases,
        crate::stacks::routes::stack_source,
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
        crate::metrics::scrape::of_node,
        crate::metrics::scrape::of_cluster,
        crate::metrics::discovery::targets,
        crate::metrics::usage::usage,
        crate::metrics::history::history,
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
        access::downloads::create,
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
            if operation["responses"].get("default").is_none() {
                let error = json!({"schema": {"$ref": "#/components/schemas/ErrorBody"}});
                operation["responses"]["default"] =
                    json!({"description": "failed", "content": {"application/json": error}});
            }
        }
    }
    Ok(document)
}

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

/// `value` with a line for each entry of its outer `levels`.
fn in_lines(value: &Value, levels: usize) -> String {
    let Some(entries) = value.as_object().filter(|_| levels > 0) else { return value.to_string() };
    let lines =
        entries.iter().map(|(key, it)| format!("{}:{}", json!(key), in_lines(it, levels - 1)));
    format!("{{\n{}\n}}", Vec::from_iter(lines).join(",\n"))
}

#[test]
fn the_committed_documents_are_current() {
    let document = whole().expect("is json");
    let spec = |kind: &Kind| {
        (kind.to_string(), document["components"]["schemas"][format!("{kind:?}Spec")].clone())
    };
    let specs = Value::Object(Kind::NAMED.iter().map(spec).collect());
    for (name, value) in [("openapi.json", &document), ("specs.json", &specs)] {
        let (path, text) = (
            format!("{}/src/openapi/{name}", env!("CARGO_MANIFEST_DIR")),
            in_lines(value, 3) + "\n",
        );
        if std::env::var_os("SWARM_WRITE_DOCS").is_some() {
            std::fs::write(&path, &text).expect("is writable");
        }
        let is_current = std::fs::read_to_string(&path).is_ok_and(|it| it == text);
        assert!(is_current, "{name} is out of date: run this test with SWARM_WRITE_DOCS=1");
    }
}
