//! New versions of configs for running tasks.

use swarm_model::config::ConfigSpec;
use swarm_model::id::ObjectId;
use swarm_model::meta::{Meta, Version};
use swarm_model::object::Object;
use swarm_model::runtime::Signal;
use swarm_model::task_template::OnChange;

use super::*;

const CONFIG: ObjectId = ObjectId::from_raw(5);

/// A running task that uses this version of the config.
fn uses(version: u64, on_change: OnChange) -> Assignment {
    let mut asked = assignment(1, "web", DesiredState::Running);
    let template = Arc::make_mut(&mut asked.template);
    (template.on_change, template.reload_signal) = (on_change, Some(Signal::TERM));
    template.runtime.program_mut().configs = vec![ConfigReference {
        config: CONFIG,
        name: "app".to_owned(),
        target: "app".to_owned(),
        uid: None,
        gid: None,
        mode: 0o444,
        version: None,
    }];
    asked.configs = BTreeMap::from([(CONFIG, Version(version))]);
    asked
}

impl Machine {
    /// Delivers this version of the config to the node's replica.
    fn learn(&self, version: u64) {
        let name = "app".parse().expect("valid");
        let data = version.to_string().into_bytes().into();
        let spec = ConfigSpec::new(name, BTreeMap::new(), data);
        let meta = Meta { version: Version(version), ..Meta::default() };
        self.views.send_modify(|view| {
            Arc::make_mut(view).put_object(Object { id: CONFIG, meta, spec: spec.into() });
        });
    }

    /// Waits for a minute, then returns the number of reload signals so far.
    async fn signals(&self) -> usize {
        tokio::time::sleep(Duration::from_secs(60)).await;
        let signal = MockEventKind::Signalled(Signal::TERM);
        self.runtime.events().iter().filter(|event| event.what == signal).count()
    }
}

#[test(paused)]
async fn each_new_version_causes_one_signal_even_if_it_arrives_during_a_restart() {
    let machine = Machine::new();
    machine.learn(7);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![uses(7, OnChange::Signal)]).await;
    daemon.until(1, RUNNING).await;
    assert_eq!(machine.signals().await, 0, "the task already has this version");
    machine.learn(8);
    for _again in 0..2 {
        daemon.assign(vec![uses(8, OnChange::Signal)]).await;
        assert_eq!(machine.signals().await, 1);
    }
    // The assignment arrives before the config reaches the replica.
    daemon.assign(vec![uses(9, OnChange::Signal)]).await;
    assert_eq!(machine.signals().await, 1);
    machine.learn(9);
    assert_eq!(machine.signals().await, 2);
    daemon.stop().await;

    machine.learn(10);
    let mut daemon = machine.boot().await;
    daemon.until(1, RUNNING).await;
    assert_eq!(machine.signals().await, 2, "no new version is assigned yet");
    daemon.assign(vec![uses(10, OnChange::Signal)]).await;
    assert_eq!((machine.signals().await, machine.starts(1)), (3, 1));
}

#[test(paused)]
async fn other_tasks_keep_their_version() {
    let machine = Machine::new();
    machine.learn(7);
    let mut daemon = machine.boot().await;
    daemon.assign(vec![uses(7, OnChange::None)]).await;
    daemon.until(1, RUNNING).await;
    machine.learn(8);
    daemon.assign(vec![uses(8, OnChange::None)]).await;
    assert_eq!(machine.signals().await, 0);
}
