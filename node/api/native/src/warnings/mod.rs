//! The warnings about a changed service. Every route that changes a service or plans a change gets them here, so
//! that all clients show the same ones. Translators only add warnings about their own syntax.

mod access;
mod capabilities;
pub(super) mod data;
pub(super) mod firewall;
mod folders;
mod name_clashes;
mod obstacles;
mod shell_words;
mod task_address;

use futures::future::{join, join_all};
use swarm_access::webhooks::{Deed, bypassed};
use swarm_federation::site::revert_warning;
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::ServiceId;
use swarm_model::meta::Revision;
use swarm_model::service::Service;
use swarm_model::view::View;

use self::firewall::Inquiry;
use super::state::Api;
use super::types::Written;
use crate::images::image_pins;
use crate::networks::published;

/// Adds the warnings about the service of `answer`. `before` is the service before the change.
pub(super) async fn add(api: &Api, before: Option<&Service>, answer: &mut Written) {
    let view = api.view_at(Revision(answer.version.0)).await;
    if let Some(service) = answer.id.parse().ok().and_then(|id: ServiceId| view.services.get(&id)) {
        let inquiry = &Inquiry::new(api);
        answer.warnings.extend(Box::pin(of_service(api, inquiry, &view, before, service)).await);
        if let Some(old) = before.filter(|it| it.spec != service.spec) {
            let deed = if old.template == service.template { Deed::Scale } else { Deed::Deploy };
            answer.warnings.extend(bypassed(&view, &old.spec.owner, deed));
        }
    }
}

/// The warnings about the services that `op` creates or updates, given the views before and after `op`. If `op`
/// can change several services, each warning names its service.
pub(super) async fn of_op(api: &Api, views: [&View; 2], op: &Op) -> Vec<String> {
    let [before, after] = views;
    let (inquiry, mut asked) = (&Inquiry::new(api), Vec::new());
    for id in written(op) {
        let Some(service) = after.services.get(&id) else { continue };
        let before = before.services.get(&id).map(|it| &**it);
        let prefix = match op {
            Op::EditAll { .. } => format!("service {}: ", service.spec.name),
            _ => String::new(),
        };
        asked.push(async move {
            let found = of_service(api, inquiry, after, before, service).await;
            found.iter().map(|warning| format!("{prefix}{warning}")).collect::<Vec<_>>()
        });
    }
    let mut warnings = join_all(asked).await.concat();
    if let Op::EditAll { edits } = op {
        warnings.extend(edits.iter().find_map(|edit| {
            let Edit::RemoveService { id, .. } = edit else { return None };
            of_removal(api, before, *id)
        }));
    }
    warnings
}

/// The warning about the removal of a service, given the view before it.
pub(super) fn of_removal(api: &Api, before: &View, id: ServiceId) -> Option<String> {
    revert_warning(&api.federation, &before.services.get(&id)?.spec)
}

/// The services that `op` creates or updates.
fn written(op: &Op) -> Vec<ServiceId> {
    let of_edit = |edit: &Edit| match edit {
        Edit::CreateService { id, .. } | Edit::UpdateService { id, .. } => Some(*id),
        _ => None,
    };
    match op {
        Op::CreateService { id, .. }
        | Op::UpdateService { id, .. }
        | Op::RollbackService { id, .. } => vec![*id],
        Op::EditAll { edits } => edits.iter().filter_map(of_edit).collect(),
        _ => Vec::new(),
    }
}

/// The warnings about `service`, which was `before` until the change that led to `view`. A change that keeps the
/// template, such as scaling, does not repeat the warnings about the template.
async fn of_service(
    api: &Api,
    inquiry: &Inquiry<'_>,
    view: &View,
    before: Option<&Service>,
    service: &Service,
) -> Vec<String> {
    let spec = &*service.spec;
    let template = &spec.task_template;
    let (previous, before) = (before, before.map(|it| &it.spec.task_template));
    let mut warnings = obstacles::warnings(view, service);
    warnings.extend(revert_warning(&api.federation, spec));
    warnings.extend(name_clashes::warnings(view, service));
    warnings.extend(published::warnings(api, spec).await);
    warnings.extend(firewall::warnings(inquiry, view, before, template).await);
    let held =
        previous.into_iter().flat_map(|it| crate::data::declared_data::newly_held(&it.spec, spec));
    warnings.extend(held.map(|path| {
        format!(
            "folder {path} now keeps each task on its node: declare it as scratch if it has no data"
        )
    }));
    let is_new = before != Some(template);
    if is_new {
        warnings.extend(access::warnings(view, before, template));
        warnings.extend(task_address::warning(view, template));
        warnings.extend(data::split_folders(view, spec));
        warnings.extend(data::split_volumes(view, spec));
        warnings.extend(data::elsewhere(view, spec));
        warnings.extend(data::passed_over(view, spec));
        if let Some(previous) = previous {
            let (heard, old) = (api.backend.heard(), &previous.spec.task_template);
            warnings.extend(access::still_open(view, &heard, old, service));
            warnings.extend(folders::replaced(view, &previous.spec, spec));
        }
        warnings.extend(folders::on_some_nodes(api, view, previous, service).await);
    }
    // A standalone container has the image of its own node, stays on that node, and keeps its files.
    if template.standalone().is_some() {
        return warnings;
    }
    let of_template = async {
        if !is_new {
            return Vec::new();
        }
        let volumes = data::image_volumes(api, spec);
        let (volumes, cancelled) = join(volumes, capabilities::warning(api, spec)).await;
        let mut found = data::at_risk(spec, &volumes);
        found.extend(cancelled);
        found.extend(shell_words::warning(spec));
        found
    };
    let (of_names, of_template) = join(image_pins::warnings(api, spec), of_template).await;
    [warnings, of_names, of_template].concat()
}
