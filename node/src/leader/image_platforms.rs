//! Determines which platforms the images of new services support, before the services' tasks are placed.
//!
//! This is only necessary in clusters with different architectures. Nothing is stored: a new leader asks again.
//! Until the platforms are known, a task may be placed on a node that then rejects the task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_control::{Lacks, Platforms, Scope};
use swarm_distribution::platforms::is_mixed;
use swarm_model::id::ServiceId;
use swarm_model::view::View;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::worker::Worker;

/// Maximum number of images whose platforms are requested at the same time. Tasks that use any further image are
/// placed without waiting for its platforms.
const ASKED_MAX: usize = 16;
/// Delay before a failed request for an image's platforms is repeated.
const AGAIN: Duration = Duration::from_secs(60);

/// An image and the platforms that it does not support; `None` if those platforms are unknown.
type Answer = (String, Option<Lacks<String>>);

/// The known platforms of images during one term of a leader.
#[derive(Debug)]
pub(super) struct ImagePlatforms {
    known: Arc<Platforms>,
    /// The images whose platforms were requested, with the services that wait for the answer.
    asked: BTreeMap<String, BTreeSet<ServiceId>>,
    /// The images whose platforms could not be determined, with the time at which the last request failed.
    unknown: BTreeMap<String, Instant>,
    answers: (mpsc::Sender<Answer>, mpsc::Receiver<Answer>),
}

impl Default for ImagePlatforms {
    fn default() -> Self {
        let (known, asked, unknown) = Default::default();
        Self { known, asked, unknown, answers: mpsc::channel(ASKED_MAX) }
    }
}

impl ImagePlatforms {
    /// The known platforms.
    pub(super) fn known(&self) -> Arc<Platforms> {
        self.known.clone()
    }

    /// Finds the services in `scope` whose images have unknown platforms, removes those services from `scope`, and
    /// requests the platforms. [`Self::answered`] returns the removed services once the answer arrives, which
    /// takes at most a second for an image that tasks already use.
    pub(super) fn hold_back(&mut self, worker: &Worker, view: &View, scope: &mut Scope) {
        let Some(images) = &worker.images else { return };
        let asks = self.questions(view, scope);
        for image in asks {
            let service = self.asked.get(&image).and_then(|all| view.services.get(all.first()?));
            let tenant = service.and_then(|it| view.namespaces.tenant(&it.spec.namespace));
            let (images, answer) = (images.clone(), self.answers.0.clone());
            worker.tasks.spawn("image platforms", async move {
                let lacks = match images.of_tenant(tenant) {
                    Ok(images) => images.lacks(&image).await,
                    Err(_no_store) => None,
                };
                // Sending fails if the leader's term has ended, and the answer is then no longer needed.
                let _unheard = answer.send((image, lacks)).await;
            });
        }
    }

    /// The images whose platforms have to be requested now. Records these images as requested, and removes from
    /// `scope` the services that must wait for an answer.
    fn questions(&mut self, view: &View, scope: &mut Scope) -> Vec<String> {
        let mut asks = Vec::new();
        if scope.services.is_empty() || !is_mixed(view) {
            return asks;
        }
        self.unknown.retain(|_image, since| since.elapsed() < AGAIN);
        scope.services.retain(|id| {
            let Some(service) = view.services.get(id).filter(|service| !service.removing) else {
                return true;
            };
            let mut is_ready = true;
            for image in service.template.runtime.images() {
                if self.known.contains(image) || self.unknown.contains_key(image) {
                    continue;
                }
                if !self.asked.contains_key(image) {
                    if self.asked.len() >= ASKED_MAX {
                        continue;
                    }
                    asks.push(image.clone());
                }
                self.asked.entry(image.clone()).or_default().insert(*id);
                is_ready = false;
            }
            is_ready
        });
        asks
    }

    /// Waits for an answer. Returns the services that waited for it.
    ///
    /// # Cancel safety
    /// Safe.
    pub(super) async fn answered(&mut self, view: impl Fn() -> Arc<View>) -> BTreeSet<ServiceId> {
        match self.answers.1.recv().await {
            Some(answer) => self.learn(answer, &view()),
            // The channel is never closed, because this value holds a sender.
            None => std::future::pending().await,
        }
    }

    /// Takes the answers that have already arrived, without waiting. Returns the services that waited for them.
    pub(super) fn arrived(&mut self, view: &View) -> BTreeSet<ServiceId> {
        let mut services = BTreeSet::new();
        while let Ok(answer) = self.answers.1.try_recv() {
            services.extend(self.learn(answer, view));
        }
        services
    }

    fn learn(&mut self, (image, lacks): Answer, view: &View) -> BTreeSet<ServiceId> {
        let services = self.asked.remove(&image).unwrap_or_default();
        match lacks {
            Some(lacks) => {
                let known = Arc::make_mut(&mut self.known);
                known.retain_used(view);
                known.insert(image, lacks);
            }
            None => {
                self.unknown.insert(image, Instant::now());
            }
        }
        services
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::container::ContainerSpec;
    use swarm_model::fuzz::sample;
    use swarm_model::id::NodeId;
    use swarm_model::meta::{Meta, Version};
    use swarm_model::node::Role;
    use swarm_model::runtime::RuntimeSpec;
    use swarm_model::service::{Service, ServiceMode};
    use swarm_model::task_template::TaskTemplate;

    use super::*;

    /// A view with a container service, and nodes of these architectures.
    fn view(machines: &[&str]) -> (View, ServiceId) {
        let mut view = View::default();
        for (id, arch) in (1..).zip(machines) {
            let id = NodeId::from_raw(id);
            let mut node = sample::node(id, Role::Manager);
            node.description.arch = (*arch).to_owned();
            view.nodes.insert(id, Arc::new(node));
        }
        let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() };
        let runtime = RuntimeSpec::Container(container.into());
        let service = Service {
            id: ServiceId::from_raw(9),
            meta: Meta::default(),
            spec: Arc::new(sample::service(ServiceMode::Global {})),
            previous_spec: None,
            template_version: Version(1),
            template: Arc::new(TaskTemplate { runtime, ..TaskTemplate::default() }),
            removing: false,
            update: None,
            schedule: None,
            scaling: None,
            created_by: None,
        };
        let id = service.id;
        view.services.insert(id, Arc::new(service));
        (view, id)
    }

    fn scope(service: ServiceId) -> Scope {
        Scope { services: [service].into(), ..Scope::default() }
    }

    #[test(paused)]
    async fn a_service_waits_until_the_platforms_of_its_image_are_known() {
        let (view, service) = view(&["x86_64", "aarch64"]);
        for lacks in [Some(Lacks::new()), None] {
            let mut platforms = ImagePlatforms::default();
            let mut held = scope(service);
            assert_eq!(platforms.questions(&view, &mut held), ["app:1"]);
            assert!(held.services.is_empty());
            assert_eq!(platforms.questions(&view, &mut scope(service)), [""; 0], "asked already");
            let is_known = lacks.is_some();
            assert_eq!(platforms.learn(("app:1".to_owned(), lacks), &view), [service].into());
            let mut free = scope(service);
            assert!(platforms.questions(&view, &mut free).is_empty());
            assert_eq!((free, platforms.known().contains("app:1")), (scope(service), is_known));
            tokio::time::advance(AGAIN).await;
            assert_eq!(platforms.questions(&view, &mut scope(service)).is_empty(), is_known);
        }
    }

    #[test]
    fn nothing_waits_in_a_cluster_of_equal_machines() {
        let (view, service) = view(&["x86_64", "x86_64"]);
        let mut free = scope(service);
        assert!(ImagePlatforms::default().questions(&view, &mut free).is_empty());
        assert_eq!(free, scope(service));
    }
}
