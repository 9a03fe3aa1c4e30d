//! Sets and stacks: groups of objects that are declared together, and pruned together.

use swarm_model::feature::Feature;
use swarm_model::name::Name;
use swarm_model::owner::Owner;
use swarm_model::released_labels::{SET_LABEL, STACK_LABEL};
use swarm_model::view::View;

/// The group that a declaration's new objects belong to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Set {
    /// A set of `swarm apply --set`.
    Named(Name),
    /// A stack.
    Stack(Name),
}

impl Set {
    /// The ids of the services and named objects in the set.
    pub fn members(&self, view: &View) -> impl Iterator<Item = u128> {
        let (Self::Named(name) | Self::Stack(name)) = self;
        let services =
            view.services_with(Feature::Set(name.as_str())).filter(|it| self.has(&it.spec.owner));
        let objects =
            view.objects_with(Feature::Set(name.as_str())).filter(|it| self.has(it.spec.owner()));
        services.map(|it| it.id.raw()).chain(objects.map(|it| it.id.raw()))
    }

    pub(crate) fn has(&self, owner: &Owner) -> bool {
        match self {
            Self::Named(name) => owner.set.as_deref() == Some(name.as_str()),
            Self::Stack(name) => owner.stack.as_deref() == Some(name.as_str()),
        }
    }
}

/// Puts a new object into `set`. An existing object, whose owner is `before`, stays in the set that it is in.
///
/// # Errors
/// The object belongs to another set.
pub(crate) fn keep_set(
    owner: &mut Owner,
    before: Option<&Owner>,
    set: Option<&Set>,
) -> Result<(), String> {
    (owner.set, owner.stack) = match (before, set) {
        (Some(before), _) => {
            (before.set.clone(), before.stack.clone().filter(|_| before.set.is_none()))
        }
        (None, Some(Set::Named(name))) => (Some(name.to_string()), None),
        (None, Some(Set::Stack(name))) => (None, Some(name.to_string())),
        (None, None) => (None, None),
    };
    let (kind, name, label) = match (&owner.set, &owner.stack) {
        _ if set.is_none_or(|set| set.has(owner)) => return Ok(()),
        (Some(name), _) => ("set", name, SET_LABEL),
        (None, Some(name)) => ("stack", name, STACK_LABEL),
        (None, None) => return Ok(()),
    };
    Err(format!("it belongs to the {kind} {name}: declare it there, or change its label {label}"))
}
