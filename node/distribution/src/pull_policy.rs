//! Finds the pull policy of an image in the template of a pod. Pure.

use swarm_images::Reference;
use swarm_model::inputs::PullPolicy;
use swarm_model::task_template::TaskTemplate;

/// The policy for an image of `template`.
pub fn pull_policy(template: &TaskTemplate, image: &str) -> PullPolicy {
    let parse = |text: &str| text.parse::<Reference>().ok();
    // The cluster may have added a digest to the name.
    let names = [parse(image), parse(image).and_then(|it| it.tagged())];
    let mut all = template.inputs().into_iter().flat_map(|it| &it.pull);
    let found = all.find(|(name, _)| parse(name).is_some_and(|it| names.contains(&Some(it))));
    found.map(|it| *it.1).unwrap_or_default()
}

/// The policy of a container, which stays when the container gets another image.
pub fn pull_policy_of(template: &TaskTemplate, container: &str) -> PullPolicy {
    template.image_of(container).map(|it| pull_policy(template, &it)).unwrap_or_default()
}
