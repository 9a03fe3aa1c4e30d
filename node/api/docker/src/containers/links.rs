//! `--link`: an alias for another container. Only the container that has the link knows the alias.
//!
//! A link points to a name, not to an address, so the link still works after its target has restarted. For the
//! same reason, the environment variables of a link contain the alias, whereas Docker puts the target's address
//! into them.

use std::collections::BTreeMap;

use swarm_model::name::Name;
use swarm_model::ordering::{IntoMap as _, OrderBy as _};
use swarm_model::runtime::NetworkReference;
use swarm_model::template::plain;
use swarm_native::types::ContainerEntry;
use swarm_runtime::standalone_options::Link;

use super::find;
use super::summary::annotation;
use crate::error::Error;
use crate::networks::BRIDGE;
use crate::node::Node;

/// Splits a link into name and alias. A link is written as `NAME[:ALIAS]`, or as `docker inspect` shows it:
/// `/NAME:/CONTAINER/ALIAS`.
fn split(text: &str) -> Result<(&str, &str), Error> {
    let (name, alias) = text.split_once(':').unwrap_or((text, text));
    let alias = alias.rsplit('/').next().unwrap_or(alias);
    alias.parse::<Name>().map_err(|error| Error::invalid(format!("link {text}: {error}")))?;
    Ok((name.trim_start_matches('/'), alias))
}

/// Resolves the links in `texts`. `own` is the name of the container that has the links, and `networks` are its
/// networks. As in Docker, a missing target is an error only in the default network, and only links in that
/// network set environment variables.
pub(super) async fn resolve(
    node: &Node,
    texts: &[String],
    (own, networks): (&str, &[NetworkReference]),
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<String, Link>, Error> {
    // Each link copies the environment of its target.
    if texts.len() > 256 {
        return Err(Error::invalid("a container has at most 256 links"));
    }
    let mut links = BTreeMap::new();
    let is_default = networks.iter().any(|it| it.name == BRIDGE);
    for text in texts {
        let (name, alias) = split(text)?;
        let mut link = Link { name: name.to_owned(), ..Link::default() };
        let mut is_reached = !networks.is_empty();
        match find(node, name).await {
            Ok(target) => {
                let theirs = &target.task_template.runtime.program().networks;
                is_reached =
                    theirs.iter().any(|it| networks.iter().any(|own| own.network == it.network));
                if is_default {
                    link.variables = variables(&target, own, alias);
                }
                link.name = target.service_name;
            }
            Err(error) if error.is_not_found() && !is_default => {}
            // Clients would read a 404 as "image not found".
            Err(error) if error.is_not_found() => {
                return Err(Error::invalid(format!(
                    "could not get container for {name}: {}",
                    error.message
                )));
            }
            Err(error) => return Err(error),
        }
        if !is_reached {
            warnings.push(format!(
                "the link {text} does not work until both containers share a network"
            ));
        }
        links.insert(alias.to_owned(), link);
    }
    Ok(links)
}

/// The environment variables that describe the `target` of a link: the target's own variables, and its exposed
/// ports.
pub(super) fn variables(
    target: &ContainerEntry,
    own: &str,
    alias: &str,
) -> BTreeMap<String, String> {
    let mut all = BTreeMap::from([("NAME".to_owned(), format!("/{own}/{alias}"))]);
    let env = target.task_template.runtime.program().env.iter();
    let env = env.filter(|(name, _)| !matches!(name.as_str(), "HOME" | "PATH"));
    all.extend(env.map(|(name, value)| (format!("ENV_{name}"), plain(value))));
    let exposed = annotation(target, "Config.ExposedPorts").unwrap_or_default();
    let exposed = exposed.as_object().into_iter().flat_map(|ports| ports.keys());
    let mut ports: Vec<_> = exposed.filter_map(|port| port.split_once('/')).collect();
    ports.order_by_key(|(number, protocol)| (number.parse::<u16>().ok(), *protocol));
    for (number, protocol) in ports {
        let (name, url) = (
            format!("PORT_{number}_{}", protocol.to_uppercase()),
            format!("{protocol}://{alias}:{number}"),
        );
        for (part, value) in
            [("", &*url), ("_ADDR", alias), ("_PORT", number), ("_PROTO", protocol)]
        {
            all.insert(format!("{name}{part}"), value.to_owned());
        }
        all.entry("PORT".to_owned()).or_insert(url);
    }
    let prefix = alias.to_uppercase().replace('-', "_");
    all.into_iter().map(|(name, value)| (format!("{prefix}_{name}"), value)).into_map()
}
