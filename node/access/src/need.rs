//! What a route demands of its caller, and the admission of a request to the route.

use crate::action::Action;
use crate::caller::Caller;
use crate::denial::Denial;
use crate::lens::{Lens, Selection};
use crate::resources::{CREATE, DELETE, NAMESPACES, OBJECTS, Resource, SERVICES, TASKS, UPDATE};
use crate::rights::Rights;

/// What a route demands of its caller. In addition, each change is judged by the objects that it touches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// Not even a credential.
    Nothing,
    /// A known caller.
    Login,
    /// A verb on a resource.
    Right(&'static str, Resource),
    /// A verb on at least one of several resources. A refusal names the first.
    AnyOf(&'static str, &'static [Resource]),
    /// The right to change something. The body decides which objects change.
    Edits,
    /// A known caller. The right depends on each entry's namespace and holder, so the handler asks for it.
    PerEntry(&'static str, Resource),
}

impl Need {
    fn changes_a_namespace(self) -> bool {
        self.action(&Selection::Global).is_some_and(|it| !it.is_read() && it.namespace.is_some())
    }

    /// The action for the audit log.
    pub fn action(self, selection: &Selection) -> Option<Action> {
        let namespace = selection.namespace();
        match self {
            Self::Nothing | Self::Login => None,
            Self::Right(verb, resource) => Some(Action::new(verb, resource, namespace.as_ref())),
            Self::AnyOf(verb, all) => Some(Action::new(verb, *all.first()?, namespace.as_ref())),
            Self::Edits => Some(Action::new(UPDATE, OBJECTS, namespace.as_ref())),
            Self::PerEntry(verb, resource) => Some(Action::new(verb, resource, None)),
        }
    }
}

/// Admits a request to a route of the native API or of Docker's, and returns what the request sees.
///
/// # Errors
/// When the caller lacks what the route needs.
pub fn admit(rights: &Rights, need: Need, selection: &Selection) -> Result<Lens, Denial> {
    let readable = || Lens::readable(rights, selection.clone());
    match need {
        Need::Nothing => Ok(readable()),
        _ if *rights.caller() == Caller::Anonymous => Err(Denial::Anonymous),
        Need::Login | Need::PerEntry(..) => Ok(readable()),
        // The same name can exist in several namespaces.
        _ if *selection == Selection::All && need.changes_a_namespace() => Err(Denial::Forbidden(
            "a change is made in one namespace, not in all: name it with -n".to_owned(),
        )),
        Need::Edits => {
            let typical = Action::new(CREATE, SERVICES, selection.namespace().as_ref());
            rights.check_place(&typical)?;
            if rights.writes() { Ok(readable()) } else { Err(rights.missing(&typical)) }
        }
        Need::AnyOf(verb, all) => {
            let mut results = all.iter().map(|it| admit(rights, Need::Right(verb, *it), selection));
            let first = results.next().expect("a route names at least one resource");
            first.or_else(|denial| results.find_map(Result::ok).ok_or(denial))
        }
        Need::Right(DELETE, NAMESPACES) if rights.removable().next().is_some() => Ok(Lens::WHOLE),
        // A drain or a report about a node concerns the objects of all namespaces.
        Need::Right(verb, resource) if !resource.is_namespaced => {
            let action = Action::new(verb, resource, selection.namespace().as_ref());
            rights.check(&action)?;
            if rights.tenant(action.namespace.as_ref()).is_some() {
                return Ok(readable());
            }
            // The removal of a node or an image must know everything that depends on it.
            Ok(if verb == DELETE { Lens::WHOLE } else { Lens::readable(rights, Selection::All) })
        }
        Need::Right(verb, resource) => {
            let action = Action::new(verb, resource, selection.namespace().as_ref());
            let Lens { namespaces, .. } = admit_named(rights, &action, action.namespace.is_none())?;
            let has_workloads = !rights.is_admin() && resource.name.starts_with(TASKS.name);
            Ok(Lens { namespaces, has_workloads, ..readable() })
        }
    }
}

/// Admits a request whose handler serves only what `action` names, as in the Kubernetes API. A request that
/// `spans_namespaces` is limited to the allowed ones instead of being refused.
///
/// # Errors
/// When the caller lacks the right.
pub fn admit_named(
    rights: &Rights,
    action: &Action,
    spans_namespaces: bool,
) -> Result<Lens, Denial> {
    let namespaces = rights.granted.namespaces(action);
    match namespaces.iter().flatten().next().filter(|_| spans_namespaces) {
        Some(one) => rights.check(&Action { namespace: Some(one.clone()), ..action.clone() })?,
        None => rights.check(action)?,
    }
    Ok(Lens { namespaces, ..Lens::WHOLE })
}

/// Admits a change of Kubernetes objects. Its translation reads the whole state: the network of the pods, floating
/// addresses, the binding of claims and the selectors of affinities span namespaces.
///
/// # Errors
/// When the caller may change nothing.
pub fn admit_translation(rights: &Rights) -> Result<Lens, Denial> {
    if !rights.writes() {
        return Err(rights.missing(&Action::new(UPDATE, OBJECTS, rights.home())));
    }
    Ok(Lens::WHOLE)
}
