//! Files of other projects. They are fetched by hand, as CONTRIBUTING.md describes, so no step of CI requires them.

use swarm_testing::Need::{self, Installed, Optional};

pub(super) const CHARTS: Need = Optional(&Installed("kubernetes/charts"));
pub(super) const MANIFESTS: Need = Optional(&Installed("kubernetes/manifests"));
pub(super) const GATEWAY_API: Need = Optional(&Installed("kubernetes/gateway-api"));
pub(super) const SUITE_PYTHON: Need = Optional(&Installed("kubernetes/suites/python"));
pub(super) const SUITE_KR8S: Need = Optional(&Installed("kubernetes/suites/kr8s"));
pub(super) const SUITE_KUBERNETES: Need = Optional(&Installed("kubernetes/suites/e2e"));
