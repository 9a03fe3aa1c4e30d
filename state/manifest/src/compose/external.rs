//! Finds the objects with `external: true` that services use. The translation cannot tell whether these objects
//! exist in the cluster.

use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::runtime::Program;
use swarm_model::service::ServiceSpec;

use super::diagnostic::Place;
use super::item::Item;
use super::objects::{Declared, Network, Objects, Volume};

/// An object that is used by a service of the stack but is not created by the stack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct External {
    /// Its kind.
    pub kind: Kind,
    /// The object's name in the cluster.
    pub name: Name,
    /// The position of the object's `external` key.
    pub place: Place,
}

/// The external objects of `file` that `services` use.
pub(super) fn used(file: &Item, objects: &Objects, services: &[ServiceSpec]) -> Vec<External> {
    let programs = || services.iter().map(|spec| spec.task_template.runtime.program());
    let mut found = Vec::new();
    for (key, network) in &objects.networks {
        if let Network::Cluster(network) = network
            && programs().flat_map(|it| &it.networks).any(|it| it.name == network.name.as_str())
        {
            found.extend(external(file, Kind::Network, key, network));
        }
    }
    for (key, volume) in &objects.volumes {
        if let Volume::Named(volume) = volume
            && programs().flat_map(Program::volumes).any(|it| it.name == volume.name.as_str())
        {
            found.extend(external(file, Kind::Volume, key, volume));
        }
    }
    // Configs and secrets need no filter, because `objects` contains only those that are used.
    found
        .extend(objects.configs.iter().flat_map(|(key, it)| external(file, Kind::Config, key, it)));
    found
        .extend(objects.secrets.iter().flat_map(|(key, it)| external(file, Kind::Secret, key, it)));
    found
}

fn external<S>(file: &Item, kind: Kind, key: &str, object: &Declared<S>) -> Option<External> {
    let place = file.field(&format!("{kind}s"))?.field(key)?.field("external")?.place.clone();
    object.spec.is_none().then(|| External { kind, name: object.name.clone(), place })
}

impl External {
    /// The message for an object that does not exist. For a volume, it is only a warning.
    pub fn missing(&self) -> String {
        let Self { kind, name, place } = self;
        let absent = format!("{place}: external: the {kind} {name} does not exist");
        match *kind == Kind::Volume {
            true => format!("{absent}, so its first task creates it without data"),
            false => format!("{absent}: create it with `swarm {kind} create`"),
        }
    }
}
