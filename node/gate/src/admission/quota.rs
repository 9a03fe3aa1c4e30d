//! Checks that a change fits into the quota of a namespace. A change that adds nothing always fits.

use std::sync::Arc;

use imbl::ordmap::DiffItem;
use swarm_model::access::Access;
use swarm_model::kind::Kind;
use swarm_model::namespace::Namespace;
use swarm_model::tenant::{Amounts, Charge};
use swarm_model::units::{Bytes, MilliCpu};
use swarm_model::view::View;

/// The most that the accounts, credentials, roles and grants of one tenant may add to the state.
const ACCESS_BYTES_MAX: usize = 1 << 20;

/// The charge for the change from `before` to `after`; `None` if the namespace had no settings.
pub(super) fn charge(
    before: &View,
    after: &View,
    namespace: &Namespace,
) -> Result<Option<Charge>, String> {
    let (old, mut growth, mut slack) =
        (before.namespaces.get(namespace), Amounts::default(), Amounts::default());
    if let Some(record) = after.namespaces.get(namespace) {
        let (most, needed) = (record.most(), after.quota_used(namespace));
        let used = if old == Some(record) {
            before.quota_used(namespace)
        } else {
            let mut recounted = before.clone();
            recounted.put_namespace(record.clone());
            recounted.quota_used(namespace)
        };
        growth = needed.minus(used);
        // Scaling down adds only to the history.
        let current = |view: &View, all: Amounts| {
            all.state.saturating_sub(view.namespaces.retained(namespace))
        };
        if needed.tasks < used.tasks && current(after, needed) <= current(before, used) {
            growth.state = 0;
        }
        check(namespace, [growth, most.minus(used), most])?;
        // A run that takes the room of another run needs new room if that one ends first.
        if growth.tasks == 0
            && before.runs.diff(&after.runs).any(|it| matches!(it, DiffItem::Add(..)))
        {
            growth = needed;
        }
        slack =
            most.minus(needed).zip(growth, |left, added| if added == 0 { u64::MAX } else { left });
        let changes_access = !Arc::ptr_eq(&before.access, &after.access);
        let adds_network = before
            .objects
            .diff(&after.objects)
            .any(|it| matches!(it, DiffItem::Add(_, it) if it.spec.kind() == Kind::Network));
        // Networks and accounts have limits of their own, which hold only if nothing overtakes the change.
        if record.tenant.is_some() && (changes_access || adds_network) {
            (growth.state, slack.state) = (growth.state.max(1), 0);
        }
        if record.tenant.is_some()
            && changes_access
            && size(&after.access, namespace)
                > size(&before.access, namespace).max(ACCESS_BYTES_MAX)
        {
            return Err(format!(
                "the namespace {namespace} has too many accounts, credentials, roles and grants"
            ));
        }
    }
    let seen = before.namespaces.charged.get(namespace).copied().unwrap_or_default();
    Ok(old.map(|it| Charge {
        namespace: namespace.clone(),
        version: it.version,
        growth,
        seen,
        slack,
    }))
}

/// `all` has what the change adds, what is free, and the quota.
fn check(namespace: &Namespace, all: [Amounts; 3]) -> Result<(), String> {
    let (cores, bytes) = (|it| MilliCpu(it).to_string(), |it| Bytes(it).to_string());
    let line = |name: &str, amounts: [u64; 3], show: fn(u64) -> String| {
        (amounts[0] > amounts[1]).then(|| {
            let [added, free, most] = amounts.map(show);
            format!("{name}: needs {added} more, but {free} of {most} are free")
        })
    };
    let lines = [
        line("cpu", all.map(|it| it.cpu), cores),
        line("memory", all.map(|it| it.memory), bytes),
        line("reserved-cpu", all.map(|it| it.reserved_cpu), cores),
        line("reserved-memory", all.map(|it| it.reserved_memory), bytes),
        line("tasks", all.map(|it| it.tasks), |it| it.to_string()),
        line("specs, configs, secrets and their histories", all.map(|it| it.state), bytes),
    ];
    let lines = lines.into_iter().flatten().collect::<Vec<_>>().join("; ");
    if lines.is_empty() {
        return Ok(());
    }
    Err(format!(
        "exceeded quota of the namespace {namespace}: {lines}; see `swarm namespace inspect {namespace}`"
    ))
}

/// The estimated size of a namespace's entries.
fn size(access: &Access, namespace: &Namespace) -> usize {
    const ENTRY: usize = 512;
    let is_in = |it: &Option<Namespace>| it.as_ref() == Some(namespace);
    let accounts = access.accounts().values().filter(|it| is_in(&it.name.namespace));
    let credentials =
        accounts.flat_map(|it| access.credentials_of(it.id)).map(|it| ENTRY + it.description.len());
    let rules =
        access.roles().iter().filter(|it| is_in(&it.0.namespace)).flat_map(|it| it.1.iter());
    let lists = rules.flat_map(|it| [&it.verbs, &it.groups, &it.resources, &it.names]);
    let words = lists.map(|list| 24 + list.iter().map(|it| 24 + it.len()).sum::<usize>());
    ENTRY * access.removals_in(namespace).len() + credentials.chain(words).sum::<usize>()
}
