//! The promises of Kubernetes objects that no task shows. Their bodies are read only when they change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use swarm_model::alert::{AlertProblem, AlertRule, AlertTarget};
use swarm_model::balancer::BalancerSpec;
use swarm_model::feature::Feature;
use swarm_model::resource::{PROBLEM, ResourceKey, ResourceSpec, Resources};
use swarm_model::view::View;

use crate::advice::{Advice, Verb};
use crate::problem::{self, one_line, qualified};

const WEBHOOKS: [&str; 2] = ["MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"];
const OTHER_KINDS: [&str; 3] = ["HorizontalPodAutoscaler", "Ingress", "Service"];
/// The number of needs of one object that are watched.
const NEEDS_MAX: usize = 64;

/// What an object needs to have its effect.
#[derive(Debug, PartialEq)]
enum Need {
    /// The ConfigMaps, Secrets and claims for which a workload waits.
    Inputs,
    /// An address with all ports of a LoadBalancer.
    Address,
    /// Another object.
    Object(ResourceKey),
    /// Pods behind a Service.
    Pods(ResourceKey),
    /// The end of a problem that a controller has noted.
    Remedy(String),
}

/// The needs of all objects that have some.
#[derive(Debug, Default)]
pub(crate) struct Needs(BTreeMap<ResourceKey, Vec<Need>>);

impl Needs {
    pub(crate) fn follow(&mut self, old: &Resources, new: &Resources) {
        for key in new.changed_since(old).into_iter().map(|it| &it.spec.key) {
            match new.get(key).and_then(|it| needs(&it.spec)).filter(|it| !it.is_empty()) {
                Some(own) => self.0.insert(key.clone(), own),
                None => self.0.remove(key),
            };
        }
    }

    /// One problem for each object with a need that is not met.
    pub(crate) fn problems(&self, view: &View) -> impl Iterator<Item = AlertProblem> {
        let waiting = self.0.iter().filter(|(_, own)| own[0] == Need::Inputs);
        let waiting = BTreeSet::from_iter(waiting.map(|(key, _)| &key.namespace));
        self.0.iter().filter_map(move |(key, own)| {
            // The pods may be those of a workload that has its own problem.
            let is_explained =
                |need: &&Need| matches!(need, Need::Pods(it) if waiting.contains(&it.namespace));
            let mut open = own.iter().filter(|it| !is_explained(it));
            let (cause, step) = open.find_map(|it| self.unmet(view, key, it))?;
            let what = match (&own[0], key.kind.as_str()) {
                (Need::Inputs, _) => "waits, and starts nothing new",
                (_, "HorizontalPodAutoscaler") => "scales nothing",
                (_, "Ingress" | "Service") => "cannot serve its clients",
                _ => "refuses all requests that it should review",
            };
            let (home, kind) = (key.home(), key.kind.to_lowercase());
            let namespace = (!key.namespace.is_empty()).then_some(&home);
            let title = format!("{} {}", key.kind, qualified(&home, &key.name));
            let texts: [&str; _] = [&format!("{title} {what}"), &cause, step];
            let (object, advice) =
                ((AlertTarget::Cluster, &*key.name), Advice { namespace, ..Verb::Alerts.alone() });
            let scope = namespace.map(|it| format!(" -n {it}")).unwrap_or_default();
            Some(AlertProblem {
                part: one_line(&title),
                command: one_line(&format!("kubectl{scope} describe {kind} {}", key.name)),
                ..problem::new(AlertRule::ObjectPending, object, texts, advice)
            })
        })
    }

    /// The cause and the next step.
    fn unmet(&self, view: &View, key: &ResourceKey, need: &Need) -> Option<(String, &'static str)> {
        match need {
            Need::Inputs => Some((missing_inputs(view, key), "Apply what it names.")),
            Need::Address => {
                let port = closed_port(view, balancer(view, key)?)?;
                let cause =
                    format!("it is pending: port {port} is in use, or no floating address is free");
                Some((cause, "Free the port, or add a range with `swarm address create`."))
            }
            Need::Object(other) => view.resources.get(other).is_none().then(|| {
                let cause = format!("{} {} does not exist", other.kind, other.name);
                (cause, "Apply that object, or correct the name.")
            }),
            Need::Remedy(cause) => Some((cause.clone(), "Correct the object.")),
            Need::Pods(service) => {
                let is_told = service != key && self.0.contains_key(service);
                (!is_told && selects_nothing(view, balancer(view, service)?)).then(|| {
                    let cause = format!("Service {} selects no workload", service.name);
                    (cause, "Correct its selector, or apply the workload.")
                })
            }
        }
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn needs(record: &ResourceSpec) -> Option<Vec<Need>> {
    let (key, kind) = (&record.key, record.key.kind.as_str());
    let is_watched = record.waits || WEBHOOKS.contains(&kind) || OTHER_KINDS.contains(&kind);
    let body = (is_watched && record.owner.is_none()).then_some(&record.body)?;
    let body: Value = serde_json::from_str(body).ok()?;
    if body["metadata"]["deletionTimestamp"].is_string() {
        return None;
    }

    let (spec, mut all) = (&body["spec"], Vec::new());
    let near =
        |kind: &str, name: &Value| Some(ResourceKey::new(kind, &key.namespace, name.as_str()?));
    let served = |it: ResourceKey| [Need::Object(it.clone()), Need::Pods(it)];
    match kind {
        "Service" => {
            let is_balancer = spec["type"] == "LoadBalancer";
            all.extend(
                (is_balancer && spec["loadBalancerClass"].is_null()).then_some(Need::Address),
            );
            all.extend(
                (is_balancer || spec["type"] == "NodePort").then(|| Need::Pods(key.clone())),
            );
        }
        "Ingress" => {
            let paths = items(&spec["rules"]).flat_map(|it| items(&it["http"]["paths"]));
            let backends = paths.map(|it| &it["backend"]).chain([&spec["defaultBackend"]]);
            // A controller reads the port `use-annotation` as an action of its own.
            let services = backends.map(|it| &it["service"]);
            let services = services.filter(|it| it["port"]["name"] != "use-annotation");
            all.extend(services.filter_map(|it| near("Service", &it["name"])).flat_map(served));
            let secrets = items(&spec["tls"]).filter_map(|it| near("Secret", &it["secretName"]));
            all.extend(secrets.filter(|it| !it.name.is_empty()).map(Need::Object));
        }
        "HorizontalPodAutoscaler" => {
            let target = &spec["scaleTargetRef"];
            all.extend(near(target["kind"].as_str()?, &target["name"]).map(Need::Object));
        }
        _ if WEBHOOKS.contains(&kind) => {
            let strict = items(&body["webhooks"]).filter(|it| it["failurePolicy"] != "Ignore");
            let services = strict.map(|it| &it["clientConfig"]["service"]).filter_map(|it| {
                Some(ResourceKey::new("Service", it["namespace"].as_str()?, it["name"].as_str()?))
            });
            all.extend(services.flat_map(served));
        }
        _ => {
            let is_idle =
                spec["paused"] == true || spec["suspend"] == true || spec["replicas"] == 0;
            all.extend((!is_idle).then_some(Need::Inputs));
        }
    }
    // The API is a Service without a record.
    all.retain(|it| *it != Need::Object(ResourceKey::new("Service", "default", "kubernetes")));
    all.truncate(NEEDS_MAX);
    all.extend(
        record.links.iter().find_map(|it| Some(Need::Remedy(it.strip_prefix(PROBLEM)?.to_owned()))),
    );
    Some(all)
}

/// The links of a workload name the objects that it uses.
fn missing_inputs(view: &View, key: &ResourceKey) -> String {
    let links = view.resources.get(key).into_iter().flat_map(|it| &it.spec.links);
    let missing = Vec::from_iter(links.filter_map(|link| {
        let (kind, rest) = link.strip_prefix("uses ")?.split_once('/')?;
        let (namespace, name) = rest.split_once('/')?;
        let is_missing = view.resources.get(&ResourceKey::new(kind, namespace, name)).is_none();
        is_missing.then(|| format!("{kind} {name}"))
    }));
    if missing.is_empty() {
        return "a key of a ConfigMap or Secret is missing, or a claim has no volume".to_owned();
    }
    format!("it names what does not exist: {}", missing.join(", "))
}

fn balancer<'a>(view: &'a View, service: &ResourceKey) -> Option<&'a BalancerSpec> {
    view.objects_owned_by(service).find_map(|it| view.balancer(it.id))
}

/// A port of a LoadBalancer that is open neither on a floating address nor on the nodes.
fn closed_port(view: &View, balancer: &BalancerSpec) -> Option<u16> {
    let is_open = |front| {
        balancer.ports.iter().any(|it| it.front() == front && it.published_port == Some(it.port))
    };
    let port = balancer.ports.iter().find(|it| !is_open(it.front()))?.port;
    // A tenant's Service answers at its node ports, and pods in the network of their node answer themselves.
    let answers = balancer.address.is_some_and(|it| view.allows_floating(&balancer.namespace, it))
        || view.is_sandboxed(&balancer.namespace)
        || view.tasks_selected_by(balancer).iter().any(|it| it.template.shares_node_network());
    (!answers).then_some(port)
}

/// A workload without replicas still counts, and a Service without a selector has endpoints of its own.
fn selects_nothing(view: &View, balancer: &BalancerSpec) -> bool {
    let services = view.services_with(Feature::Namespace(balancer.namespace.as_str()));
    let mut labels = services.filter_map(|it| Some(&it.template.runtime.container()?.labels));
    balancer.alias_of.is_none()
        && !balancer.selector.keys().any(|it| it.ends_with(":no-selector"))
        && view.tasks_selected_by(balancer).is_empty()
        && !labels.any(|own| balancer.selector.iter().all(|(key, it)| own.get(key) == Some(it)))
}
