//! Admits each request as the action that its method and path name, in the way of Kubernetes. The rule follows
//! from the path, so no handler can lack one. Only discovery, health and questions about oneself need no right.

use http::Method;
use swarm_access::Action;
use swarm_access::resources::{
    self, CREATE, DELETE, DELETE_COLLECTION, GET, LIST, PATCH, UPDATE, WATCH,
};

use crate::call::Call;
use crate::definition::Definition;
use crate::reply::Error;
use crate::resource::split_namespace;

/// The subresources that open a session, whatever the method is.
const SESSIONS: [&str; 3] = ["exec", "attach", "portforward"];
const ABOUT_ONESELF: [&str; 3] =
    ["selfsubjectreviews", "selfsubjectaccessreviews", "selfsubjectrulesreviews"];

/// Limits `call` to the objects that it names.
pub(crate) fn admit(call: &mut Call) -> Result<(), Error> {
    let path: Vec<&str> = call.path.iter().map(String::as_str).collect();
    // With an encoded slash, the router would read another API group from the path than this function does.
    if path.iter().any(|it| it.contains('/')) {
        return Err(Error::bad("a segment of the path contains a slash"));
    }
    if path.iter().any(|it| it.len() > swarm_kube::KEY_BYTES_MAX) {
        return Err(Error::bad("a segment of the path is too long"));
    }
    let (group, rest) = match &path[..] {
        ["api", _version, rest @ ..] => ("", rest),
        ["apis", group, _version, rest @ ..] => (*group, rest),
        _ => return Ok(()),
    };
    let is_custom = !resources::is_built_in(group);
    let (namespace, plural, rest) = match split_namespace(rest) {
        (_, []) => return Ok(()),
        ("", [plural]) if !is_custom && ABOUT_ONESELF.contains(plural) => return Ok(()),
        (namespace, [plural, rest @ ..]) => (namespace, *plural, rest),
    };
    let [name, part] = [0, 1].map(|at| rest.get(at).copied().unwrap_or_default());
    let verb = match call.method {
        _ if SESSIONS.contains(&part) => CREATE,
        Method::GET | Method::HEAD if part == "proxy" => GET,
        Method::GET if call.is("watch") => WATCH,
        Method::GET if name.is_empty() => LIST,
        Method::GET => GET,
        Method::POST => CREATE,
        Method::PATCH => PATCH,
        Method::DELETE if name.is_empty() => DELETE_COLLECTION,
        Method::DELETE => DELETE,
        _ => UPDATE,
    };
    // A list or watch that selects one name needs the right for that name only.
    let is_listing = name.is_empty() && (verb == LIST || verb == WATCH) && plural != "namespaces";
    let fields = crate::selector::fields(call.get("fieldSelector")).unwrap_or_default();
    let named = crate::filter::only_name(&fields).filter(|_| is_listing).unwrap_or(name);
    let action = action(verb, group, [namespace, plural, named, part]);
    let spans_namespaces = action.is_read()
        && namespace.is_empty()
        && name.is_empty()
        && match is_custom {
            true => Definition::named(
                &call.node.0.backend().definitions(),
                &format!("{plural}.{group}"),
            )
            .is_some_and(|it| it.is_namespaced),
            false => resources::is_namespaced(plural) || plural == "namespaces",
        };
    call.node.0 = call.node.0.admit_named(&action, spans_namespaces)?;
    // The handlers would apply these verbs to the whole object.
    if !matches!(part, "" | "proxy") && (verb == WATCH || verb == DELETE) {
        return Err(Error::unsupported(format!("the subresource {part} has no verb {verb}")));
    }
    if !action.is_read() && !SESSIONS.contains(&part) {
        call.node.0 = call.node.0.admit_translation()?;
    }
    Ok(())
}

/// The action on an object. Empty texts stand for missing parts.
pub(crate) fn action(
    verb: &str,
    group: &str,
    [namespace, plural, name, part]: [&str; 4],
) -> Action {
    let namespace = match plural {
        // A custom kind without namespaces is not served under the path of one.
        _ if !resources::is_built_in(group) => namespace,
        // The members of a namespace may read it, but not change it.
        "namespaces" if resources::READS.contains(&verb) => name,
        _ if resources::is_namespaced(plural) => namespace,
        _ => "",
    };
    let slash = if part.is_empty() { "" } else { "/" };
    Action {
        verb: verb.to_owned().into(),
        group: group.to_owned().into(),
        resource: format!("{plural}{slash}{part}").into(),
        name: (!name.is_empty()).then(|| name.to_owned()),
        namespace: namespace.parse().ok().filter(|_| !namespace.is_empty()),
    }
}
