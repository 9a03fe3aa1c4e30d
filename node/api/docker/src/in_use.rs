//! Rewords "in use" errors so that they name the containers that keep an object from being removed. The errors of
//! the native API call these containers services or tasks.

use swarm_model::service::Service;

use super::error::Error;
use super::node::Node;

/// Maximum number of names in each list of containers or services in a message.
const NAMES_MAX: usize = 5;

/// If `error` says that `object` is in use, rewords the error to name the containers and services for which `uses`
/// returns true.
pub(crate) async fn explain(
    node: &Node,
    error: Error,
    object: &str,
    uses: impl Fn(&Service) -> bool,
) -> Error {
    if error.code != "in_use" {
        return error;
    }
    let services = node.ask().services(None).await.unwrap_or_default();
    let here = node.ask().containers().await.unwrap_or_default();
    let (mut own, mut others, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    for service in services.iter().map(|it| &it.service).filter(|it| !it.removing && uses(it)) {
        let names = match service.template.standalone() {
            None => &mut plain,
            Some(_) if here.iter().any(|it| it.service == service.id) => &mut own,
            Some(_) => &mut others,
        };
        // Only `swarm service rm` needs the cluster's name.
        let own = here.iter().find(|it| it.id == service.id.to_string());
        names.push(own.map_or_else(|| service.spec.name.to_string(), |it| it.name.clone()));
    }
    let parts = [
        part("container", &own, "", "docker rm --force"),
        part("container", &others, " of another node", "swarm service rm"),
        part("service", &plain, "", "docker service rm"),
    ];
    match parts.into_iter().flatten().collect::<Vec<_>>().join(", and by ") {
        users if users.is_empty() => error,
        users => Error { message: format!("{object} is in use by {users}"), ..error },
    }
}

fn part(kind: &str, names: &[String], place: &str, command: &str) -> Option<String> {
    let shown = &names[..names.len().min(NAMES_MAX)];
    let more = if shown.len() < names.len() { " …" } else { "" };
    let (plural, them) = if names.len() > 1 { ("s", "them") } else { ("", "it") };
    let (list, words) = (shown.join(", "), shown.join(" "));
    (!names.is_empty()).then(|| {
        format!("{kind}{plural} {list}{more}{place} (`{command} {words}{more}` removes {them})")
    })
}
