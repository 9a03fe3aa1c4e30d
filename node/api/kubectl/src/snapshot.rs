//! Reads the state of the cluster through the native API.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use swarm_kube::{OWNER_LABEL, Recorded, State};
use swarm_model::balancer::BalancerSpec;
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::kind::{Declaration, ObjectSpec};
use swarm_model::meta::Meta;
use swarm_model::network::NetworkSpec;
use swarm_model::secret::SecretSpec;
use swarm_model::volume::VolumeSpec;
use swarm_node::api::types::{NodeEntry, ServiceEntry, TaskEntry};

use crate::node::{Node, bytes, parse};
use crate::reply::Error;

/// An object as the native API shows it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry<S> {
    #[serde(rename = "ID")]
    id: ObjectId,
    meta: Meta,
    spec: S,
}

/// An applied object, with the id and the version of its record.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) object: Recorded,
    pub(crate) id: ObjectId,
    pub(crate) meta: Meta,
}

/// The records and native objects that one request works with.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// Everything in it is at least as new as this revision.
    pub(crate) revision: u64,
    pub(crate) records: Vec<Record>,
    pub(crate) objects: Vec<ObjectSpec>,
    pub(crate) services: Vec<ServiceEntry>,
    pub(crate) tasks: Vec<TaskEntry>,
    pub(crate) nodes: Vec<NodeEntry>,
}

impl Snapshot {
    /// Reads the state. Records are read first, so the native objects are at least as new as their records.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn read(node: &Node) -> Result<Self, Error> {
        let filters = format!("%7B%22label%22%3A%5B%22{OWNER_LABEL}%22%5D%7D");
        let answer = node.open(&format!("/v1/configs?filters={filters}")).await?;
        let revision =
            answer.headers().get("swarm-revision").and_then(|it| it.to_str().ok()?.parse().ok());
        let configs: Vec<Entry<ConfigSpec>> = parse(&bytes(answer).await?)?;
        let record = |it: &Entry<ConfigSpec>| {
            Some(Record { object: Recorded::of(&it.spec)?, id: it.id, meta: it.meta })
        };
        let records = configs.iter().filter_map(record).collect();
        let mut objects: Vec<ObjectSpec> = configs.into_iter().map(|it| it.spec.into()).collect();
        objects.extend(specs::<SecretSpec>(&node.get("/v1/secrets").await?)?);
        objects.extend(specs::<VolumeSpec>(&node.get("/v1/volumes").await?)?);
        objects.extend(specs::<NetworkSpec>(&node.get("/v1/networks").await?)?);
        objects.extend(specs::<BalancerSpec>(&node.get("/v1/balancers").await?)?);
        let mut services: Vec<ServiceEntry> = parse(&node.get("/v1/services").await?)?;
        services.retain(|it| !it.service.removing);
        let tasks = parse(&node.get("/v1/tasks").await?)?;
        let nodes = parse(&node.get("/v1/nodes").await?)?;
        Ok(Self {
            revision: revision.unwrap_or_default(),
            records,
            objects,
            services,
            tasks,
            nodes,
        })
    }

    /// The state for a translation.
    pub(crate) fn state(&self) -> State {
        let services = self.services.iter().map(|it| (*it.service.spec).clone()).collect();
        State { objects: self.objects.clone(), services, nodes: self.nodes.len() }
    }

    /// The service of a workload.
    pub(crate) fn service(&self, record: &Record) -> Option<&ServiceEntry> {
        let owner = record.owner();
        self.services.iter().find(|it| it.service.spec.labels.get(OWNER_LABEL) == Some(&owner))
    }

    /// The balancer of a Service.
    pub(crate) fn balancer(&self, record: &Record) -> Option<&BalancerSpec> {
        self.objects.iter().filter_map(BalancerSpec::of).find(|it| it.name == record.object.native)
    }
}

impl Record {
    /// The text at a JSON pointer; empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.object.json.pointer(pointer).and_then(|it| it.as_str()).unwrap_or_default()
    }

    pub(crate) fn kind(&self) -> &str {
        self.text("/kind")
    }

    pub(crate) fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    pub(crate) fn namespace(&self) -> &str {
        self.text("/metadata/namespace")
    }

    fn owner(&self) -> String {
        [self.kind(), self.namespace(), self.name()].join("/")
    }
}

fn specs<S: DeserializeOwned + Into<ObjectSpec>>(body: &[u8]) -> Result<Vec<ObjectSpec>, Error> {
    Ok(parse::<Vec<Entry<S>>>(body)?.into_iter().map(|it| it.spec.into()).collect())
}
