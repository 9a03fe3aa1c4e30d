//! What the routes ask of the leader for each host. Pure.

use std::collections::BTreeMap;

use swarm_model::config::Data;
use swarm_model::id::ObjectId;

use swarm_model::name::Name;
use swarm_model::namespace::Namespace;
use swarm_model::route::RoutingSpec;

use swarm_model::view::View;

/// Keeps the record of a host small. Routes with further files answer 503.
const PASSWORD_FILES_MAX: usize = 32;

/// The id of a secret, and its sealed content.
pub(super) type Sealed = (ObjectId, Data);

#[derive(Debug, PartialEq)]
pub(super) struct Wishes {
    pub(super) hosts: BTreeMap<String, Wish>,
    pub(super) settings: RoutingSpec,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Wish {
    pub(super) has_acme: bool,
    /// The parts of the user's own certificate; `None` for a secret that is gone.
    pub(super) certificate: Vec<Option<Sealed>>,
    /// The files of `htpasswd`, by [`password_key`].
    pub(super) passwords: BTreeMap<String, Sealed>,
}

/// Several namespaces can have routes for all hosts.
pub(super) fn password_key(namespace: &Namespace, secret: &Name) -> String {
    format!("{namespace}/{secret}")
}

impl Wishes {
    pub(super) fn of(view: &View) -> Self {
        let mut hosts = BTreeMap::<_, Wish>::new();
        for (holder, route) in view.routes() {
            let sealed = |name| {
                view.route_secret(holder.namespace(), name).map(|(id, data)| (id, data.clone()))
            };
            let wish = hosts.entry(route.certificate_host().to_owned()).or_default();
            wish.has_acme |= !route.no_acme;
            if wish.certificate.is_empty() {
                wish.certificate = route.certificate_secrets.iter().map(sealed).collect();
            }
            let passwords = route
                .password_secret
                .as_ref()
                .filter(|_| wish.passwords.len() < PASSWORD_FILES_MAX)
                .into_iter();
            wish.passwords.extend(
                passwords
                    .filter_map(|it| Some((password_key(holder.namespace(), it), sealed(it)?))),
            );
        }
        Self { hosts, settings: view.routing() }
    }
}
