//! The settings of a namespace that ResourceQuota, LimitRange and the label of Pod Security stand for. An object
//! takes effect when it is written, and changes only the settings that it names.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use swarm_model::namespace::Namespace;
use swarm_model::ordering::IntoMap as _;
use swarm_model::resource::ResourceKey;
use swarm_model::tenant::{Amounts, Level, NamespaceRecord, NamespaceSpec};
use swarm_model::units::{Bytes, MilliCpu};
use swarm_model::view::View;

use crate::quantity;

const NODE_PORTS: &str = "services.nodeports";
const LOAD_BALANCERS: &str = "services.loadbalancers";
const ENFORCE: &str = "pod-security.kubernetes.io/enforce";

/// The objects of one kind in a namespace.
struct Objects {
    /// The written object, as it was.
    old: Value,
    /// All objects after the write.
    present: Vec<Value>,
}

/// The old and the new settings of each namespace whose objects are written. A removed object has no body.
///
/// # Errors
/// The reason why a label names no possible level.
pub fn namespace_settings<'a>(
    view: &View,
    written: impl Iterator<Item = (&'a ResourceKey, Option<&'a str>)>,
    warnings: &mut Vec<String>,
) -> Result<Vec<[NamespaceSpec; 2]>, String> {
    let written = written
        .filter(|it| matches!(&*it.0.kind, "Namespace" | "ResourceQuota" | "LimitRange"))
        .into_map();
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let mut all = BTreeMap::<Namespace, [NamespaceSpec; 2]>::new();
    for (key, body) in &written {
        let name = if key.kind == "Namespace" { &key.name } else { &key.namespace };
        let Ok(name) = name.parse::<Namespace>() else { continue };
        let record = view.namespaces.get(&name);
        let stored = record.map_or_else(
            || NamespaceSpec { name: name.clone(), ..NamespaceSpec::default() },
            |it| it.spec.clone(),
        );
        let [_, spec] = all.entry(name).or_insert([stored.clone(), stored]);
        let [old, new] = [view.resources.get(key).map(|it| &*it.spec.body), *body]
            .map(|it| it.map(parse).unwrap_or_default());
        if key.kind == "Namespace" {
            level(spec, [&old, &new], record.is_some_and(|it| it.tenant.is_some()))?;
            continue;
        }
        let kept = view
            .resources
            .of_kind(&key.kind, Some(&key.namespace))
            .filter(|it| !written.contains_key(&it.spec.key));
        let siblings =
            written.iter().filter(|it| it.0.kind == key.kind && it.0.namespace == key.namespace);
        let present = kept
            .map(|it| &*it.spec.body)
            .chain(siblings.filter_map(|it| *it.1))
            .map(parse)
            .collect();
        let unknown = new["spec"]["hard"]
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .filter(|it| used(it, Amounts::default()).is_none() && counted_kind(it).is_none());
        warnings
            .extend(unknown.map(|it| format!("ResourceQuota {}: {it} is not enforced", key.name)));
        Objects { old, present }.apply(spec);
    }
    Ok(all.into_values().collect())
}

/// Whether the object `key` is a quota or a range whose deletion can change the settings of its namespace.
pub fn has_settings(key: &ResourceKey, object: &Value) -> bool {
    let mut spec = NamespaceSpec::default();
    if matches!(&*key.kind, "ResourceQuota" | "LimitRange") {
        Objects { old: Value::Null, present: vec![object.clone()] }.apply(&mut spec);
    }
    spec != NamespaceSpec::default()
}

fn level(spec: &mut NamespaceSpec, both: [&Value; 2], is_tenant: bool) -> Result<(), String> {
    match both.map(|it| it["metadata"]["labels"][ENFORCE].as_str()) {
        [_, Some(text)] => {
            let level = text
                .parse()
                .map_err(|error| format!("Namespace {}: {ENFORCE}: {error}", spec.name))?;
            if is_tenant && level == Level::Privileged && spec.level != level {
                let name = &spec.name;
                return Err(format!(
                    "a label cannot make a tenant privileged: use `swarm namespace update {name} --level`"
                ));
            }
            spec.level = level;
        }
        [Some(old), None] if !is_tenant && old.parse() == Ok(spec.level) => {
            spec.level = Level::Privileged
        }
        [_, None] => {}
    }
    Ok(())
}

impl Objects {
    fn apply(&self, spec: &mut NamespaceSpec) {
        let cpu = |now: Option<MilliCpu>, read: Reader, name| {
            self.least(now.map(|it| it.0), read, name).map(MilliCpu)
        };
        let bytes = |now: Option<Bytes>, read: Reader, name| {
            self.least(now.map(|it| it.0), read, name).map(Bytes)
        };
        let (quota, limits) = (&mut spec.quota, &mut spec.default_limits);
        quota.cpu = cpu(quota.cpu, hard, "limits.cpu");
        quota.memory = bytes(quota.memory, hard, "limits.memory");
        quota.reserved_cpu = cpu(quota.reserved_cpu, hard, "requests.cpu");
        quota.reserved_memory = bytes(quota.reserved_memory, hard, "requests.memory");
        quota.tasks = self.least(quota.tasks, hard, "pods");
        limits.cpu = cpu(limits.cpu, default, "cpu");
        limits.memory = bytes(limits.memory, default, "memory");
    }

    /// The least value of the objects. If none has one, `now` stays, unless it came from the old object.
    fn least(&self, now: Option<u64>, read: Reader, name: &str) -> Option<u64> {
        let number = |object| {
            let value = read(object, name)?;
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            if name.ends_with("cpu") {
                quantity::thousandths(&text)?.try_into().ok()
            } else {
                quantity::units(&text)
            }
        };
        self.present.iter().filter_map(number).min().or(now.filter(|_| now != number(&self.old)))
    }
}

type Reader = for<'a> fn(&'a Value, &str) -> Option<&'a Value>;

fn hard<'a>(quota: &'a Value, name: &str) -> Option<&'a Value> {
    let spec = &quota["spec"];
    let has_scopes = spec["scopes"].get(0).is_some() || spec["scopeSelector"].is_object();
    spec["hard"]
        .get(name)
        .or_else(|| spec["hard"].get(name.strip_prefix("requests.")?))
        .or_else(|| spec["hard"].get(format!("count/{name}")))
        .filter(|_| !has_scopes)
}

fn default<'a>(range: &'a Value, name: &str) -> Option<&'a Value> {
    range["spec"]["limits"].as_array()?.iter().find_map(|it| it["default"].get(name))
}

/// The amount that a key of `spec.hard` counts, as a quantity.
fn used(key: &str, all: Amounts) -> Option<String> {
    let cpu =
        |it: u64| if it.is_multiple_of(1000) { (it / 1000).to_string() } else { format!("{it}m") };
    let bytes = |it: u64| {
        if it > 0 && it.is_multiple_of(1 << 20) {
            format!("{}Mi", it >> 20)
        } else {
            it.to_string()
        }
    };
    Some(match key {
        "limits.cpu" => cpu(all.cpu),
        "limits.memory" => bytes(all.memory),
        "cpu" | "requests.cpu" => cpu(all.reserved_cpu),
        "memory" | "requests.memory" => bytes(all.reserved_memory),
        "pods" | "count/pods" => all.tasks.to_string(),
        _ => return None,
    })
}

/// The stored kind whose objects a key of `spec.hard` counts, like `secrets` or `count/jobs.batch`.
pub fn counted_kind(key: &str) -> Option<&str> {
    if matches!(key, NODE_PORTS | LOAD_BALANCERS) {
        return Some("Service");
    }
    let name = key.strip_prefix("count/").unwrap_or(key);
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    let built_in = crate::kinds::recorded_kinds().find(|(kind, version)| {
        let stems = [(*kind, "s"), (kind, "es"), (kind, ""), (kind.trim_end_matches('y'), "ies")];
        version.split_once('/').unwrap_or_default().0 == group
            && stems.iter().any(|(stem, end)| {
                plural.strip_suffix(end).is_some_and(|it| it.eq_ignore_ascii_case(stem))
            })
    });
    let custom = (name != key && group.contains('.')).then_some(name);
    built_in.map(|it| it.0).or(custom).filter(|it| *it != "Pod")
}

/// How much `object` counts for a key of its [kind](counted_kind).
pub fn count_of(key: &str, object: &Value) -> usize {
    let spec = &object["spec"];
    let ports = spec["ports"].as_array().into_iter().flatten();
    match (key, spec["type"].as_str()) {
        // A load balancer can get node ports although it asks for none.
        (NODE_PORTS, Some("NodePort" | "LoadBalancer")) => ports.count(),
        (LOAD_BALANCERS, Some("LoadBalancer")) => 1,
        (NODE_PORTS | LOAD_BALANCERS, _) => 0,
        _ => 1,
    }
}

/// The same for all objects of a namespace.
pub fn count_in(view: &View, namespace: &str, key: &str) -> Option<usize> {
    let all = view.resources.of_kind(counted_kind(key)?, Some(namespace));
    Some(match key {
        NODE_PORTS | LOAD_BALANCERS => {
            all.map(|it| count_of(key, &it.spec.body.parse().unwrap_or_default())).sum()
        }
        _ => all.count(),
    })
}

/// The quota of a namespace as the `spec.hard` of a ResourceQuota, without its storage.
pub fn quota_limits(record: &NamespaceRecord) -> Map<String, Value> {
    let quota = &record.spec.quota;
    let keys = [
        quota.cpu.map(|_| "limits.cpu"),
        quota.memory.map(|_| "limits.memory"),
        quota.reserved_cpu.map(|_| "requests.cpu"),
        quota.reserved_memory.map(|_| "requests.memory"),
        quota.tasks.map(|_| "pods"),
    ];
    let limit = |key: &str| Some((key.to_owned(), used(key, record.most())?.into()));
    keys.into_iter().flatten().filter_map(limit).collect()
}

/// The status of a ResourceQuota.
pub fn quota_status(quota: &Value, view: &View, namespace: &Namespace) -> Value {
    let all = view.quota_used(namespace);
    let count = |key| Some(count_in(view, namespace.as_str(), key)?.to_string());
    let keys = quota["spec"]["hard"].as_object().into_iter().flat_map(Map::keys);
    let used = keys.filter_map(|it| Some((it, used(it, all).or_else(|| count(it))?))).into_map();
    json!({"hard": quota["spec"]["hard"], "used": used})
}
