//! What Docker and this node have, as their APIs report it. Settings that are only passed on stay JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;
use swarm_model::config::Data;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::ordering::OrderBy as _;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::VolumeStatus;

use crate::client::{Client, Engine};
use crate::exit::Failure;

/// The name of the service that exists for a moment, to try a spec. A killed run may leave it behind.
pub(super) const TRIAL: &str = "adoption-trial";
/// The label with the service of a task's container.
const SERVICE_LABEL: &str = "com.docker.swarm.service.id";

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Info {
    pub(super) docker_root_dir: PathBuf,
    pub(super) security_options: Vec<String>,
    pub(super) swarm: Membership,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Membership {
    #[serde(rename = "NodeID")]
    pub(super) node: String,
    #[serde(rename = "ControlAvailable")]
    pub(super) is_manager: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Container {
    pub(super) id: String,
    name: String,
    pub(super) created: String,
    /// The image's id.
    pub(super) image: String,
    pub(super) state: State,
    pub(super) config: Value,
    pub(super) host_config: Value,
    pub(super) mounts: Vec<MountPoint>,
    pub(super) network_settings: NetworkSettings,
    /// The bytes that it has written outside of its mounts.
    pub(super) size_rw: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct State {
    pub(super) running: bool,
    pub(super) started_at: String,
    pub(super) exit_code: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct MountPoint {
    /// The volume; empty for other mounts.
    pub(super) name: String,
    pub(super) source: String,
    pub(super) destination: String,
    #[serde(rename = "RW")]
    pub(super) is_writable: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct NetworkSettings {
    pub(super) networks: BTreeMap<String, Value>,
}

impl Container {
    pub(super) fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// The id of the service, if this is the container of a task.
    pub(super) fn service(&self) -> Option<&str> {
        self.config["Labels"][SERVICE_LABEL].as_str()
    }

    pub(super) fn volumes(&self) -> impl Iterator<Item = &str> {
        self.mounts.iter().map(|it| it.name.as_str()).filter(|it| !it.is_empty())
    }
}

/// A service, secret, config or node.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Object {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) version: Value,
    pub(super) spec: Value,
    pub(super) endpoint: Value,
}

impl Object {
    pub(super) fn name(&self) -> &str {
        text(&self.spec["Name"])
    }

    /// A field of a service's `ContainerSpec`.
    pub(super) fn setting(&self, field: &str) -> &Value {
        &self.spec["TaskTemplate"]["ContainerSpec"][field]
    }

    /// The path that replaces this version of the object, which is one of the `kinds`.
    pub(super) fn update_path(&self, kinds: &str) -> String {
        format!("/{kinds}/{}/update?version={}", self.id, self.version["Index"])
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Task {
    #[serde(rename = "ServiceID")]
    pub(super) service: String,
    #[serde(rename = "NodeID")]
    pub(super) node: String,
    desired_state: String,
    status: Value,
}

impl Task {
    pub(super) fn is_wanted(&self) -> bool {
        matches!(&*self.desired_state, "ready" | "running")
    }

    pub(super) fn has_ended(&self) -> bool {
        let state = text(&self.status["State"]);
        matches!(state, "complete" | "shutdown" | "failed" | "rejected" | "remove" | "orphaned")
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Volume {
    pub(super) name: String,
    pub(super) driver: String,
    pub(super) mountpoint: PathBuf,
    pub(super) labels: BTreeMap<String, String>,
    pub(super) options: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct VolumeList {
    volumes: Vec<Volume>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Image {
    pub(super) id: String,
    pub(super) repo_tags: Vec<String>,
    pub(super) repo_digests: Vec<String>,
    pub(super) size: u64,
}

impl Image {
    pub(super) fn tags(&self) -> impl Iterator<Item = &str> {
        self.repo_tags.iter().map(String::as_str).filter(|it| !it.starts_with("<none>"))
    }
}

/// All that Docker has.
#[derive(Debug, Default)]
pub(super) struct Inventory {
    pub(super) info: Info,
    /// The oldest first, including those of tasks.
    pub(super) containers: Vec<Container>,
    pub(super) services: Vec<Object>,
    pub(super) tasks: Vec<Task>,
    pub(super) volumes: Vec<Volume>,
    pub(super) networks: Vec<Value>,
    pub(super) images: Vec<Image>,
    /// The id of the local image of each service, by the service's id.
    pub(super) service_images: BTreeMap<String, String>,
    /// Those that a running task has mounted here have their `Data`.
    pub(super) secrets: Vec<Object>,
    pub(super) configs: Vec<Object>,
    pub(super) node: Object,
}

impl Inventory {
    /// Asks Docker. `root` is the root directory as Docker's daemon sees it.
    pub(super) async fn read(docker: &Engine, info: Info, root: &Path) -> Result<Self, Failure> {
        let mut all = Self { info, ..Self::default() };
        for listed in docker.get::<Vec<Value>>("/containers/json?all=1").await? {
            let path = format!("/containers/{}/json?size=1", text(&listed["Id"]));
            all.containers.extend(docker.find::<Container>(&path).await?);
        }
        all.containers.order_by(|one, other| one.created.cmp(&other.created));
        all.volumes = docker.get::<VolumeList>("/volumes").await?.volumes;
        all.networks = docker.get("/networks").await?;
        all.images = docker.get("/images/json?all=1").await?;
        if all.info.swarm.is_manager {
            all.read_swarm(docker).await?;
            all.read_secrets(root);
        }
        Ok(all)
    }

    async fn read_swarm(&mut self, docker: &Engine) -> Result<(), Failure> {
        self.services = docker.get("/services").await?;
        self.tasks = docker.get("/tasks").await?;
        self.secrets = docker.get("/secrets").await?;
        self.configs = docker.get("/configs").await?;
        self.node = docker.get(&format!("/nodes/{}", self.info.swarm.node)).await?;
        for service in &self.services {
            // The list lacks the id by which services know the network `host`.
            for target in network_targets(&service.spec) {
                if self.networks.iter().all(|it| it["Id"] != target) {
                    self.networks
                        .extend(docker.find::<Value>(&format!("/networks/{target}")).await?);
                }
            }
            let running = self.containers_of(service).find(|it| it.state.running);
            let name = running.map_or(text(service.setting("Image")), |it| &it.image);
            let image = docker.find::<Image>(&format!("/images/{name}/json")).await?;
            self.service_images.extend(image.map(|it| (service.id.clone(), it.id)));
        }
        Ok(())
    }

    /// Docker's API never returns a secret, but its daemon has a file for each one that a task has mounted.
    fn read_secrets(&mut self, root: &Path) {
        let dir = &self.info.docker_root_dir;
        let dir = root.join(dir.strip_prefix("/").unwrap_or(dir)).join("containers");
        for secret in &mut self.secrets {
            let mut running = self.containers.iter().filter(|it| it.state.running);
            let content = running.find_map(|container| {
                let path = dir.join(&container.id).join("mounts/secrets").join(&secret.id);
                std::fs::read(path).ok().filter(|it| !it.is_empty())
            });
            if let Some(content) = content {
                secret.spec["Data"] = serde_json::json!(Data::from(content));
            }
        }
    }

    /// The containers of a service's tasks on this machine.
    pub(super) fn containers_of(&self, service: &Object) -> impl Iterator<Item = &Container> {
        self.containers.iter().filter(|it| it.service() == Some(&service.id))
    }

    /// The network with this id or name.
    pub(super) fn network(&self, reference: &str) -> Option<&Value> {
        self.networks.iter().find(|it| it["Id"] == reference || it["Name"] == reference)
    }
}

/// A volume of the cluster.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct OwnVolume {
    #[serde(rename = "ID")]
    pub(super) id: ObjectId,
    pub(super) spec: VolumeSpec,
    pub(super) status: VolumeStatus,
}

/// What the cluster has already.
#[derive(Debug, Default)]
pub(super) struct Existing {
    pub(super) node: NodeId,
    /// The names of services and of this node's containers.
    pub(super) workloads: BTreeSet<String>,
    /// Their published ports, like `80/tcp`, each with the name of its user.
    pub(super) ports: BTreeMap<String, String>,
    pub(super) volumes: Vec<OwnVolume>,
    pub(super) secrets: Vec<Object>,
    pub(super) configs: Vec<Object>,
}

impl Existing {
    /// Asks the node, through both of its APIs.
    pub(super) async fn read(client: &Client, own: &Engine, node: NodeId) -> Result<Self, Failure> {
        let mut all = Self { node, ..Self::default() };
        let services: Vec<Object> = own.get("/services").await?;
        for service in services.iter().filter(|it| it.name() != TRIAL) {
            let ports = service_ports(service).map(|it| (it, service.name().to_owned()));
            all.ports.extend(ports);
            all.workloads.insert(service.name().to_owned());
        }
        let standalone = crate::client::encode(r#"{"is-task":["false"]}"#);
        let path = format!("/containers/json?all=1&filters={standalone}");
        for container in own.get::<Vec<Value>>(&path).await? {
            let name = text(&container["Names"][0]).trim_start_matches('/');
            let port = |it: &Value| format!("{}/{}", it["PublicPort"], text(&it["Type"]));
            all.ports.extend(items(&container["Ports"]).map(|it| (port(it), name.to_owned())));
            all.workloads.insert(name.to_owned());
        }
        all.volumes = client.get("/v1/volumes", &[]).await?;
        all.secrets = own.get("/secrets").await?;
        all.configs = own.get("/configs").await?;
        Ok(all)
    }

    pub(super) fn volume(&self, name: &str) -> Option<&OwnVolume> {
        self.volumes.iter().find(|it| it.spec.name.as_str() == name)
    }
}

/// The ports that a service publishes, like `80/tcp`.
pub(super) fn service_ports(service: &Object) -> impl Iterator<Item = String> {
    let ports = items(&service.endpoint["Ports"]).filter(|it| it["PublishedPort"].is_u64());
    ports.map(|it| format!("{}/{}", it["PublishedPort"], text(&it["Protocol"])))
}

/// The ids of the networks in the spec of a service.
pub(super) fn network_targets(spec: &Value) -> impl Iterator<Item = &str> {
    let attachments = items(&spec["Networks"]).chain(items(&spec["TaskTemplate"]["Networks"]));
    attachments.map(|it| text(&it["Target"]))
}

/// A string; empty for any other value.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The items of an array; none for any other value.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// The items of the array at `pointer`, for a change.
pub(super) fn items_at<'a>(
    value: &'a mut Value,
    pointer: &str,
) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
}
