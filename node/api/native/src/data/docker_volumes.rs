//! Looks for Docker's volumes on the nodes' disks, so that no service starts empty beside one.

use std::path::Path;

use swarm_control::node_names::NodeNames;
use swarm_data::guard::Namesakes;
use swarm_model::command::Op;
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;
use swarm_volumes::Volumes;

use super::existing_folders::survey;
use crate::errors::ApiError;
use crate::state::Api;

/// The default data directories of Docker's packages and of its snap.
const ROOTS: [&str; 2] = ["/var/lib/docker", "/var/snap/docker/common/var-lib-docker"];
/// The file in which Docker's `data-root` names another one.
const SETTINGS: &str = "/etc/docker/daemon.json";

/// Refuses `op` if it would start a program without the data that Docker has for it.
pub(crate) async fn check(api: &Api, view: &View, op: &Op) -> Result<(), ApiError> {
    judge(api, &Namesakes::of(view, op)).await
}

/// Like [`check`], for a change that stores `spec`.
pub(crate) async fn check_spec(api: &Api, spec: &ServiceSpec) -> Result<(), ApiError> {
    let mut volumes = Namesakes::default();
    volumes.add(&api.backend.view(), spec);
    judge(api, &volumes).await
}

/// Like [`check`], for the start of a standalone container.
pub(crate) async fn check_start(api: &Api, spec: &ServiceSpec) -> Result<(), ApiError> {
    let volumes = Namesakes::of_start(&api.backend.view(), spec);
    judge(api, &volumes).await
}

/// Like [`check`], for a volume that Docker Compose creates for its containers.
pub(crate) async fn check_name(api: &Api, name: &str) -> Result<(), ApiError> {
    let is_new = |name: &Name| api.backend.view().object_named(Kind::Volume, name).is_none();
    let new = name.parse().is_ok_and(|it| is_new(&it)).then_some(name).into_iter().collect();
    judge(api, &Namesakes { new, ..Namesakes::default() }).await
}

async fn judge(api: &Api, volumes: &Namesakes<'_>) -> Result<(), ApiError> {
    // Only the default namespace can adopt.
    if api.backend.selection().namespace().is_some_and(|it| !it.is_default()) {
        return Ok(());
    }
    let roots = if volumes.new.is_empty() { Vec::new() } else { roots() };
    let paths = |name: &str| {
        Vec::from_iter(roots.iter().map(|root| format!("{root}/volumes/{name}/_data")))
    };
    let asked = Vec::from_iter(volumes.new.iter().copied().flat_map(paths));
    let held = survey(api, asked).await.held;

    let in_docker = |name: &str| {
        let (path, holders) = paths(name).iter().find_map(|it| held.get_key_value(it))?;
        let node = NodeNames::of(&api.backend.view()).get(*holders.nodes.first()?);
        Some(format!("in {path} on {node}"))
    };
    let is_awaited = |id| Volumes::new(&api.backend.facts().data_dir).is_being_adopted(id);
    volumes.judge(in_docker, is_awaited).map_err(ApiError::conflict)
}

fn roots() -> Vec<String> {
    let settings = swarm_file::system_text::read(Path::new(SETTINGS)).unwrap_or_default();
    let settings: serde_json::Value = serde_json::from_str(&settings).unwrap_or_default();
    let chosen = settings["data-root"].as_str().map(|it| it.trim_end_matches('/'));
    chosen.into_iter().chain(ROOTS).map(str::to_owned).collect()
}
