//! Creates on the node all that can exist while Docker still runs, and lets the node judge the rest.

use std::fs::File;
use std::io;
use std::path::Path;

use serde_json::{Value, json};
use swarm_file::archive::{Member, Writer};
use swarm_file::tree::Entry;
use swarm_model::file_system::FileSystem;
use swarm_model::id::ObjectId;
use swarm_model::service::ServiceMode;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::{
    Forecast, ImageName, PlanRequest, Planned, ServiceEntry, VolumeCopy, VolumeTransfer, Written,
};
use swarm_volumes::Adoption;

use super::inventory::{Existing, Image, Object, TRIAL, Volume, items, items_at, text};
use super::journal::{Before, Step};
use super::plan::Plan;
use super::replay::{self, is_anonymous, volume_name};
use super::workload::{Source, Workload};
use super::{Run, about, failed};
use crate::client::{self, encode};
use crate::commands::plan::judge;
use crate::exit::Failure;
use crate::output::{note, warning};

/// A volume whose files are being copied.
#[derive(Debug)]
pub(super) struct Transfer<'a> {
    pub(super) volume: &'a Volume,
    pub(super) id: ObjectId,
    pub(super) files: Adoption<'a>,
}

impl<'a> Run<'a> {
    /// Creates the images, networks, secrets, configs and empty volumes of `plan`.
    pub(super) async fn create_objects(
        &mut self,
        plan: &Plan<'a>,
        here: &Existing,
    ) -> Result<Vec<Transfer<'a>>, Failure> {
        for image in &plan.images {
            let name = image.tags().next().unwrap_or(&image.id);
            self.copy_image(image, name).await.map_err(about("image", name))?;
        }
        for network in &plan.networks {
            let name = text(&network["Name"]);
            if self.own.find::<Value>(&format!("/networks/{}", encode(name))).await?.is_none() {
                note(&format!("creating network {name}"));
                let request = replay::network(self.replay.docker, network);
                let created = self.own.post("/networks/create", &request).await;
                let created = created.map_err(about("network", name))?;
                text(&created["Warning"])
                    .lines()
                    .for_each(|it| warning(&format!("network {name}: {it}")));
            }
        }
        self.journal.secrets.extend(plan.secrets.iter().map(|it| it.id.clone()));
        self.journal.save()?;
        let docker = self.replay.docker;
        self.copy_files("secret", &plan.secrets, &docker.secrets).await?;
        self.copy_files("config", &plan.configs, &docker.configs).await?;
        self.copy_node_labels().await?;

        let mut transfers = Vec::new();
        for (volume, _size) in &plan.volumes {
            let created = self.create_volume(volume, here).await;
            transfers.extend(created.map_err(about("volume", &volume.name))?);
        }
        Ok(transfers)
    }

    async fn copy_image(&mut self, image: &Image, name: &str) -> Result<(), Failure> {
        let own = self.own;
        let find = async |name: &str| own.find::<Image>(&format!("/images/{name}/json")).await;
        let known = match self.journal.images.get(&image.id) {
            Some(id) => find(id).await?,
            None => None,
        };
        let id = match known {
            Some(known) => known.id,
            None => {
                note(&format!("copying image {name}"));
                self.load(&image.id).await?
            }
        };
        for tag in image.tags() {
            let tagged = find(tag).await?.map(|it| it.id);
            if tagged.is_none() {
                let path = format!("/images/{id}/tag?repo={}", encode(tag));
                self.own.post(&path, &Value::Null).await?;
            }
            self.replay.tags.insert(tag.to_owned(), tagged.unwrap_or_else(|| id.clone()));
        }
        self.replay.ids.insert(image.id.clone(), id.clone());
        self.journal.images.insert(image.id.clone(), id);
        self.journal.save()
    }

    /// Returns the node's id for the image. An archive that is asked for by id has no tags, and so moves none.
    async fn load(&self, image: &str) -> Result<String, Failure> {
        let (writer, reader) = tokio::io::duplex(1 << 20);
        let archive = client::Source::of("Docker's archive", reader);
        // A closed pipe has no message, and the node's answer explains it.
        let save = async {
            self.docker.save(image, writer).await.err().filter(|it| !it.message.is_empty())
        };
        let loaded: Vec<ImageName> = tokio::select! {
            loaded = self.client.upload("/v1/images/load", &[], archive, |_sent| ()) => loaded?,
            Some(failure) = save => return Err(failure),
        };
        Ok(loaded.into_iter().next().ok_or_else(|| failed("the archive has no image"))?.id)
    }

    /// Creates the `new` secrets or configs, and learns the cluster's ids for `all` of Docker's.
    async fn copy_files(
        &mut self,
        kind: &str,
        new: &[&Object],
        all: &[Object],
    ) -> Result<(), Failure> {
        for object in new {
            note(&format!("copying {kind} {}", object.name()));
            let created = self.own.post(&format!("/{kind}s/create"), &object.spec).await;
            // A service that needs the object is refused in its trial.
            if let Err(failure) = created {
                warning(&format!("{kind} {} stays behind: {failure}", object.name()));
            }
        }
        for own in self.own.get::<Vec<Object>>(&format!("/{kind}s")).await? {
            let theirs = all.iter().find(|it| it.name() == own.name());
            self.replay.ids.extend(theirs.map(|it| (it.id.clone(), own.id.clone())));
        }
        Ok(())
    }

    /// Gives the node the labels that it lacks, for the constraints of services.
    async fn copy_node_labels(&self) -> Result<(), Failure> {
        let Some(labels) = self.replay.docker.node.spec["Labels"].as_object() else {
            return Ok(());
        };
        let mut node: Object = self.own.get(&format!("/nodes/{}", self.replay.node)).await?;
        let before = node.spec.clone();
        for (key, value) in labels.iter().filter(|(key, _)| before["Labels"][key].is_null()) {
            node.spec["Labels"][key] = value.clone();
        }
        if node.spec != before {
            self.own.post(&node.update_path("nodes"), &node.spec).await?;
        }
        Ok(())
    }

    async fn create_volume(
        &self,
        volume: &'a Volume,
        here: &Existing,
    ) -> Result<Option<Transfer<'a>>, Failure> {
        let name = volume_name(&volume.name);
        note(&format!("creating volume {name}"));
        let id = match here.volume(name) {
            Some(own) => own.id,
            None => {
                let mut labels = volume.labels.clone();
                if is_anonymous(&volume.name) {
                    labels.insert("com.docker.volume.anonymous".to_owned(), String::new());
                }
                let mut spec = VolumeSpec::new(name.parse().map_err(failed)?, labels);
                spec.file_system = FileSystem::from_driver(&volume.options).map_err(failed)?;
                let written: Written = self.client.post("/v1/volumes/create", &[], &spec).await?;
                written.id.parse().map_err(failed)?
            }
        };
        if !volume.options.is_empty() {
            return Ok(None);
        }
        let files = self.store.adopt(id, &volume.mountpoint).map_err(failed)?;

        // The import makes the volume's directory, and records that its data are on this node.
        let archive = top_directory(&volume.mountpoint).map_err(failed)?;
        let (transfer, node) = (VolumeTransfer::Import, Some("self".to_owned()));
        let import = VolumeCopy { transfer, node, replace: false, slot: None };
        let path = format!("/v1/volumes/{id}/data");
        let session = self.client.open_session(&path, &[], &import).await?;
        let ended = session.feed(Some(archive)).await?;
        if ended.code != 0 || !ended.message.is_empty() {
            return Err(failed(ended.message));
        }
        Ok(Some(Transfer { volume, id, files }))
    }

    /// Creates the containers without starting them, and tries the services. Returns the node's refusals.
    pub(super) async fn try_workloads(
        &mut self,
        plan: &Plan<'_>,
        here: &Existing,
    ) -> Result<Vec<String>, Failure> {
        plan.workloads
            .iter()
            .for_each(|it| self.journal.advance(it.name, it.before, Step::Prepared));
        self.journal.save()?;
        self.end_trial().await?;
        let mut refusals = Vec::new();
        for workload in &plan.workloads {
            let has_started = self.journal.step(workload.name) >= Some(Step::Started);
            if has_started && here.workloads.contains(workload.name) {
                continue;
            }
            note(&format!("preparing {}", workload.title()));
            let title = workload.title();
            match self.try_workload(workload).await {
                Ok(answer) => {
                    let warnings = items(&answer["Warnings"]).map(text);
                    let warnings = warnings.map(|it| it.replace(TRIAL, workload.name));
                    warnings.for_each(|it| warning(&format!("{title}: {it}")));
                }
                Err(failure) => {
                    refusals.push(format!(
                        "{title}: {}",
                        failure.message.replace(TRIAL, workload.name)
                    ));
                }
            }
        }
        Ok(refusals)
    }

    async fn try_workload(&self, workload: &Workload<'_>) -> Result<Value, Failure> {
        let Workload { name, before, .. } = *workload;
        match workload.source {
            Source::Container(container) => {
                self.own.delete(&format!("/containers/{name}")).await?;
                let request = self.replay.container(container, before);
                self.own.post(&format!("/containers/create?name={name}"), &request).await
            }
            Source::Service(service) => {
                // Without tasks and without ports in the routing mesh, the trial takes nothing from Docker.
                let mut spec = self.replay.service(service, before);
                spec["Name"] = json!(TRIAL);
                spec["Mode"] = json!({ "Replicated": { "Replicas": 0 } });
                items_at(&mut spec, "/EndpointSpec/Ports")
                    .for_each(|it| it["PublishMode"] = json!("host"));

                let answer = self.own.post("/services/create", &spec).await?;
                let placed = self.check_placement(before).await;
                self.end_trial().await.and(placed).map(|()| answer)
            }
        }
    }

    async fn end_trial(&self) -> Result<(), Failure> {
        self.own.delete(&format!("/services/{TRIAL}")).await
    }

    /// Asks the scheduler whether the tasks of the trial would find nodes.
    async fn check_placement(&self, before: Before) -> Result<(), Failure> {
        let entry: ServiceEntry = self.client.get(&format!("/v1/services/{TRIAL}"), &[]).await?;
        let mut spec = Box::new((*entry.service.spec).clone());
        let replicas = match before {
            Before::Replicated { replicas } => u32::try_from(replicas).unwrap_or(u32::MAX),
            Before::Container { runs, .. } | Before::Global { runs } => runs.into(),
        };
        spec.mode = ServiceMode::Replicated { replicas };
        spec.task_template.ports.clear();
        let update = Planned::UpdateService { service: TRIAL.to_owned(), version: None, spec };
        let request = PlanRequest { changes: vec![update] };
        let forecast: Forecast = self.client.ask("/v1/plan", &[], &request).await?;
        let reasons = forecast.steps.iter().map(|it| &it.reason).rfind(|it| !it.is_empty());
        judge(&forecast).map_err(|failure| match reasons {
            Some(reason) => failed(format!("{failure}: {reason}")),
            None => failure,
        })
    }

    /// Removes the containers that were only prepared.
    pub(super) async fn discard_containers(&mut self, plan: &Plan<'_>) -> Result<(), Failure> {
        for workload in &plan.workloads {
            if matches!(workload.source, Source::Container(_))
                && self.journal.step(workload.name) == Some(Step::Prepared)
            {
                self.own.delete(&format!("/containers/{}", workload.name)).await?;
                // A later container of that name is the user's own.
                self.journal.workloads.remove(workload.name);
            }
        }
        self.journal.save()
    }
}

/// An archive with the directory `path`, but none of its files.
fn top_directory(path: &Path) -> io::Result<client::Source> {
    let mut archive = Vec::new();
    let mut writer = Writer::new(&mut archive);
    if let Some(top) = Member::of(&Entry::new(File::open(path)?, ".".into())?)? {
        writer.add(&top, &[])?;
    }
    writer.finish()?;
    Ok(client::Source::of("the archive", io::Cursor::new(archive)))
}
