//! Decides which members of a set a request prunes. Each namespace has its own sets, but a set of Kubernetes
//! objects can span namespaces. A resource therefore records the namespace of the request that created it.

use std::collections::BTreeSet;

use swarm_access::resources::DELETE;
use swarm_access::{Action, Denial};
use swarm_control::declare::Set;
use swarm_gate::Pass;
use swarm_kube::hook;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::namespace::Namespace;
use swarm_model::place::Place;
use swarm_model::resource::{ResourceKey, ResourceSpec};
use swarm_model::view::View;

/// Begins the link with the request's namespace. It is missing for `default`, and in sets of earlier versions.
const ORIGIN: &str = "applied from ";

fn origin(spec: &ResourceSpec) -> Option<&str> {
    spec.links.iter().find_map(|it| it.strip_prefix(ORIGIN))
}

/// Gives new members of a set the origin `home`. Existing resources keep theirs.
pub(crate) fn mark(view: &View, home: &Namespace, resources: &mut [ResourceSpec]) {
    for spec in resources.iter_mut().filter(|it| it.set.is_some() && origin(it).is_none()) {
        let own = (!home.is_default()).then(|| home.as_str());
        let kept = view.resources.get(&spec.key).map_or(own, |it| origin(&it.spec));
        spec.links.extend(kept.map(|it| format!("{ORIGIN}{it}")));
    }
}

fn is_own(pass: &Pass, spec: &ResourceSpec) -> bool {
    let home = pass.selection().namespace().unwrap_or_default();
    match origin(spec) {
        Some(origin) => origin == home.as_str(),
        None => home.is_default() || spec.key.namespace == home.as_str(),
    }
}

fn all<'a>(view: &'a View, set: Option<&Set>) -> Vec<&'a ResourceSpec> {
    let Some(Set::Named(set)) = set else { return Vec::new() };
    let link = swarm_kube::links::member_of(set.as_str());
    view.resources.linked(&link).map(|it| &it.spec).collect()
}

/// Whether `view` has members of another namespace's set with the same name.
pub(crate) fn has_namesake(pass: &Pass, view: &View, set: &Set) -> bool {
    all(view, Some(set)).iter().any(|it| !is_own(pass, it))
}

/// The resources in the request's set.
pub(crate) fn resources(pass: &Pass, view: &View, set: Option<&Set>) -> Vec<ResourceKey> {
    let own = all(view, set)
        .into_iter()
        .filter(|it| is_own(pass, it) && pass.lens().shows_resource(&it.key));
    own.map(|it| it.key.clone()).collect()
}

/// A warning if the pruned `set` has resources that the caller may not read, which [`resources`] leaves out. It
/// has only their kinds.
pub(crate) fn unreadable(pass: &Pass, set: Option<&Set>) -> Option<String> {
    let Set::Named(name) = set? else { return None };
    let hidden = pass.unreadable_resources(&swarm_kube::links::member_of(name.as_str()));
    let is_left =
        |it: &&ResourceSpec| is_own(pass, it) && !hook::was_hook(it) && !hook::is_kept(it);
    let left = all(&hidden, set).into_iter().filter(is_left);
    let kinds = Vec::from_iter(BTreeSet::from_iter(left.map(|it| it.key.kind.as_str()))).join(", ");
    (!kinds.is_empty()).then(|| {
        format!(
            "--prune leaves the objects of the set {name} that you may not read ({kinds}): \
             ask someone who may delete them to apply the file"
        )
    })
}

/// The services and named objects in the request's set.
///
/// # Errors
/// When the caller may not remove one of them.
pub(crate) fn natives(pass: &Pass, view: &View, set: &Set) -> Result<Vec<u128>, Denial> {
    let mut ids = Vec::new();
    for id in set.members(view) {
        let service =
            view.services.get(&ServiceId::from_raw(id)).map(|it| Place::of_service(&it.spec));
        let object = view.objects.get(&ObjectId::from_raw(id)).map(|it| Place::of_object(&it.spec));
        let Some(place) =
            service.or(object).map(|it| it.within(view)).filter(|it| pass.lens().shows(it))
        else {
            continue;
        };
        let source = place.resource.as_ref().and_then(|key| view.resources.get(key));
        if source.is_none_or(|it| is_own(pass, &it.spec)) {
            pass.rights().check(&Action::on_place(DELETE, &place))?;
            ids.push(id);
        }
    }
    Ok(ids)
}
