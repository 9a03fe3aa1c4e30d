//! The revisions of one Kubernetes workload, and the revision that each of its tasks runs. Here a revision is one
//! of the workload's pod templates.

use std::collections::BTreeMap;

use swarm_kube::{History, Revision, template_of};
use swarm_model::meta::Version;
use swarm_model::ordering::IntoMap as _;
use swarm_model::service::Service;
use swarm_model::task::Task;
use swarm_model::task_template::TaskTemplate;
use swarm_model::units::Timestamp;
use swarm_model::view::View;

/// The revisions of a workload.
#[derive(Debug)]
pub(crate) struct Rollout {
    /// The revisions, with the current revision last. Never empty.
    revisions: Vec<Revision>,
    /// The revisions of the tasks, by template version.
    of_tasks: BTreeMap<Version, Revision>,
    /// The time at which the service first used each template, by template hash. Only templates that are still in
    /// the service's history are covered.
    created: BTreeMap<String, Timestamp>,
}

impl Rollout {
    /// The revisions of a workload that was applied as a Kubernetes object. `is_behind` means that the workload's
    /// service does not match the stored copy of that object yet.
    pub(crate) fn recorded(
        history: &History<'_>,
        view: &View,
        service: Option<&Service>,
        is_behind: bool,
    ) -> Self {
        let live = service.filter(|_| !is_behind).map(|it| &*it.template);
        Self::new(history.revisions(live), view, service, |task| history.describe(task))
    }

    /// The revisions of a native service. Their numbers are the versions in `swarm service history`.
    pub(crate) fn native(view: &View, service: &Service) -> Self {
        let describe = |task: &TaskTemplate| Revision::new(0, template_of(&service.spec, task));
        let specs = view.histories.get(&service.id).into_iter().flat_map(|it| it.records());
        let specs = specs.map(|it| (it.version, &it.spec.task_template));
        let mut revisions: Vec<Revision> = Vec::new();
        for (version, task) in specs.chain([(service.template_version, &*service.template)]) {
            let revision = Revision { number: version.0, ..describe(task) };
            if revisions.last().is_none_or(|it| it.hash != revision.hash) {
                revisions.retain(|it| it.hash != revision.hash);
                revisions.push(revision);
            }
        }
        Self::new(revisions, view, Some(service), describe)
    }

    fn new(
        revisions: Vec<Revision>,
        view: &View,
        service: Option<&Service>,
        describe: impl Fn(&TaskTemplate) -> Revision,
    ) -> Self {
        let (mut of_tasks, mut created) = (BTreeMap::new(), BTreeMap::new());
        let history = service.and_then(|it| view.histories.get(&it.id));
        for spec in history.iter().flat_map(|it| it.records()) {
            let known = of_tasks.entry(spec.template_version);
            let revision = known.or_insert_with(|| describe(&spec.spec.task_template));
            created.entry(revision.hash.clone()).or_insert(spec.at);
        }
        for task in service.iter().flat_map(|it| view.tasks_of(it.id)) {
            of_tasks.entry(task.template_version).or_insert_with(|| describe(&task.template));
        }
        Self { revisions, of_tasks, created }
    }

    pub(crate) fn created_at(&self, revision: &Revision) -> Option<Timestamp> {
        self.created.get(&revision.hash).copied()
    }

    pub(crate) fn current(&self) -> &Revision {
        self.revisions.last().expect("a workload has a template")
    }

    /// The revision of one of the workload's tasks.
    pub(crate) fn of_task(&self, task: &Task) -> &Revision {
        self.of_tasks.get(&task.template_version).unwrap_or(self.current())
    }

    /// The revisions of the history, and the revisions of `tasks`.
    pub(crate) fn with_those_of<'a>(
        &self,
        tasks: impl Iterator<Item = &'a Task>,
    ) -> Vec<&Revision> {
        let all = tasks.map(|it| self.of_task(it)).chain(&self.revisions);
        all.map(|it| (&it.hash, it)).into_map().into_values().collect()
    }
}
