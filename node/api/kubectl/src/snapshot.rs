//! Snapshots: an excerpt of the state at one revision, with parsed records. A record is the resource of an applied
//! Kubernetes object. A snapshot is immutable.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use swarm_kube::{History, PodMetadata, Recorded, workload_of};
use swarm_model::balancer::BalancerSpec;
use swarm_model::id::{ObjectId, ServiceId};
use swarm_model::kind::{Declaration, Kind};
use swarm_model::meta::{Meta, Revision};
use swarm_model::node::Reachability;
use swarm_model::object::Object;
use swarm_model::resource::Resource;
use swarm_model::resource::ResourceKey;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_state::DesiredState;
use swarm_model::view::View;
use swarm_native::Reading;
use swarm_native::types::{NodeEntry, ServiceEntry, TaskEntry};

use crate::excerpt::Excerpt;
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::rollout::Rollout;

/// An applied object, with the id and the version of its record. A native service, which is a service that does
/// not come from a manifest, has a synthetic record with the service's own id and version.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) object: Arc<Recorded>,
    pub(crate) id: ObjectId,
    pub(crate) meta: Meta,
    /// The index of a workload's service in the snapshot's list of services.
    service: Option<usize>,
    origin: Origin,
    rollout: OnceLock<Rollout>,
    pod_metadata: OnceLock<PodMetadata>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    Manifest,
    DryRun,
    Native,
}

/// The records and native objects of one revision. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot(Arc<Contents>);

/// The contents of a [`Snapshot`].
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) revision: u64,
    pub(crate) view: Arc<View>,
    /// The records, sorted by id.
    pub(crate) records: Vec<Record>,
    /// Synthetic records for the services that do not come from manifests, sorted by name.
    natives: Vec<Record>,
    /// The deleted workloads whose services are still being removed, or are orphaned.
    deleted: Vec<(ServiceId, Record)>,
    pub(crate) services: Vec<ServiceEntry>,
    /// The tasks, sorted by the id of their service and then by slot.
    pub(crate) tasks: Vec<TaskEntry>,
    /// Empty without `has_cluster`.
    pub(crate) nodes: Vec<NodeEntry>,
    pub(crate) volumes: Vec<Arc<Object>>,
    /// Whether the objects of the cluster itself belong to the snapshot.
    pub(crate) has_cluster: bool,
}

/// Whether a service has outlived its workload.
fn is_left(view: &View, service: &Service) -> bool {
    service.spec.is_orphaned
        && service.spec.owner.resource.as_ref().is_some_and(|it| view.resources.get(it).is_none())
}

impl Deref for Snapshot {
    type Target = Contents;

    fn deref(&self) -> &Contents {
        &self.0
    }
}

impl Snapshot {
    /// The workloads, Services, claims and budgets of a namespace, or of all if `namespace` is empty. Without a
    /// quorum, they come from the local state, and the response gets a warning.
    ///
    /// # Errors
    /// When the node has not received the state of its cluster yet.
    pub(crate) async fn within(node: &Node, namespace: &str) -> Result<Self, Error> {
        let reading = node.read_cluster().await?.migrated();
        let excerpt = Excerpt::within(reading.view(), Some(namespace).filter(|it| !it.is_empty()));
        Ok(Self::new(&reading, &excerpt))
    }

    /// The part of the state that a request with this method needs for one object, and the reading that has it.
    pub(crate) async fn about(
        node: &Node,
        method: &http::Method,
        target: &Target,
    ) -> Result<(Self, Reading), Error> {
        let reading = node.read_cluster().await?.migrated();
        let (view, key) = (reading.view(), target.key());
        let mut excerpt = Excerpt::about(view, &key);
        // The deletion of data depends on the pods that use it.
        if method == http::Method::DELETE
            && matches!(&*key.kind, "Namespace" | "PersistentVolumeClaim")
        {
            let namespace = if key.namespace.is_empty() { &key.name } else { &key.namespace };
            let own = std::mem::replace(&mut excerpt, Excerpt::within(view, Some(namespace)));
            excerpt.resources.extend(own.resources);
        }
        Ok((Self::new(&reading, &excerpt), reading))
    }

    /// Waits until this node's state is newer than `revision`; false when the daemon shuts down.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub(crate) async fn wait(node: &Node, revision: u64) -> bool {
        node.0.replica().wait(Revision(revision)).await
    }

    pub(crate) fn new(reading: &Reading, excerpt: &Excerpt) -> Self {
        let (view, (services, tasks)) =
            (reading.view().clone(), reading.entries(&excerpt.services));
        let record = |it: &Arc<Resource>| {
            let object = Arc::new(Recorded::of(&it.spec, &view)?);
            let service = view
                .services_owned_by(Some(&it.spec.key))
                .min_by_key(|it| it.spec.name != object.native);
            let at = service
                .and_then(|own| services.binary_search_by_key(&own.id, |it| it.service.id).ok());
            Some(Record::new(object, it.id, it.meta, at))
        };
        let records: Vec<Record> = excerpt.resources.values().filter_map(record).collect();
        let recorded: BTreeSet<usize> = records.iter().filter_map(|it| it.service).collect();
        let native = |(at, entry): (usize, &ServiceEntry)| {
            let service = &entry.service;
            // Standalone containers are stored as services, but users do not see them as services.
            if recorded.contains(&at)
                || is_left(&view, service)
                || service.template.standalone().is_some()
            {
                return None;
            }
            let id = ObjectId::from_raw(service.id.raw());
            let (json, native) = (workload_of(&service.spec), service.spec.name.clone());
            let object = Arc::new(Recorded { json, native, waits: false });
            Some(Record {
                origin: Origin::Native,
                ..Record::new(object, id, service.meta, Some(at))
            })
        };
        let natives = services.iter().enumerate().filter_map(native).collect();
        let removing = excerpt
            .services
            .iter()
            .filter_map(|id| view.services.get(id))
            .filter(|it| it.removing || is_left(&view, it));
        let deleted =
            removing.filter_map(|it| Some((it.id, Record::deleted(&view, it)?))).collect();
        let revision = view.revision.0;
        let nodes = if excerpt.has_cluster { reading.nodes() } else { Vec::new() };
        Self(Arc::new(Contents {
            revision,
            view,
            records,
            natives,
            deleted,
            services,
            tasks,
            nodes,
            volumes: excerpt.volumes.values().cloned().collect(),
            has_cluster: excerpt.has_cluster,
        }))
    }

    /// The objects of a kind.
    pub(crate) fn of_kind<'a>(&'a self, kind: &str) -> impl Iterator<Item = &'a Record> {
        self.records.iter().chain(&self.natives).filter(move |it| it.kind() == kind)
    }

    /// The workloads: the Kubernetes objects for which a swarm service exists.
    pub(crate) fn workloads(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|it| it.service.is_some()).chain(&self.natives)
    }

    /// The service of a workload.
    pub(crate) fn service(&self, record: &Record) -> Option<&ServiceEntry> {
        self.services.get(record.service?)
    }

    /// The tasks of a workload, sorted by slot.
    pub(crate) fn tasks_of(&self, record: &Record) -> &[TaskEntry] {
        let Some(id) = self.service(record).map(|it| it.service.id) else { return &[] };
        self.tasks_of_service(id)
    }

    /// The tasks that have not ended yet although their workload was deleted, each with the workload's record.
    pub(crate) fn terminating(&self) -> impl Iterator<Item = (&Record, &TaskEntry)> {
        self.deleted.iter().flat_map(|(id, record)| {
            let tasks = self.tasks_of_service(*id).iter();
            let tasks = tasks.filter(|it| {
                it.task.holds_node() && !self.is_abandoned(&it.task) || it.task.is_pinned()
            });
            tasks.map(move |it| (record, it))
        })
    }

    /// Whether the pod of a task is ready. A pod on a node that is down is not ready, because the status of its
    /// task is outdated.
    pub(crate) fn is_ready(&self, task: &Task) -> bool {
        task.takes_work() && !self.is_on_down_node(task)
    }

    /// Whether a task should stop, but its node is down. Such a task is not shown as a pod. The cluster does not
    /// wait for the task, and a client that waits for the pod to disappear would hang until the node returns.
    pub(crate) fn is_abandoned(&self, task: &Task) -> bool {
        task.desired > DesiredState::Running && task.holds_node() && self.is_on_down_node(task)
    }

    fn is_on_down_node(&self, task: &Task) -> bool {
        self.down_node(task).is_some()
    }

    /// The host name of a task's node, if that node is down.
    pub(crate) fn down_node(&self, task: &Task) -> Option<&str> {
        let node = self.view.nodes.get(&task.node?)?;
        let is_down = node.status.reachability == Reachability::Down;
        is_down.then_some(node.description.hostname.as_str())
    }

    fn tasks_of_service(&self, id: ServiceId) -> &[TaskEntry] {
        let rest = &self.tasks[self.tasks.partition_point(|it| it.task.service < id)..];
        &rest[..rest.partition_point(|it| it.task.service == id)]
    }

    /// Whether a workload's service lags behind the workload's record. This happens while the workload waits for
    /// missing objects.
    pub(crate) fn is_behind(&self, record: &Record) -> bool {
        let service = self.service(record).map(|it| &it.service);
        record.object.waits && service.is_none_or(|it| it.meta.version < record.meta.version)
    }

    /// The rollout history of a workload: its pod templates, which Kubernetes calls revisions.
    pub(crate) fn rollout<'a>(&self, record: &'a Record) -> &'a Rollout {
        record.rollout.get_or_init(|| {
            let service = self.service(record).map(|it| &it.service);
            if let Some(service) = service.filter(|_| record.is_native()) {
                return Rollout::native(&self.view, service);
            }
            let history = History::of(&record.object.json, &self.view);
            let is_behind = record.origin == Origin::DryRun || self.is_behind(record);
            Rollout::recorded(&history, &self.view, service, is_behind)
        })
    }

    /// The labels and annotations that were added to single pods of a workload.
    pub(crate) fn pod_metadata<'a>(&self, record: &'a Record) -> &'a PodMetadata {
        record.pod_metadata.get_or_init(|| PodMetadata::of(&record.object.json, &self.view))
    }

    /// The balancer that implements a Kubernetes Service.
    pub(crate) fn balancer(&self, record: &Record) -> Option<&BalancerSpec> {
        BalancerSpec::of(
            &self.view.object_in(&record.key().home(), Kind::Balancer, &record.object.native)?.spec,
        )
    }
}

impl Record {
    pub(crate) fn key(&self) -> ResourceKey {
        ResourceKey::new(self.kind(), self.namespace(), self.name())
    }

    fn new(object: Arc<Recorded>, id: ObjectId, meta: Meta, service: Option<usize>) -> Self {
        let (rollout, pod_metadata) = Default::default();
        Self { object, id, meta, service, origin: Origin::Manifest, rollout, pod_metadata }
    }

    /// A synthetic record for the workload of a service that is being removed; `None` for a Pod or a native
    /// service.
    fn deleted(view: &View, service: &Service) -> Option<Self> {
        let owner = service.spec.owner.resource.as_ref().filter(|it| it.kind != "Pod")?;
        let mut json = workload_of(&service.spec);
        json["kind"] = owner.kind.as_str().into();
        json["metadata"]["namespace"] = owner.namespace.as_str().into();
        json["metadata"]["name"] = owner.name.as_str().into();
        let object = Arc::new(Recorded { json, native: service.spec.name.clone(), waits: false });
        let record = Self::new(object, ObjectId::from_raw(service.id.raw()), service.meta, None);
        Some(Self { rollout: Rollout::native(view, service).into(), ..record })
    }

    /// This record as a dry run would change it.
    pub(crate) fn planned(&self, json: serde_json::Value) -> Self {
        let object = Arc::new(Recorded { json, ..Recorded::clone(&self.object) });
        Self { origin: Origin::DryRun, ..Self::new(object, self.id, self.meta, self.service) }
    }

    /// Whether this record stands for a service that does not come from a manifest.
    pub(crate) fn is_native(&self) -> bool {
        self.origin == Origin::Native
    }

    /// The text at a JSON pointer; empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        self.object.json.pointer(pointer).and_then(|it| it.as_str()).unwrap_or_default()
    }

    pub(crate) fn kind(&self) -> &str {
        self.object.json["kind"].as_str().unwrap_or_default()
    }

    pub(crate) fn name(&self) -> &str {
        self.object.json["metadata"]["name"].as_str().unwrap_or_default()
    }

    pub(crate) fn namespace(&self) -> &str {
        self.object.json["metadata"]["namespace"].as_str().unwrap_or_default()
    }
}

#[cfg(test)]
pub(crate) mod testing;
