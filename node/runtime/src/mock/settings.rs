//! The settings of a simulated machine: the behaviour of programs, and the ports that other programs use.

use std::time::Duration;

use swarm_model::port::HostPort;

use super::cpu_use::CpuUse;
use super::{Behaviour, Condition, MockRuntime};

impl MockRuntime {
    /// Sets the behaviour of `program`.
    pub fn program(&self, program: &str, behaviour: Behaviour) {
        self.machine().programs.insert(program.to_owned(), behaviour);
    }

    /// Sets the results of probes for tasks of `program`.
    pub fn condition(&self, program: &str, condition: Condition) {
        self.machine().conditions.insert(program.to_owned(), condition);
    }

    /// Sets the CPU use of each task of `program`, in thousandths of a CPU.
    pub fn busy(&self, program: &str, milli: u32) {
        let mut machine = self.machine();
        let before = machine.cpu_uses.get(program).copied();
        let cpu_use = before.map_or_else(|| CpuUse::new(milli), |before| before.then(milli));
        machine.cpu_uses.insert(program.to_owned(), cpu_use);
    }

    /// Sets the ports that programs outside of the cluster use.
    pub fn occupy(&self, ports: impl IntoIterator<Item = HostPort>) {
        self.machine().foreign = ports.into_iter().collect();
    }

    /// Sets the duration of removals, to simulate a slow disk.
    pub fn slow_removals(&self, removal: Duration) {
        self.machine().removal = removal;
    }
}
