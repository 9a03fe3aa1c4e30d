//! The amounts that a quota counts.

use serde::{Deserialize, Serialize};

use crate::resources::{Limits, ResourceRequirements};

/// The most that a tenant may add to the state, which every node keeps in memory.
pub const STATE_BYTES_MAX: u64 = 16 << 20;
/// The estimated size of any task or object, without its content.
const ENTRY_BYTES: u64 = 1024;
/// One task counts at most this much, so that no sum overflows.
const SIZE_MAX: u64 = 1 << 44;

/// An amount of each thing that a quota counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct Amounts {
    /// CPU limits, in thousandths of a core.
    #[serde(rename = "CPUMilli")]
    pub cpu: u64,
    /// Memory limits, in bytes.
    #[serde(rename = "MemoryBytes")]
    pub memory: u64,
    /// CPU reservations, in thousandths of a core.
    #[serde(rename = "ReservedCPUMilli")]
    pub reserved_cpu: u64,
    /// Memory reservations, in bytes.
    #[serde(rename = "ReservedMemoryBytes")]
    pub reserved_memory: u64,
    /// Tasks.
    pub tasks: u64,
    /// Bytes of the replicated state.
    #[serde(rename = "StateBytes")]
    pub state: u64,
}

impl Amounts {
    /// The cost of one task in a namespace with these default limits.
    pub fn of_task(resources: &ResourceRequirements, defaults: Limits) -> Self {
        let limits = resources.limits_or(defaults);
        let all = Self {
            cpu: limits.cpu.map_or(0, |it| it.0),
            memory: limits.memory.map_or(0, |it| it.0),
            reserved_cpu: resources.reservations.cpu.0,
            reserved_memory: resources.reservations.memory.0,
            tasks: 1,
            state: ENTRY_BYTES,
        };
        all.zip(all, |it, _| it.min(SIZE_MAX))
    }

    /// The cost of storing an object with this many bytes of content.
    pub fn of_entry(bytes: usize) -> Self {
        Self { state: ENTRY_BYTES + bytes as u64, ..Self::default() }
    }

    /// Combines each amount with its counterpart.
    #[must_use]
    pub fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            cpu: combine(self.cpu, other.cpu),
            memory: combine(self.memory, other.memory),
            reserved_cpu: combine(self.reserved_cpu, other.reserved_cpu),
            reserved_memory: combine(self.reserved_memory, other.reserved_memory),
            tasks: combine(self.tasks, other.tasks),
            state: combine(self.state, other.state),
        }
    }

    /// The sum.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }

    /// The difference, or zero where `other` is larger.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_sub)
    }

    /// The product.
    #[must_use]
    pub fn times(self, factor: u64) -> Self {
        self.zip(self, |it, _| it.saturating_mul(factor))
    }

    /// Whether no amount is above its counterpart.
    pub fn is_within(self, most: Self) -> bool {
        self.minus(most) == Self::default()
    }
}
