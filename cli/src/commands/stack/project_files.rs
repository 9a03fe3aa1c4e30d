//! Sends the files that a stack mounts from its project directory, if its namespace may not mount that directory
//! on the nodes.

use std::path::Path;

use swarm_gate::digest;
use swarm_manifest::compose::project::{Project, normal};
use swarm_manifest::native::Declared;
use swarm_model::mount::{BindSource, MountSource};
use swarm_model::name::Name;
use swarm_model::tenant::Level;
use swarm_native::types::{ApplyRequest, NamespaceEntry};

use crate::client::Client;
use crate::commands::shared::machine::{Machine, list};
use crate::exit::{Exit, Failure};
use crate::output;

/// Replaces the bind mounts below `folder` that the request's tenant is not allowed.
pub(super) async fn send(
    client: &Client,
    stack: &Name,
    folder: &Path,
    request: &mut ApplyRequest,
) -> Result<(), Failure> {
    let folder = &normal(folder);
    let mut mounts =
        request.services.iter().flat_map(|it| &it.task_template.runtime.program().mounts);
    if !mounts.any(|it| matches!(&it.source, MountSource::Bind(it) if is_below(it, folder))) {
        return Ok(());
    }
    let namespace = match client.get::<NamespaceEntry>("/v1/namespaces/-", &[]).await {
        Ok(it) if it.tenant.is_some() && it.spec.level > Level::Privileged => it.spec,
        Err(failure) if failure.exit != Exit::NotFound => return Err(failure),
        Ok(_) | Err(_) => return Ok(()),
    };
    let ApplyRequest { configs, secrets, volumes, networks, services, .. } =
        std::mem::take(request);
    let mut declared = Declared { configs, secrets, volumes, networks, services };
    let is_chosen = |bind: &BindSource| {
        is_below(bind, folder) && !namespace.binds().any(|it| it.covers(&bind.path, true))
    };
    let project = Project { stack, folder, host: &Machine, list: &list, digest };
    let warnings = project.embed(&mut declared, &is_chosen).map_err(Failure::usage)?;
    warnings.iter().for_each(|it| output::warning(it));
    *request = declared.into();
    Ok(())
}

fn is_below(bind: &BindSource, folder: &Path) -> bool {
    folder.parent().is_some()
        && normal(Path::new(&bind.path)).starts_with(folder)
        && !bind.path.contains("{{")
}
