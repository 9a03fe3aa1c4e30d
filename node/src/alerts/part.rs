//! The state of [`Alerts`].

use crate::core::part;
use crate::metrics::part::Metrics;

part! {
    /// The part of a node that finds and reports problems.
    Alerts: Metrics {
        /// Finds the problems of sites and fleets.
        problem_source: swarm_gate::alerts::source::ProblemSource,
        /// The addresses that the channels of tenants must not reach.
        sandbox: crate::network::sandbox::Sandbox,
        /// Paces the test messages of tenants.
        test_turns: super::test_turns::TestTurns,
    }
}
