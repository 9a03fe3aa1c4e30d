//! For each image, the machine architectures that the image does not support.
//!
//! The leader fills this table, and drops the table at the end of the term. The scheduler excludes nodes only for
//! images in the table. Any other image is simply tried, and a node that cannot run the image rejects the task.

use std::collections::BTreeMap;

use swarm_model::feature::{Feature, base_name};
use swarm_model::service::Service;
use swarm_model::view::View;

/// Maps the architecture of a node to the missing platform that such a node needs. For example, `armv7l` needs
/// `linux/arm`.
pub type Lacks<M> = BTreeMap<M, M>;

/// The missing platforms of each image. The key is the image's name with its digest.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Platforms(BTreeMap<String, Lacks<String>>);

impl Platforms {
    /// Adds an image.
    pub fn insert(&mut self, image: String, lacks: Lacks<String>) {
        self.0.insert(image, lacks);
    }

    /// Whether the image is in the table.
    pub fn contains(&self, image: &str) -> bool {
        self.0.contains_key(image)
    }

    /// Removes the images that no service of `view` uses.
    pub fn retain_used(&mut self, view: &View) {
        self.0.retain(|image, _| {
            let mut users = view.services_with(Feature::Image(base_name(image)));
            users.any(|it| it.template.runtime.images().any(|it| it == image))
        });
    }

    /// The architectures that cannot run tasks of `service`. If no node of the cluster can run the tasks, the
    /// result is empty, so that a node still tries to start them. That node's error message is the best
    /// explanation for the user.
    pub(crate) fn lacks<'a>(&'a self, view: &View, service: &Service) -> Lacks<&'a str> {
        let images = service.template.runtime.images().filter_map(|image| self.0.get(image));
        let lacks: Lacks<&str> =
            images.flatten().map(|(machine, need)| (machine.as_str(), need.as_str())).collect();
        let can_run = || {
            view.nodes
                .values()
                .any(|it| !it.is_witness() && !lacks.contains_key(&*it.description.arch))
        };
        if lacks.is_empty() || can_run() { lacks } else { Lacks::new() }
    }
}
