//! What the requests of a pod of Kubernetes give it when its node is short of CPU time or memory. Pure.

use swarm_model::resources::ResourceRequirements;
use swarm_model::units::Bytes;

/// The CPU weight of a task without requests.
const USUAL_SHARES: u64 = 1024;
/// The highest weight that all kernels take.
const SHARES_MAX: u64 = 100 * USUAL_SHARES;
/// The score of a pod without a request for memory. A task with a tenth of the node more is killed first.
const UNPROTECTED: i32 = 100;
/// The most protection, in thousandths of the node. Supervisors and proxies have more.
const PROTECTION_MAX: u64 = 300;

/// The CPU weight. Each tenth of a CPU adds that of an ordinary task, so no pod is behind the native tasks.
pub(super) fn cpu_shares(resources: &ResourceRequirements) -> u64 {
    let added = resources.reservations.cpu.0.saturating_mul(USUAL_SHARES) / 100;
    (USUAL_SHARES + added).min(SHARES_MAX)
}

/// The `oom_score_adj` on a node with `capacity`. The kernel then counts only the memory beyond the request.
///
/// The kubelet's scores are near 1000. With those, all pods would be killed before a native task that leaks.
pub(super) fn oom_score(resources: &ResourceRequirements, capacity: Bytes) -> i32 {
    let share = resources.reservations.memory.0.saturating_mul(1000).div_ceil(capacity.0.max(1));
    match i32::try_from(share.min(PROTECTION_MAX)) {
        Ok(share @ 1..) => -share,
        _ => UNPROTECTED,
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::units::MilliCpu;

    use super::*;

    #[test]
    fn a_larger_request_gives_more_weight_and_a_lower_score() {
        for (cpu, memory, wanted) in [
            (0, 0, (1024, 100)),
            (1, 1, (1034, -1)),
            (100, 1000, (2048, -250)),
            (u64::MAX, u64::MAX, (102_400, -300)),
        ] {
            let mut resources = ResourceRequirements::default();
            resources.reservations.cpu = MilliCpu(cpu);
            resources.reservations.memory = Bytes(memory);

            assert_eq!((cpu_shares(&resources), oom_score(&resources, Bytes(4000))), wanted);
        }
    }
}
