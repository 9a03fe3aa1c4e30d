//! Adds the defaults of the image to the container of a service, for display only.
//!
//! A standalone container stores these defaults when it is created. A task gets them from its agent at the start,
//! so they are missing from its template.

use std::collections::BTreeMap;

use serde_json::json;
use swarm_images::ImageConfig;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::literal;
use swarm_native::types::ContainerEntry;

use crate::images;
use crate::node::Node;
use crate::spec::types::Healthcheck;
use crate::spec::{health_probe, non_empty};

/// Completes the containers of services among `entries`. A container stays as it is if this node lacks its image.
pub(super) async fn add_defaults(node: &Node, entries: &mut [ContainerEntry]) {
    let mut configs: BTreeMap<String, Option<ImageConfig>> = BTreeMap::new();
    for entry in entries {
        let container = entry.task_template.runtime.container();
        let Some(container) = container.filter(|it| it.standalone.is_none()) else { continue };
        let name = container.image.clone();
        let config = match configs.remove(&name) {
            Some(known) => known,
            None => Box::pin(images::find(node, &name)).await.ok().map(|it| it.config),
        };
        if let Some(config) = &config {
            complete(&mut entry.task_template, config);
        }
        configs.insert(name, config);
    }
}

/// Fills the settings that `template` omits from `image`, by the same rules as the agent.
fn complete(template: &mut TaskTemplate, image: &ImageConfig) {
    let RuntimeSpec::Container(container) = &mut template.runtime else { return };
    let words = |words: &[String]| words.iter().map(|word| literal(word)).collect::<Vec<_>>();
    if container.entrypoint.is_none() {
        container.entrypoint = Some(words(&image.entrypoint));
        if container.program.command.is_empty() {
            container.program.command = words(&image.cmd);
        }
    }
    let program = &mut container.program;
    for (name, value) in image.env.iter().filter_map(|pair| pair.split_once('=')) {
        program.env.entry(name.to_owned()).or_insert_with(|| literal(value));
    }
    program.user = program.user.take().or_else(|| non_empty(&image.user));
    program.workdir = program.workdir.take().or_else(|| non_empty(&image.working_dir));
    if template.health.is_none() && !container.no_healthcheck {
        let check = serde_json::from_value::<Healthcheck>(json!(image.healthcheck)).ok();
        let probe = health_probe(check.as_ref(), &mut Vec::new()).ok().and_then(|it| it.0);
        let timing = container.health_timing.unwrap_or_default();
        template.health = probe.map(|it| timing.applied_to(it));
    } else if let Some((given, check)) = container.health_timing.zip(image.healthcheck.as_ref()) {
        template.health = template.health.take().map(|it| given.inherit(check.timing(), it));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// The template with the settings `container`, completed from an image and in Docker's form.
    fn shown(container: Value) -> Value {
        let image = json!({
            "Entrypoint": ["/init"], "Cmd": ["serve"], "Env": ["A=1"], "User": "app",
            "Healthcheck": { "Test": ["CMD", "check"], "Retries": 7 },
        });
        let image: ImageConfig = serde_json::from_value(image).expect("is a configuration");
        let runtime = RuntimeSpec::Container(serde_json::from_value(container).expect("is a spec"));
        let mut template = TaskTemplate { runtime, ..TaskTemplate::default() };
        complete(&mut template, &image);
        json!(crate::spec::template(&template).container_spec)
    }

    #[test]
    fn a_task_shows_the_settings_that_it_takes_from_its_image() {
        let plain = shown(json!({}));
        assert_eq!((&plain["Command"][0], &plain["Args"][0]), (&json!("/init"), &json!("serve")));
        assert_eq!((&plain["Env"][0], &plain["User"]), (&json!("A=1"), &json!("app")));
        assert_eq!(plain["Healthcheck"]["Retries"], 7);
        let own = shown(json!({ "Entrypoint": ["sh"], "HealthTiming": { "Retries": 2 } }));
        assert_eq!((&own["Command"][0], &own["Args"][0]), (&json!("sh"), &Value::Null));
        assert_eq!(own["Healthcheck"]["Test"], json!(["CMD", "check"]));
        assert_eq!(own["Healthcheck"]["Retries"], 2);
    }
}
