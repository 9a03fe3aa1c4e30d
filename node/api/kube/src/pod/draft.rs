//! The intermediate results of translating one pod.

use swarm_model::access::identity::Projection;
use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::runtime::{ConfigReference, Program, SecretReference};
use swarm_model::service::ServiceMode;

use crate::cursor::Cursor;
use crate::data::Content;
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
}

impl<'a> Pod<'a> {
    pub(super) fn new(world: &'a ObjectIndex<'a>, root: &Cursor<'a>, mode: ServiceMode) -> Self {
        let (root, spec) = (root.clone(), template(root).get("spec"));
        let (program, configs, volume_affinities) = Default::default();
        Self {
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

    /// Mounts a config or secret at `target`. Plain content becomes a new config, which is named after the
    /// workload with `source` as a suffix.
    pub(super) fn add_file(&mut self, target: String, source: &str, content: Content, mode: u32) {
        let (id, uid, version) = (ObjectId::default(), None, None);
        let gid = self.spec.get("securityContext.fsGroup").count();
        let mode = if gid.is_some() { mode | 0o440 } else { mode };
        match content {
            Content::Secret(name) => {
                let name = name.to_string();
                self.program.secrets.push(SecretReference {
                    secret: id,
                    name,
                    target,
                    uid,
                    gid,
                    mode,
                    version,
                });
            }
            Content::Plain(bytes) => {
                let key = self.root.key();
                let config = ConfigSpec::new(
                    key.part(self.world.view, source),
                    Default::default(),
                    bytes.into(),
                );
                let name = config.name.to_string();
                let config = Native::Object(config.into());
                if !self.configs.contains(&config) {
                    self.configs.push(config);
                }
                self.program.configs.push(ConfigReference {
                    config: id,
                    name,
                    target,
                    uid,
                    gid,
                    mode,
                    version,
                });
            }
        }
    }
}
