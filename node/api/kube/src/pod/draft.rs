//! The intermediate results of translating one pod.

use swarm_model::access::identity::Projection;
use swarm_model::inputs::{InputsSpec, ItemSpec, SourceSpec};
use swarm_model::runtime::Program;
use swarm_model::service::ServiceMode;

use crate::cursor::Cursor;
use crate::finding::missing_key;
use crate::names::Names as _;
use crate::names::pod_name;
use crate::native::Native;
use crate::object_index::{ObjectIndex, template};

/// A pod template that is being translated into a task template.
pub(crate) struct Pod<'a> {
    pub(super) world: &'a ObjectIndex<'a>,
    /// The workload that the pod template belongs to.
    pub(super) root: Cursor<'a>,
    pub(super) spec: Cursor<'a>,
    pub(super) mode: ServiceMode,
    /// The mounts, configs, secrets and groups of all the pod's containers.
    pub(super) program: Program,
    /// The configs that the pod needs. Each workload has its own configs.
    pub(super) configs: Vec<Native>,
    /// The node selectors of the pod's PersistentVolumes.
    pub(super) volume_affinities: Vec<Cursor<'a>>,
    /// The tokens and certificates in the pod's volumes.
    pub(super) projections: Vec<Projection>,
    pub(super) inputs: InputsSpec,
    /// The name of the first container.
    pub(super) first: &'a str,
    /// Whether the result is for the nodes of release 0.9.
    pub(super) is_older: bool,
}

impl<'a> Pod<'a> {
    pub(super) fn new(world: &'a ObjectIndex<'a>, root: &Cursor<'a>, mode: ServiceMode) -> Self {
        let (root, spec) = (root.clone(), template(root).get("spec"));
        let (program, configs, volume_affinities) = Default::default();
        let inputs = InputsSpec {
            group: spec.get("securityContext.fsGroup").count(),
            trusts_root: spec.get("securityContext.fsGroupChangePolicy").str() == "OnRootMismatch",
            ..InputsSpec::default()
        };
        Self {
            inputs,
            first: spec.get("containers").items().first().map_or("", |it| it.get("name").str()),
            is_older: false,
            world,
            root,
            spec,
            mode,
            program,
            configs,
            volume_affinities,
            projections: Vec::new(),
        }
    }

    /// The template for the pods' names, like `web-{{.Task.ID}}`.
    pub(super) fn name(&self) -> String {
        pod_name(&self.root.key().kind, &self.root.key().name)
    }

    /// The pod's init containers and containers.
    pub(super) fn containers(&self) -> Vec<Cursor<'a>> {
        [self.spec.get("initContainers").items(), self.spec.get("containers").items()].concat()
    }

    /// The value of `key`, or all values, of the ConfigMap or Secret that `at` names. What is missing is an
    /// error only if the pod cannot wait for it.
    pub(super) fn item(&self, kind: &str, at: &Cursor<'a>, key: Option<&Cursor<'a>>) -> ItemSpec {
        let name = at.get("secretName").given().unwrap_or_else(|| at.get("name"));
        let optional = at.get("optional").is_true();
        if name.non_empty().is_none() {
            at.refuse(format!("needs the name of a {kind}"));
        }
        if !optional
            && (self.is_older || !self.world.may_wait)
            && let Some((found, key)) = self.world.find(kind, &name, false).zip(key)
        {
            let has = |field: &&str| {
                found.for_reading().get(field).fields().iter().any(|it| it.0 == key.str())
            };
            if !["data", "stringData", "binaryData"].iter().any(has) {
                key.refuse(missing_key(&found.key().title(), key.str()));
            }
        }
        let source = Some(SourceSpec { kind: kind.to_owned(), name: name.str().to_owned() });
        ItemSpec { source, key: key.map(|it| it.str().to_owned()), optional, ..ItemSpec::default() }
    }
}
