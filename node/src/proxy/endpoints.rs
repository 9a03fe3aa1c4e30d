//! The endpoints of a task: the loopback addresses at which the task reaches the services in its networks. The
//! task gets them in two forms: as lines of a file, and as environment variables. Pure.

use std::collections::BTreeMap;
use std::net::SocketAddrV4;

use swarm_model::ordering::IntoMap as _;

/// The loopback address for each name and port in the networks of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Endpoints(pub(super) BTreeMap<(String, u16), SocketAddrV4>);

impl Endpoints {
    /// A line like `api:9000 127.130.4.7:12377` for each endpoint.
    pub(super) fn lines(&self) -> String {
        self.0.iter().map(|((name, port), at)| format!("{name}:{port} {at}\n")).collect()
    }

    /// A variable like `SWARM_ENDPOINT_API_9000` for each endpoint. Names that would map to the same variable,
    /// such as `a-b` and `a.b`, get no variable.
    pub(super) fn variables(&self) -> BTreeMap<String, String> {
        let mut all: BTreeMap<String, Option<String>> = BTreeMap::new();
        for ((name, port), at) in &self.0 {
            let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
            let entry = all.entry(format!("SWARM_ENDPOINT_{name}_{port}"));
            entry.and_modify(|shared| *shared = None).or_insert_with(|| Some(at.to_string()));
        }
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).into_map()
    }
}
