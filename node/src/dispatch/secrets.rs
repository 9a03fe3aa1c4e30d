//! Which secrets a node needs, and which of them it has received. This module does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use swarm_model::config::Data;
use swarm_model::id::{NodeId, ObjectId};
use swarm_model::meta::Version;
use swarm_model::object::Declaration as _;
use swarm_model::ordering::IntoMap as _;
use swarm_model::outcome::Kind;
use swarm_model::secret::SecretSpec;
use swarm_model::view::View;

/// The secrets that were sent to a node in this session.
#[derive(Debug, Default)]
pub(super) struct Told(BTreeSet<(ObjectId, Version)>);

/// What has changed since the last message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct News {
    /// Secrets to send, still encrypted.
    pub(super) new: Vec<(ObjectId, Version, Data)>,
    /// Secrets that the node no longer needs.
    pub(super) forgotten: Vec<(ObjectId, Version)>,
}

/// The secrets that the unfinished tasks of `node` use.
fn needed(view: &View, node: NodeId) -> BTreeMap<(ObjectId, Version), &Data> {
    let tasks = view.tasks_on(node).filter(|task| !task.status.state.is_terminal());
    let uses = tasks.flat_map(|task| task.template.runtime.program().uses());
    let secrets = uses.filter(|it| it.kind == Kind::Secret).filter_map(|it| {
        let (version, spec) = view.used(&it)?;
        Some(((it.id, version), &SecretSpec::of(spec)?.data))
    });
    let tasks = view.tasks_on(node).filter(|task| !task.status.state.is_terminal());
    let of_inputs = tasks.flat_map(|task| view.input_secrets(task));
    let of_inputs = of_inputs
        .filter_map(|it| Some(((it.id, it.meta.version), &SecretSpec::of(&it.spec)?.data)));
    secrets.chain(of_inputs).into_map()
}

impl Told {
    /// Compares the secrets that the node needs with the secrets that were already sent.
    pub(super) fn compare(&self, view: &View, node: NodeId) -> News {
        // Avoids the search in clusters without secrets.
        let may_need = view.cluster.as_ref().is_some_and(|cluster| cluster.sealing_key.is_some());
        let needed = if may_need { needed(view, node) } else { BTreeMap::new() };
        let forgotten = self.0.iter().filter(|one| !needed.contains_key(one)).copied().collect();
        let new = needed.into_iter().filter(|(one, _)| !self.0.contains(one));
        let new = new.map(|((secret, version), data)| (secret, version, data.clone()));
        News { new: new.collect(), forgotten }
    }

    /// Records a message that was sent.
    pub(super) fn note(
        &mut self,
        sent: impl IntoIterator<Item = (ObjectId, Version)>,
        forgotten: &[(ObjectId, Version)],
    ) {
        self.0.extend(sent);
        self.0.retain(|one| !forgotten.contains(one));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::fuzz::assigned::{NODE, task};

    use std::sync::Arc;

    use swarm_model::cluster::SealingKey;
    use swarm_model::fuzz::sample;
    use swarm_model::id::{SealingKeyId, TaskId};
    use swarm_model::meta::Meta;
    use swarm_model::object::Object;
    use swarm_model::runtime::SecretReference;
    use swarm_model::task::Task;
    use swarm_model::task_state::ObservedState;

    fn secret(id: u128, version: u64) -> Object {
        let name = format!("s{id}").parse().expect("valid");
        let data = format!("sealed {version}").into_bytes().into();
        let spec = SecretSpec::new(name, Default::default(), data);
        let meta = Meta { version: Version(version), ..Meta::default() };
        Object { id: ObjectId::from_raw(id), meta, spec: spec.into() }
    }

    fn user(id: u128, secret: u128, version: u64) -> Task {
        let mut task = task(id, "x");
        let template = Arc::make_mut(&mut task.template);
        template.runtime.program_mut().secrets = vec![SecretReference {
            secret: ObjectId::from_raw(secret),
            name: format!("s{secret}"),
            target: "key".to_owned(),
            uid: None,
            gid: None,
            mode: 0o444,
            version: Some(Version(version)),
        }];
        task
    }

    fn view() -> View {
        let mut cluster = sample::cluster();
        cluster.sealing_key = Some(SealingKey { id: SealingKeyId::from_raw(1), outdated: false });
        View { cluster: Some(Arc::new(cluster)), ..View::default() }
    }

    #[test]
    fn a_node_has_the_versions_that_its_active_tasks_use() {
        let mut view = view();
        for id in [1, 2] {
            view.put_object(secret(id, 7));
        }
        let before = secret(1, 5);
        view.former_objects.insert((before.id, Version(5)), Arc::new(before.spec));
        view.put_task(user(1, 1, 5));
        view.put_task(user(2, 1, 7));
        view.put_task(Task { node: Some(NodeId::from_raw(99)), ..user(3, 2, 7) });
        let mut told = Told::default();
        let of = |version| (ObjectId::from_raw(1), Version(version));
        let sealed = |version: u64| {
            (of(version).0, of(version).1, format!("sealed {version}").into_bytes().into())
        };
        let news = told.compare(&view, NODE);
        assert_eq!(news, News { new: vec![sealed(5), sealed(7)], forgotten: Vec::new() });

        // Version 7 was not sent because it could not be decrypted, so it is still pending.
        told.note([of(5)], &[]);
        assert_eq!(told.compare(&view, NODE).new, [sealed(7)]);
        told.note([of(7)], &[]);

        let mut ended = user(1, 1, 5);
        ended.status.state = ObservedState::Failed;
        view.put_task(ended);
        let news = told.compare(&view, NODE);
        assert_eq!(news, News { new: Vec::new(), forgotten: vec![of(5)] });
        told.note([], &news.forgotten);
        view.remove_task(TaskId::from_raw(2));
        assert_eq!(told.compare(&view, NODE).forgotten, [of(7)]);
    }
}
