//! Devices of a machine are passed from task to task.

use super::*;

/// A machine with devices, which are regular files.
struct Lab {
    machine: Machine,
    dir: tempfile::TempDir,
}

impl Lab {
    fn new(cameras: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut lab = Self { machine: Machine::new(), dir };
        cameras.iter().for_each(|name| lab.plug(name));
        let paths = cameras.iter().map(|name| lab.path(name)).collect();
        lab.machine.devices = Devices::from([("camera".to_owned(), paths)]);
        lab
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn plug(&self, name: &str) {
        std::fs::write(self.path(name), "").expect("writable");
    }

    fn unplug(&self, name: &str) {
        std::fs::remove_file(self.path(name)).expect("the device exists");
    }

    /// The cameras in the environment of a task.
    fn told(&self, task: u128) -> Option<String> {
        self.machine.runtime.variable(id(task), "SWARM_DEVICE_CAMERA")
    }
}

fn needs_cameras(task: u128, count: u64, desired: DesiredState) -> Assignment {
    let mut assignment = assignment(task, "web", desired);
    let mut template = TaskTemplate::clone(&assignment.template);
    template.resources.reservations.generic.insert("device/camera".to_owned(), count);
    assignment.template = Arc::new(template);
    assignment
}

#[test(paused)]
async fn a_device_belongs_to_one_task_until_the_task_ends() {
    let lab = Lab::new(&["a", "b"]);
    let mut daemon = lab.machine.boot().await;
    let two = [1, 2].map(|task| needs_cameras(task, 1, DesiredState::Running));
    daemon.assign(two.to_vec()).await;
    daemon.until(1, RUNNING).await;
    daemon.until(2, RUNNING).await;
    assert_eq!((lab.told(1), lab.told(2)), (Some(lab.path("a")), Some(lab.path("b"))));
    daemon.assign(vec![needs_cameras(3, 1, DesiredState::Running)]).await;
    let refused = daemon.until(3, Some(ObservedState::Rejected)).await.expect("a status");
    assert!(refused.error.contains("needs 1, has 0"), "{}", refused.error);
    assert_eq!(lab.machine.starts(3), 0);
    daemon.assign(vec![needs_cameras(1, 1, DesiredState::Shutdown)]).await;
    daemon.until(1, SHUTDOWN).await;
    daemon.assign(vec![needs_cameras(4, 1, DesiredState::Running)]).await;
    daemon.until(4, RUNNING).await;
    assert_eq!(lab.told(4), Some(lab.path("a")));
}

#[test(paused)]
async fn assigned_devices_and_refusals_survive_a_restart() {
    let mut lab = Lab::new(&["a", "b"]);
    let mut daemon = lab.machine.boot().await;
    daemon.assign(vec![needs_cameras(1, 1, DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    daemon.assign(vec![needs_cameras(2, 2, DesiredState::Running)]).await;
    daemon.until(2, Some(ObservedState::Rejected)).await;
    daemon.stop().await;
    // A change to the node's devices only applies to new tasks.
    let paths = ["b", "a"].map(|name| lab.path(name)).to_vec();
    lab.machine.devices.insert("camera".to_owned(), paths);
    let mut daemon = lab.machine.boot().await;
    daemon.until(1, RUNNING).await;
    daemon.until(2, Some(ObservedState::Rejected)).await;
    daemon.assign(vec![needs_cameras(3, 1, DesiredState::Running)]).await;
    daemon.until(3, RUNNING).await;
    assert_eq!(lab.told(3), Some(lab.path("b")));
    assert_eq!(lab.machine.starts(2), 0);
}

#[test(paused)]
async fn an_unplugged_device_is_not_given_to_a_task() {
    let lab = Lab::new(&["a", "b"]);
    lab.unplug("a");
    let mut daemon = lab.machine.boot().await;
    daemon.assign(vec![needs_cameras(1, 1, DesiredState::Running)]).await;
    daemon.until(1, RUNNING).await;
    assert_eq!(lab.told(1), Some(lab.path("b")));
    daemon.assign(vec![needs_cameras(2, 1, DesiredState::Running)]).await;
    let refused = daemon.until(2, Some(ObservedState::Rejected)).await.expect("a status");
    let why = format!("{} does not exist", lab.path("a"));
    assert!(refused.error.contains(&why), "{}", refused.error);
    lab.plug("a");
    daemon.assign(vec![needs_cameras(3, 1, DesiredState::Running)]).await;
    daemon.until(3, RUNNING).await;
    assert_eq!(lab.told(3), Some(lab.path("a")));
}

#[test(paused)]
async fn after_a_reboot_a_task_gets_its_previous_devices() {
    let lab = Lab::new(&["a", "b"]);
    let mut daemon = lab.machine.boot().await;
    let two = [1, 2].map(|task| needs_cameras(task, 1, DesiredState::Running));
    daemon.assign(two.to_vec()).await;
    daemon.until(2, RUNNING).await;
    daemon.stop().await;
    lab.machine.runtime.lose_power();
    let daemon = lab.machine.boot().await;
    daemon.until(2, RUNNING).await;
    assert_eq!((lab.machine.starts(2), lab.told(2)), (2, Some(lab.path("b"))));
}
