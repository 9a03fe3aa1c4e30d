//! What a service declares about its data: which mounts are folders, and how they are backed up.

use swarm_model::anchor::{declare_folders, folders, loose_binds};
use swarm_model::mount::MountSource;
use swarm_model::service::ServiceSpec;
use swarm_model::view::View;

use super::backup_policy::SET_DEFAULT;
use crate::state::Api;

/// Declares the folders of `spec`, and checks its new settings.
///
/// # Errors
/// Why a setting could have no effect, for users.
pub(crate) fn complete(
    api: &Api,
    view: &View,
    spec: &mut ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), String> {
    // Scaling and restarting need fewer rights than a deploy, and must change nothing else.
    let is_steered = |old: &&ServiceSpec| {
        let (earlier, template) = (&old.task_template, &spec.task_template);
        earlier.runtime == template.runtime
            && (old.mode != spec.mode || earlier.force_update < template.force_update)
    };
    let unchanged = before.filter(is_steered).map(loose_binds).unwrap_or_default();
    declare_folders(spec, &unchanged);

    let (old, mounts) =
        (before.map(|it| &it.failover), &spec.task_template.runtime.program().mounts);
    let is_bound = |target: &String| {
        mounts.iter().any(|it| it.target == *target && matches!(it.source, MountSource::Bind(_)))
    };
    let is_new = |target: &String| old.is_none_or(|it| !it.scratch.contains(target));
    if let Some(target) = spec.failover.scratch.iter().find(|it| is_new(it) && !is_bound(it)) {
        return Err(format!(
            "{target} is declared as scratch, but is not the target of a bind mount"
        ));
    }
    spec.failover.scratch.retain(is_bound);

    let rules = &spec.failover.backups;
    if rules.is_empty() || old.is_some_and(|it| it.backups == *rules) {
        return Ok(());
    } else if view.is_tenant(&spec.namespace) || !api.backend.rights().is_admin() {
        // A rule can run a command in the tasks of other services, or let their backups expire.
        return Err("only an administrator deploys new settings for backups, and not in a tenant"
            .to_owned());
    }
    let default = api.backend.backup_defaults(&spec.namespace).into_iter().next();
    let missing = || format!("its backups take their target from a default policy: {SET_DEFAULT}");
    rules.values().filter(|it| !it.is_off).try_for_each(|rule| {
        let (_, plan) = default.as_ref().ok_or_else(missing)?;
        rule.vary(plan.policy.clone()).map(drop)
    })
}

/// The folders that hold the slots of `spec`, and did not hold those of `before`.
pub(crate) fn newly_held<'a>(before: &ServiceSpec, spec: &'a ServiceSpec) -> Vec<&'a str> {
    let loose = loose_binds(before);
    let held =
        folders(spec, &spec.task_template).filter(|it| it.is_declared && loose.contains(&it.path));
    held.map(|it| it.path).collect()
}
