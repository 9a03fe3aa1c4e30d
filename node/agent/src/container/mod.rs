//! Containers in the agent: the settings of the service, combined with those of the image.
//!
//! [`ImageProvider`] hides where images come from; the runtime gets only local directories.

mod companion;
mod confinement;
mod engine_socket;
mod image_defaults;
pub(crate) mod isolation;
mod volumes;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::cdi::Registry;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use swarm_distribution::image_provider::{Image, ImageProvider, Progress};
use swarm_model::container::ContainerSpec;
use swarm_model::tenant::Confinement;
use swarm_runtime::hindrance::{Awaited, Hindrance};
use swarm_runtime::{Device, Launch, Source};

use crate::probe::Probes;

pub(crate) use self::confinement::is_unconfined;
pub(crate) use self::image_defaults::{Ready, complete};
pub(crate) use self::isolation::isolation;
pub(crate) use self::volumes::FreshVolumes;
pub use self::volumes::VolumeDisk;

/// The inputs that a task's container needs in addition to its [`Launch`], which is the runtime's description of
/// how to start the task.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub(crate) spec: ContainerSpec,
    /// The settings of the task's namespace.
    pub(crate) confinement: Option<Confinement>,
    /// The targets of the volume mounts whose subpath is a template. In `spec`, templates are already expanded.
    pub(crate) templated: Vec<String>,
    pub(crate) supply: Arc<dyn ImageProvider>,
    pub(crate) volumes: VolumeDisk,
    /// The paths and CDI names of the devices that the node has chosen for the task.
    pub(crate) devices: Vec<String>,
}

impl Order {
    /// Replaces images of a pod, by the names of their containers.
    pub(crate) fn replace_images(&mut self, images: &BTreeMap<String, String>) {
        let ContainerSpec { pod: Some(pod), image, program, companions, .. } = &mut self.spec
        else {
            return;
        };
        let first = (pod.name.as_ref().map_or("main", |it| it.as_str()), image);
        let others =
            program.companions_mut().chain(companions).map(|it| (it.name.as_str(), &mut it.image));
        for (name, image) in others.chain([first]) {
            images.get(name).into_iter().for_each(|it| image.clone_from(it));
        }
    }

    /// Provides the task's images and volumes, and applies the defaults of the images to `launch` and `probes`.
    ///
    /// # Errors
    /// The reason why the task cannot run, for users.
    pub(crate) async fn fill(
        &self,
        launch: &Launch,
        probes: &Probes,
        progress: Progress,
    ) -> Result<Ready, Hindrance> {
        let is_pod = self.spec.pod.is_some();
        // A pod keeps waiting for an image that does not exist yet.
        let patient = move |hindrance| match hindrance {
            Hindrance::Rejects(why) if is_pod => Hindrance::Waits(Awaited::Image, why),
            other => other,
        };
        let provide =
            |name: String| self.supply.provide(name, progress.clone()).map_err(patient).boxed();
        let mut ready = self.complete::<Hindrance>(launch, probes, &provide).await?;
        confinement::sandbox(&mut ready.launch, &self.spec, self.confinement.as_ref());
        let confined = confinement::restricting(&self.spec, self.confinement.as_ref());
        let fresh =
            self.volumes.place(&self.spec, &self.templated, confined, &mut ready.launch).await?;
        ready.fresh = Some(fresh);
        ready.launch = self.with_devices(ready.launch).await?;
        Ok(ready)
    }

    /// Whether the container gets any device of its node.
    pub(crate) fn has_devices(&self) -> bool {
        !(self.devices.is_empty()
            && self.spec.devices.is_empty()
            && self.spec.cdi_devices.is_empty())
    }

    /// Adds the chosen devices, and those that CDI files describe.
    async fn with_devices(&self, mut launch: Launch) -> Result<Launch, String> {
        let (paths, mut names): (Vec<_>, Vec<_>) =
            self.devices.iter().cloned().partition(|it| it.starts_with('/'));
        // A class may also consist of ordinary files.
        let paths = paths.into_iter().filter(|it| it.starts_with("/dev/"));
        let devices = paths.map(|it| Device {
            path: it.clone().into(),
            target: it,
            permissions: "rwm".to_owned(),
        });
        if let Some(container) = &mut launch.container {
            container.devices.extend(Vec::from_iter(
                devices.filter(|new| container.devices.iter().all(|it| it.path != new.path)),
            ));
        }
        names.extend(self.spec.cdi_devices.iter().cloned());
        if names.is_empty() {
            return Ok(launch);
        }
        self.volumes
            .work
            .run(move || Registry::read().inject(&names, &mut launch).map(|()| launch))
            .await
    }

    /// Applies the defaults of the images to `launch` and `probes` for a task that is already running. Uses only
    /// images that are already on this node.
    ///
    /// # Errors
    /// When the image on this node is incomplete.
    pub(crate) async fn again(&self, launch: &Launch, probes: &Probes) -> Result<Ready, String> {
        let find = |name: String| self.supply.find(name);
        let mut ready = self.complete::<String>(launch, probes, &find).await?;
        if let Ok(launch) = self.with_devices(ready.launch.clone()).await {
            ready.launch = launch;
        }
        Ok(ready)
    }

    async fn complete<E: From<String>>(
        &self,
        launch: &Launch,
        probes: &Probes,
        get: &(dyn Fn(String) -> BoxFuture<'static, Result<Image, E>> + Send + Sync),
    ) -> Result<Ready, E> {
        let image = get(self.spec.image.clone()).await?;
        let Ready { launch: mut made, probes, lease, fresh } =
            complete(&self.spec, launch, probes, image)?;
        let mut leases = vec![lease];
        let companions =
            Vec::from_iter(self.spec.program.companions().chain(&self.spec.companions));
        for spec in companions {
            if let Some(name) = spec.own_image() {
                let image = get(name.clone()).await?;
                leases.push(companion::add(&mut made, launch, &self.spec, spec, image)?);
            }
        }
        for asked in &self.spec.program.mounts {
            let Some(name) = asked.image() else { continue };
            let image = get(name.clone()).await?;
            let [layer] = &image.layers[..] else {
                return Err(
                    format!("the image {name} cannot be mounted: it must have one layer").into()
                );
            };
            let mounts = made.container.iter_mut().flat_map(|it| &mut it.mounts);
            for mount in mounts.filter(|it| it.target == asked.target) {
                if let Source::Bind { path, .. } = &mut mount.source {
                    path.clone_from(layer);
                }
            }
            leases.push(image.lease);
        }
        Ok(Ready { launch: made, probes, lease: Box::new(leases), fresh })
    }
}
