//! What a stored CustomResourceDefinition says about its kind. Each one is read once, and the schema of a version
//! only when an object needs it: most kinds of a large chart never get one.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use swarm_model::id::ObjectId;
use swarm_model::resource::{Resource, ResourceKey};
use swarm_model::view::View;

use crate::stored::{items, text};
use crate::structural::Schema;

pub(crate) const KIND: &str = "CustomResourceDefinition";

/// The names of a kind.
#[derive(Debug)]
pub(crate) struct Names {
    pub(crate) kind: String,
    pub(crate) list_kind: String,
    pub(crate) plural: String,
    /// All of them, as in `status.acceptedNames`.
    pub(crate) all: Value,
}

/// A custom kind.
#[derive(Debug)]
pub(crate) struct Definition {
    /// `PLURAL.GROUP`.
    pub(crate) name: String,
    pub(crate) names: Names,
    pub(crate) is_namespaced: bool,
    pub(crate) is_terminating: bool,
    pub(crate) versions: Vec<Arc<Version>>,
    pub(crate) storage: Arc<Version>,
    /// The webhook for conversions; null if the versions differ only in their names.
    pub(crate) webhook: Value,
    /// Changes with the `spec`.
    pub(crate) digest: u64,
    pub(crate) record: Arc<Resource>,
}

/// One version of a custom kind.
#[derive(Debug)]
pub(crate) struct Version {
    /// `GROUP/VERSION`.
    pub(crate) full: String,
    pub(crate) is_served: bool,
    pub(crate) has_status: bool,
    /// The paths of the subresource `scale`.
    pub(crate) scale: Option<Value>,
    pub(crate) columns: Value,
    /// The fields for selectors, like `spec.color`.
    pub(crate) selectable: Vec<String>,
    /// The warning for each request, if the version is deprecated.
    pub(crate) warning: Option<String>,
    /// The stored definition, and the place of the schema in it.
    source: (Arc<str>, std::ops::Range<usize>),
    schema: OnceLock<Schema>,
}

impl Version {
    /// The schema with its descriptions.
    pub(crate) fn whole_schema(&self) -> Value {
        let source = self.source.0.get(self.source.1.clone());
        serde_json::from_str(source.unwrap_or_default()).unwrap_or_default()
    }

    pub(crate) fn schema(&self) -> &Schema {
        self.schema.get_or_init(|| Schema::of(&self.whole_schema()))
    }

    fn read(body: &Arc<str>, [group, kind]: [&str; 2], fields: &Fields<'_>) -> Option<Arc<Self>> {
        let schema = Fields::of(fields.raw("schema")).0.get("openAPIV3Schema")?.get();
        let start = schema.as_ptr().addr() - body.as_ptr().addr();
        let (full, parts) =
            (format!("{group}/{}", text(&fields.get("name"))), fields.get("subresources"));
        let warning = (fields.get("deprecated") == true).then(|| {
            let own = fields.get("deprecationWarning").as_str().map(str::to_owned);
            own.unwrap_or_else(|| format!("{full} {kind} is deprecated"))
        });
        let path = |it: &Value| text(&it["jsonPath"]).trim_start_matches('.').to_owned();
        Some(Arc::new(Self {
            full,
            is_served: fields.get("served") == true,
            has_status: parts["status"].is_object(),
            scale: parts.get("scale").filter(|it| it.is_object()).cloned(),
            columns: fields.get("additionalPrinterColumns"),
            selectable: items(&fields.get("selectableFields")).iter().map(path).collect(),
            warning,
            source: (body.clone(), start..start + schema.len()),
            schema: OnceLock::new(),
        }))
    }
}

/// An object whose fields are parsed on demand.
#[derive(Default, Deserialize)]
struct Fields<'a>(#[serde(borrow)] BTreeMap<&'a str, &'a RawValue>);

impl<'a> Fields<'a> {
    fn of(json: &'a str) -> Self {
        serde_json::from_str(json).unwrap_or_default()
    }

    fn raw(&self, name: &str) -> &'a str {
        self.0.get(name).copied().map_or("", RawValue::get)
    }

    fn get(&self, name: &str) -> Value {
        serde_json::from_str(self.raw(name)).unwrap_or_default()
    }
}

/// Holds only results of a pure function, so all nodes of a process can share it.
static KNOWN: Mutex<BTreeMap<ObjectId, Arc<Definition>>> = Mutex::new(BTreeMap::new());

impl Definition {
    /// The established definition with this name.
    pub(crate) fn named(view: &View, name: &str) -> Option<Arc<Self>> {
        Self::of(view.resources.get(&ResourceKey::new(KIND, "", name))?)
    }

    /// The established definitions of one API group, or of all.
    pub(crate) fn all(view: &View, group: Option<&str>) -> Vec<Arc<Self>> {
        if group.is_none() {
            forget_removed();
        }
        records(view, group).filter_map(Self::of).collect()
    }

    fn of(record: &Arc<Resource>) -> Option<Arc<Self>> {
        let all = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
        let known = all().get(&record.id).filter(|it| Arc::ptr_eq(&it.record, record)).cloned();
        known.or_else(|| {
            let read = Arc::new(Self::read(record)?);
            forget_removed();
            all().insert(record.id, read.clone());
            Some(read)
        })
    }

    fn read(record: &Arc<Resource>) -> Option<Self> {
        let (name, body) = (&record.spec.key.name, &record.spec.body);
        let (root, (plural, group)) = (Fields::of(body), name.split_once('.')?);
        let (spec, status) = (Fields::of(root.raw("spec")), root.get("status"));
        if !has_condition(&status, "Established") || is_reserved(group) {
            return None;
        }
        let all = status["acceptedNames"].clone();
        let [kind, list_kind] = ["kind", "listKind"].map(|it| text(&all[it]).to_owned());
        let listed: Vec<Fields<'_>> = serde_json::from_str(spec.raw("versions")).ok()?;
        let versions = listed.iter().map(|it| Version::read(body, [group, &kind], it));
        let versions: Vec<_> = versions.collect::<Option<_>>()?;
        let mut digest = DefaultHasher::new();
        digest.write(root.raw("spec").as_bytes());
        Some(Self {
            name: name.clone(),
            names: Names { kind, list_kind, plural: plural.to_owned(), all },
            is_namespaced: spec.get("scope") == "Namespaced",
            is_terminating: has_condition(&status, "Terminating"),
            storage: versions[listed.iter().position(|it| it.get("storage") == true)?].clone(),
            versions,
            webhook: spec.get("conversion")["webhook"].clone(),
            digest: digest.finish(),
            record: record.clone(),
        })
    }
}

/// Frees the definitions that no view has any more.
fn forget_removed() {
    let mut all = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|_, it| Arc::strong_count(&it.record) > 1);
}

/// The stored definitions of one API group, or of all.
pub(crate) fn records<'a>(
    view: &'a View,
    group: Option<&'a str>,
) -> impl Iterator<Item = &'a Arc<Resource>> {
    let all = view.resources.of_kind(KIND, None);
    all.filter(move |it| {
        group.is_none() || it.spec.key.name.split_once('.').map(|it| it.1) == group
    })
}

/// Whether no definition may use an API group, because roles give rights in it to built-in resources.
pub(crate) fn is_reserved(group: &str) -> bool {
    swarm_access::resources::is_built_in(group)
}

pub(crate) fn has_condition(status: &Value, name: &str) -> bool {
    items(&status["conditions"]).iter().any(|it| it["type"] == name && it["status"] == "True")
}
