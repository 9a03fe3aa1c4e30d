//! Fingerprints: a label on each task template. The label identifies the pod template that was the source of the
//! task template. The label also shows whether `swarm service update` has changed the task template since the
//! translation.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use swarm_model::companion::VARIABLES;
use swarm_model::runtime::RuntimeSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::plain;

use crate::layout::Layout;
use crate::names::hash;
use crate::quantity::thousandths;

/// A container label. Its value is the hash of the pod template, a dot, and the digest of the task's [`Settings`].
pub(crate) const LABEL: &str = "io.kubernetes.pod.template";

/// The task settings that a fingerprint covers. If a command such as `swarm service update` changes one of them,
/// the pod template that Kubernetes clients see has the new value.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    /// The image, without the digest that the cluster has added to its tag.
    pub(crate) image: String,
    pub(crate) command: Vec<String>,
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, String>,
    /// The names of the variables that come from secrets. The digest does not cover them.
    pub(crate) secrets: Vec<String>,
    pub(crate) workdir: Option<String>,
    /// The CPU limit and request in thousandths of a core; 0 if there is none.
    pub(crate) cpu: [u64; 2],
    /// The memory limit and request in bytes; 0 if there is none.
    pub(crate) memory: [u64; 2],
    pub(crate) layout: Layout,
    /// Whether the node expands the command as Kubernetes does.
    pub(crate) expands: bool,
}

impl Settings {
    pub(crate) fn of(task: &TaskTemplate) -> Self {
        let (program, container) = (task.runtime.program(), task.runtime.container());
        let words = |words: &[String]| words.iter().map(|it| plain(it)).collect::<Vec<_>>();
        let (command, args) = match container {
            Some(it) => {
                (words(it.entrypoint.as_deref().unwrap_or_default()), words(&program.command))
            }
            None => (words(&program.command), Vec::new()),
        };
        let image = container.map_or("", |it| &it.image);
        let tagged = image.split_once('@').map(|(name, _digest)| name).filter(|it| has_tag(it));
        let (limits, requests) = (&task.resources.limits, &task.resources.reservations);
        let secrets = program.secrets.iter().filter_map(|it| it.target.strip_prefix(VARIABLES));
        Self {
            image: tagged.unwrap_or(image).to_owned(),
            command,
            args,
            env: program.env.iter().map(|(name, value)| (name.clone(), plain(value))).collect(),
            secrets: secrets.map(str::to_owned).collect(),
            workdir: program.workdir.clone(),
            cpu: [limits.cpu.map_or(0, |it| it.0), requests.cpu.0],
            memory: [limits.memory.map_or(0, |it| it.0), requests.memory.0],
            layout: Layout::of(task),
            expands: task.inputs().is_some(),
        }
    }

    /// The name of the image without the default registry and the default tag.
    pub(crate) fn short_image(&self) -> &str {
        let prefixes = ["index.", "docker.io/", "library/"].iter();
        let name = prefixes.fold(&*self.image, |name, it| name.strip_prefix(it).unwrap_or(name));
        name.strip_suffix(":latest").unwrap_or(name)
    }

    fn digest(&self) -> String {
        let Self {
            image: _,
            command,
            args,
            env,
            secrets: _,
            expands: _,
            workdir,
            cpu,
            memory,
            layout,
        } = self;
        let env: Vec<_> = env.iter().collect();
        let (image, layout) = (self.short_image(), layout.json());
        short(&json!([image, command, args, env, workdir, cpu, memory, layout]).to_string())
    }
}

fn has_tag(image: &str) -> bool {
    image.rsplit('/').next().is_some_and(|it| it.contains(':'))
}

fn short(text: &str) -> String {
    let hash = hash(text);
    format!("{:010x}", (hash ^ hash >> 40) & 0xff_ffff_ffff)
}

/// The pod template of a workload.
pub(crate) fn template(workload: &Json) -> Json {
    match workload["kind"].as_str() {
        Some("Pod") => json!({"spec": workload["spec"]}),
        Some("CronJob") => workload["spec"]["jobTemplate"]["spec"]["template"].clone(),
        _ => workload["spec"]["template"].clone(),
    }
}

/// Replaces the pod template of a workload.
pub fn set_template(workload: &mut Json, template: &Json) {
    let (pointer, value) = match workload["kind"].as_str() {
        Some("Pod") => ("/spec", &template["spec"]),
        Some("CronJob") => ("/spec/jobTemplate/spec/template", template),
        _ => ("/spec/template", template),
    };
    if let Some(place) = workload.pointer_mut(pointer) {
        place.clone_from(value);
    }
}

/// The hash of a pod template. The hash ignores empty fields and the notation of quantities, because clients
/// change these details when they send a template back.
pub(crate) fn template_hash(template: &Json) -> String {
    short(&canonical(template, false))
}

/// Whether two values are equal apart from empty fields, the order of fields, and the notation of quantities.
pub fn is_equivalent(one: &Json, other: &Json) -> bool {
    canonical(one, false) == canonical(other, false)
}

/// A canonical text for a value. It ignores empty fields and the order of fields.
pub(crate) fn canonical(value: &Json, is_quantity: bool) -> String {
    let parts: Vec<String> = match value {
        Json::Object(fields) => {
            let field = |(name, value): (&String, &Json)| {
                let text = canonical(value, is_quantity || name == "resources");
                (!text.is_empty()).then(|| format!("{name:?}:{text}"))
            };
            let mut fields: Vec<String> = fields.iter().filter_map(field).collect();
            fields.sort();
            fields
        }
        Json::Array(items) => items.iter().map(|it| canonical(it, is_quantity)).collect(),
        Json::Null => Vec::new(),
        Json::String(text) if text.is_empty() => Vec::new(),
        Json::String(text) if is_quantity => {
            return thousandths(text).map_or_else(|| value.to_string(), |it| it.to_string());
        }
        Json::String(_) | Json::Bool(_) | Json::Number(_) => return value.to_string(),
    };
    if parts.is_empty() { String::new() } else { format!("({})", parts.join(",")) }
}

/// The value of the label.
#[derive(Debug)]
pub(crate) struct Fingerprint {
    /// The hash of the pod template.
    pub(crate) hash: String,
    digest: String,
}

impl Fingerprint {
    /// The fingerprint for a task that was just translated from `workload`.
    pub(crate) fn new(workload: &Json, task: &TaskTemplate) -> Self {
        Self { hash: template_hash(&template(workload)), digest: Settings::of(task).digest() }
    }

    /// The fingerprint that a task has.
    pub(crate) fn of(task: &TaskTemplate) -> Option<Self> {
        let (hash, digest) = task.runtime.container()?.labels.get(LABEL)?.split_once('.')?;
        Some(Self { hash: hash.to_owned(), digest: digest.to_owned() })
    }

    /// Whether the settings of `task` are unchanged since it was translated.
    pub(crate) fn matches(&self, task: &TaskTemplate) -> bool {
        self.digest == Settings::of(task).digest()
    }

    pub(crate) fn put_on(&self, task: &mut TaskTemplate) {
        if let RuntimeSpec::Container(container) = &mut task.runtime {
            container.labels.insert(LABEL.to_owned(), format!("{}.{}", self.hash, self.digest));
        }
    }
}
