//! The parts of LimitRanges and ResourceQuotas that concern objects: default requests, bounds, and counts. The
//! leader enforces the totals of pods. Pure.

use http::StatusCode;
use serde_json::Value;
use swarm_kube::{WORKLOADS, count_in, count_of, counted_kind, thousandths};
use swarm_model::view::View;

use crate::reply::Error;
use crate::resource::Target;
use crate::stored::{self, items, set, text};

const CLAIM: &str = "PersistentVolumeClaim";

/// The pointer to the spec of the pods in an object of `kind`.
pub(crate) fn pod_spec(kind: &str) -> Option<&'static str> {
    match kind {
        "Pod" => Some("/spec"),
        "CronJob" => Some("/spec/jobTemplate/spec/template/spec"),
        _ => WORKLOADS.contains(&kind).then_some("/spec/template/spec"),
    }
}

/// Where an object has the spec that LimitRanges are about, and their entries; `None` if that spec is unchanged.
fn ranges(
    view: &View,
    target: &Target,
    new: &Value,
    old: Option<&Value>,
) -> Option<(&'static str, Vec<Value>)> {
    let at = match target.resource.kind() {
        "Pod" if old.is_some() => return None,
        CLAIM => "/spec",
        kind => pod_spec(kind)?,
    };
    let all = view.resources.of_kind("LimitRange", Some(&target.namespace));
    let all =
        Vec::from_iter(all.flat_map(|it| items(&stored::body(it)["spec"]["limits"]).to_vec()));
    (!all.is_empty() && old.and_then(|it| it.pointer(at)) != new.pointer(at)).then_some((at, all))
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

/// Earlier versions have stored some quantities as numbers.
fn quantity(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Gives containers their default requests, and the maximum as their limit if there is no default limit. Returns
/// whether anything has changed.
pub(crate) fn add_defaults(
    view: &View,
    target: &Target,
    new: &mut Value,
    old: Option<&Value>,
) -> bool {
    // A manifest lacks what its Pod has got at its creation.
    let is_same_pod = |old: &&Value| old["spec"]["containers"] == new["spec"]["containers"];
    let Some((at, ranges)) = ranges(view, target, new, old.filter(is_same_pod)) else {
        return false;
    };
    let Some(Value::Object(spec)) = new.pointer_mut(at) else { return false };
    let lists = spec.iter_mut().filter(|it| it.0 == "containers" || it.0 == "initContainers");
    let mut is_changed = false;
    for container in lists.filter_map(|it| it.1.as_array_mut()).flatten() {
        for range in ranges.iter().filter(|it| it["type"] == "Container") {
            for (from, to) in
                [("defaultRequest", "requests"), ("min", "requests"), ("max", "limits")]
            {
                for (name, value) in entries(&range[from]) {
                    let is_missing =
                        [to, "limits"].iter().all(|it| container["resources"][it][name].is_null());
                    if is_missing && (to == "requests" || range["default"][name].is_null()) {
                        set(container, &["resources", to, name], quantity(value).into());
                        is_changed = true;
                    }
                }
            }
        }
    }
    is_changed
}

/// Refuses an object that is out of the bounds of a LimitRange, or one too many for a ResourceQuota.
pub(crate) fn check(
    view: &View,
    target: &Target,
    new: &Value,
    old: Option<&Value>,
) -> Result<(), Error> {
    let (at, ranges) = ranges(view, target, new, old).unwrap_or_default();
    let spec = new.pointer(at).unwrap_or_default();
    let (main, init) = (items(&spec["containers"]), items(&spec["initContainers"]));
    let excess = ranges.iter().find_map(|range| {
        match (text(&range["type"]), target.resource.kind() == CLAIM) {
            ("Container", false) => {
                main.chunks(1).chain(init.chunks(1)).find_map(|it| excess(&ranges, range, it))
            }
            ("Pod", false) => excess(&ranges, range, main),
            (CLAIM, true) => excess(&[], range, std::slice::from_ref(spec)),
            _ => None,
        }
    });
    match excess.or_else(|| surplus(view, target, new, old)) {
        Some(why) => Err(target.error(StatusCode::FORBIDDEN, &format!("is forbidden: {why}"))),
        None => Ok(()),
    }
}

/// The first bound of `range` that the sum of the `users` breaks.
fn excess(ranges: &[Value], range: &Value, users: &[Value]) -> Option<String> {
    let (kind, number) = (text(&range["type"]), |it: &Value| thousandths(&quantity(it)));
    let sum = |name: &str, fields: &[&str]| {
        users.iter().try_fold(0_u128, |sum, user| {
            let own = fields.iter().map(|it| &user["resources"][it][name]);
            let found = own.chain(ranges.iter().map(|it| &it["default"][name])).find_map(number)?;
            Some(sum.saturating_add(found))
        })
    };
    for field in ["min", "max", "maxLimitRequestRatio"] {
        for (name, bound) in entries(&range[field]) {
            let request = sum(name, &["requests", "limits"]).unwrap_or(0);
            let limit =
                if kind == CLAIM { request } else { sum(name, &["limits"]).unwrap_or(u128::MAX) };
            let rule = match (field, number(bound)?) {
                ("min", least) if request < least => format!("minimum {name} usage"),
                ("max", most) if limit.max(request) > most => format!("maximum {name} usage"),
                ("maxLimitRequestRatio", most)
                    if limit.saturating_mul(1000) > request.saturating_mul(most) =>
                {
                    format!("{name} max limit to request ratio")
                }
                _ => continue,
            };
            return Some(format!("{rule} per {kind} is {}", quantity(bound)));
        }
    }
    None
}

/// The counts that limit the objects of a kind: the quota's name, the key, and the number.
pub(crate) fn counts(view: &View, kind: &str, namespace: &str) -> Vec<(String, String, u128)> {
    let mut all = Vec::new();
    for quota in view.resources.of_kind("ResourceQuota", Some(namespace)) {
        let spec = &stored::body(quota)["spec"];
        for (key, most) in entries(&spec["hard"]).filter(|it| counted_kind(it.0) == Some(kind)) {
            let most = thousandths(&quantity(most))
                .filter(|_| spec["scopes"][0].is_null() && spec["scopeSelector"].is_null());
            all.extend(most.map(|it| (quota.spec.key.name.clone(), key.clone(), it / 1000)));
        }
    }
    all
}

fn surplus(view: &View, target: &Target, new: &Value, old: Option<&Value>) -> Option<String> {
    let (kind, namespace) = (target.resource.kind(), &*target.namespace);
    if old.is_some() && kind != "Service" {
        return None;
    }
    counts(view, kind, namespace).into_iter().find_map(|(name, key, most)| {
        let added = count_of(&key, new).saturating_sub(old.map_or(0, |it| count_of(&key, it)));
        let used = count_in(view, namespace, &key).filter(|_| added > 0)?;
        ((used + added) as u128 > most).then(|| {
            format!("exceeded quota: {name}, requested: {key}={added}, used: {key}={used}, limited: {key}={most}")
        })
    })
}
