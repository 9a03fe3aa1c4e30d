//! The state of an object at the start of a write.

use std::sync::Arc;

use serde_json::Value;
use swarm_kube::links;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;
use swarm_native::Reading;

use crate::edit::Existing;
use crate::excerpt::Excerpt;
use crate::node::Node;
use crate::reply::Error;
use crate::resource::Target;
use crate::snapshot::{Record, Snapshot};
use crate::{secret, show, stored, versions};

pub(crate) struct Current {
    pub(crate) reading: Reading,
    /// `None` for an object that is missing, or that the cluster derives.
    pub(crate) record: Option<Arc<Resource>>,
    /// The object in the version of the request. `declared` is null without a snapshot.
    pub(crate) old: Option<Existing>,
    /// `None` if the object is stored without a translation.
    pub(crate) snapshot: Option<Snapshot>,
}

/// Whether a write of the object affects no other.
pub(crate) fn is_plain(node: &Node, view: &View, key: &ResourceKey) -> bool {
    let is_unused = || {
        view.resources.linked(&links::uses(key)).next().is_none()
            && view.objects_owned_by(key).next().is_none()
    };
    (swarm_kube::is_plain(&key.kind) || key.kind == "ConfigMap" && is_unused())
        && node.0.backend().view().is_migrated
}

/// The part of the state that shows one object.
pub(crate) fn snapshot(reading: &Reading, target: &Target) -> Snapshot {
    Snapshot::new(reading, &Excerpt::about(reading.view(), &target.key()))
}

pub(crate) fn record<'a>(snapshot: &'a Snapshot, target: &Target) -> Option<&'a Record> {
    let id = snapshot.view.resources.get(&target.key())?.id;
    snapshot.records.iter().find(|it| it.id == id)
}

/// Converts an object to the version of `resource`.
pub(crate) async fn convert(
    node: &Node,
    resource: &crate::resource::Resource,
    object: &mut Value,
) -> Result<(), Error> {
    Box::pin(versions::convert_all(node, resource, std::slice::from_mut(object))).await
}

impl Current {
    pub(crate) async fn read(node: &Node, target: &Target) -> Result<Self, Error> {
        let (reading, key) = (node.read_cluster().await?.migrated(), target.key());
        let record = reading.view().resources.get(&key).cloned();
        let snapshot = (!is_plain(node, reading.view(), &key)).then(|| snapshot(&reading, target));
        let mut old = match (&snapshot, &record) {
            (None, None) => None,
            (None, Some(it)) => Some(Existing { declared: Value::Null, shown: stored::object(it) }),
            (Some(_), Some(it)) if show::is_as_stored(&key.kind) => {
                Some(Existing { declared: stored::body(it), shown: stored::object(it) })
            }
            (Some(snapshot), _) => show::find(snapshot, target).map(|shown| {
                let head = || crate::edit::head(&shown);
                let declared = self::record(snapshot, target)
                    .map_or_else(head, |it| show::declared(snapshot, it));
                // The first change of a provisioned PersistentVolume stores all of it.
                let is_whole = key.kind == "PersistentVolume" && record.is_none();
                Existing { declared: if is_whole { shown.clone() } else { declared }, shown }
            }),
        };
        if let Some(old) = &mut old {
            convert(node, &target.resource, &mut old.shown).await?;
            if key.kind == "Secret" {
                secret::reveal(node, &mut old.shown).await?;
                stored::set(&mut old.declared, &["data"], old.shown["data"].clone());
            }
        }
        Ok(Self { reading, record, old, snapshot })
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        self.reading.view()
    }

    pub(crate) fn shown(&self) -> Option<&Value> {
        self.old.as_ref().map(|it| &it.shown)
    }

    /// The object, if the cluster derives it and no client can remove it.
    pub(crate) fn derived(&self, target: &Target) -> Option<Value> {
        let kind = target.resource.kind();
        if self.record.is_some()
            || !matches!(kind, "Endpoints" | "EndpointSlice" | "Event" | "Service")
        {
            return None;
        }
        let found = show::find(&snapshot(&self.reading, target), target)?;
        Some(versions::convert(found, target.resource.version()))
    }
}
