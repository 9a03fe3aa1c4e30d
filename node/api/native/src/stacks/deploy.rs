//! Deploys a release of a stack. The command line, the dashboard and a rollback all come here.

use std::collections::BTreeSet;

use swarm_access::Action;
use swarm_access::resources::{SERVICES, UPDATE};
use swarm_control::declare::Set;
use swarm_fleet::render::{Content, Format, Objects, Rendered};
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::view::View;

use super::folders;
use super::history::{History, Stored};
use crate::declarations::apply::{self, Options};
use crate::declarations::{pasted, pasted_trial, release_rules};
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Write;
use crate::state::Api;
use crate::types::{ApplyAnswer, ApplyRequest, ObjectChange, StackRelease};

/// How often a release is numbered again after another one came first.
const TRIES: usize = 4;

/// What is deployed.
pub(crate) struct Release {
    pub(crate) name: Name,
    pub(crate) content: Content,
    /// The release to which a rollback returns.
    pub(crate) earlier: Option<Stored>,
}

/// The request for the objects of Compose or native files, and the warnings about them.
pub(crate) fn request(
    view: &View,
    rendered: Rendered,
) -> Result<(ApplyRequest, Vec<String>), String> {
    let Rendered { objects: Objects::Native(declared), mut warnings, externals, .. } = rendered
    else {
        return Err("a stack needs Compose files".to_owned());
    };
    let (mut volumes, mut mistakes) = (Vec::new(), Vec::new());
    for external in externals.iter().filter(|it| view.object_named(it.kind, &it.name).is_none()) {
        let list = if external.kind == Kind::Volume { &mut volumes } else { &mut mistakes };
        list.push(external.missing());
    }
    if !mistakes.is_empty() {
        return Err([volumes, mistakes].concat().join("\n"));
    }
    warnings.extend(volumes);
    Ok((pasted::as_sent(declared)?, warnings))
}

/// Applies or plans a release, and stores it.
pub(crate) async fn perform(
    api: &Api,
    mut options: Options,
    write: Write,
    read: &Read,
    Release { name, mut content, earlier }: Release,
) -> Result<ApplyAnswer, ApiError> {
    if content.format != Format::Compose {
        return Err(ApiError::invalid("a stack needs Compose files"));
    }
    release_rules::check_writer(api)?;
    let (history, view) = (History::of(api, &read.view, &name), read.view.clone());
    options.set = Some(Set::Stack(name.clone()));
    // The client of an administrator has parsed the same files, and a large stack needs more than the limits.
    let (namespace, is_trusted) = (history.namespace.clone(), api.backend.rights().is_admin());
    let (node, prunes) = (api.backend.node_id(), options.prune && earlier.is_none());
    let render = move || {
        if !is_trusted {
            pasted_trial::check_stack(&name, &content)?;
        }
        let directory = content.directory.clone();
        let in_place = |mount: &_| {
            folders::in_place(&view, (node, &namespace, &name), directory.as_deref(), mount)
        };
        request(&view, content.render_stack(&name, &in_place, prunes)?).map(|it| (it, content))
    };
    let rendered = api.reading.expanding(render, |rendered| match rendered {
        Ok(((request, _), _)) => pasted::weight(request),
        Err(_) => Default::default(),
    });
    let ((mut request, mut warnings), mut content) = rendered.await?.map_err(ApiError::invalid)?;

    let named =
        request.services.iter().map(|it| (it.name.clone(), Vec::from_iter(it.images().cloned())));
    let named = Vec::from_iter(named);
    content.pin(&mut request.services);
    if let Some(earlier) = &earlier {
        request.removed.extend(&history.members(&read.view) - &earlier.members);
        let changed =
            history.services(&read.view).filter(|it| it.template_version.0 > earlier.revision);
        let left = changed.map(|it| &it.spec.name).filter(|name| {
            earlier.members.contains(&format!("service/{name}"))
                && named.iter().all(|(it, _)| it != *name)
        });
        warnings.extend(
            left.map(|name| {
                format!("that release lacks {name}: use `swarm service rollback {name}`")
            }),
        );
    }
    let is_dry = options.is_dry;
    let mut answer = Box::pin(apply::perform(api, options, write, read, request)).await?;
    answer.warnings.splice(..0, warnings);
    if is_dry {
        return Ok(answer);
    }

    let after = api.view_at(answer.revision).await;
    content.images.clear();
    for (service, images) in named {
        let pinned =
            after.service_named(&service).into_iter().flat_map(|it| it.spec.images().cloned());
        // The images of folders have their digests, and may be stored in another order.
        let pin = |(name, pinned): (String, String)| {
            (name.clone(), if name.contains('@') { name } else { pinned })
        };
        content.images.extend(images.into_iter().zip(pinned).map(pin));
    }
    let returns_to = earlier.map(|it| it.release.returns_to.unwrap_or(it.release.number));
    if let Err(error) =
        Box::pin(record(api, history, [&read.view, &after], &answer, (&content, returns_to))).await
    {
        answer.warnings.push(format!(
            "the stack is deployed, but a rollback cannot return to it: {}",
            error.message
        ));
    }
    Ok(answer)
}

/// Stores the release, unless it equals the newest.
async fn record(
    api: &Api,
    mut history: History,
    [before, after]: [&View; 2],
    answer: &ApplyAnswer,
    (content, returns_to): (&Content, Option<u64>),
) -> Result<(), ApiError> {
    api.federation.manager()?;
    // Otherwise a user who may only scale could leave files for another user's rollback.
    api.backend.rights().check(&Action::new(UPDATE, SERVICES, Some(&history.namespace)))?;
    let has_changed = answer
        .objects
        .iter()
        .any(|it| it.kind == "service" && it.change != ObjectChange::Unchanged);
    if let Some(newest) = history.releases.keys().next_back().filter(|_| !has_changed)
        && history.unseal(api, *newest).await.is_ok_and(|(_, old)| old == *content)
    {
        return Ok(());
    }

    let release = StackRelease {
        created: api.backend.now(),
        author: api.backend.caller().to_string(),
        images: BTreeSet::from_iter(content.images.values().cloned()).into_iter().collect(),
        returns_to,
        ..StackRelease::default()
    };
    let ending = answer.objects.iter().filter(|it| it.change == ObjectChange::Ending);
    let members =
        &history.members(after) - &ending.map(|it| format!("{}/{}", it.kind, it.name)).collect();
    let new = Stored { release, revision: answer.revision.0, members };
    let mut tries = 1..TRIES;
    while let Err(error) = history.add(api, after, new.clone(), content.encode()).await {
        if !error.is_outdated() || tries.next().is_none() {
            return Err(error.into());
        }
        history = History::of(api, before, &history.name);
    }
    api.federation.forget_removed_stacks().await;
    Ok(())
}
