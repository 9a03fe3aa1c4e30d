//! Lets the writable bind mounts of a stack hold their slots.
//!
//! `docker stack deploy` makes a source like `./data` absolute before it sends the service. Every source may thus
//! have been relative, and a task that left its node could fork the data.

use swarm_model::anchor::{folders, loose_binds};
use swarm_model::mount::MountSource;
use swarm_model::service::ServiceSpec;

/// Declares the new writable bind mounts of `spec` as folders. The mounts of `before` stay as they are.
pub(crate) fn declare(spec: &mut ServiceSpec, before: Option<&ServiceSpec>) {
    let old = before.map(loose_binds).unwrap_or_default();
    let mut held = loose_binds(spec);
    held.retain(|path| !old.contains(path));
    if held.is_empty() || spec.owner.stack.is_none() {
        return;
    }
    held.extend(folders(spec, &spec.task_template).filter(|it| it.is_declared).map(|it| it.path));
    let mounts = spec.task_template.runtime.program().mounts.iter();
    let mounts = mounts
        .filter(|it| matches!(&it.source, MountSource::Bind(bind) if held.contains(&&*bind.path)));
    spec.failover.folders = Some(mounts.map(|it| it.target.clone()).collect());
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_model::released_labels::STACK_LABEL;

    use super::*;

    fn spec(label: &str, sources: &[&str]) -> ServiceSpec {
        let mount = |it| json!({"Target": it, "Source": {"Bind": {"Path": it, "ReadOnly": false}}});
        let mounts: Vec<_> = sources.iter().map(mount).collect();
        let container = json!({"Image": "db:1", "Program": {"Mounts": mounts}});
        serde_json::from_value(json!({
            "Name": "db", "Labels": {label: "shop"}, "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {"Runtime": {"Container": container}},
        }))
        .unwrap()
    }

    #[test]
    fn only_new_mounts_of_a_stack_are_declared() {
        let declared = |mut spec: ServiceSpec, before: Option<&ServiceSpec>| {
            declare(&mut spec, before);
            spec.failover.folders.map(|targets| targets.join(" "))
        };
        let old = spec(STACK_LABEL, &["/shop/a", "/etc/localtime", "/srv/app.sock"]);
        assert_eq!(declared(old.clone(), None).as_deref(), Some("/shop/a"));
        assert_eq!(declared(old.clone(), Some(&old)), None);
        assert_eq!(declared(spec("other", &["/shop/a"]), None), None);
        let mut new = spec(STACK_LABEL, &["/shop/a", "/shop/b", "/shop/c"]);
        new.failover.folders = Some(vec!["/shop/b".to_owned()]);
        assert_eq!(declared(new, Some(&old)).as_deref(), Some("/shop/b /shop/c"));
    }
}
