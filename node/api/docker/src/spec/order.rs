//! Decides the order of a service's updates and rollbacks. Docker's form has no value for the native default, so
//! an order that a client only sends back must not count as a choice.

use swarm_manifest::docker::default_order;
use swarm_model::service;
use swarm_model::update::{Order, UpdatePolicy};

use super::types::{ServiceSpec, UpdateConfig};
use crate::error::Error;

/// What a request says about the order of updates or of rollbacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SentOrder {
    /// The request has no order.
    Omitted,
    /// The client has read the order from the service, and sends it back.
    Returned,
    /// The client's user has chosen the order.
    Chosen(Order),
}

impl SentOrder {
    /// `shown` is `None` if the client cannot have read a policy.
    fn of(shown: Option<&UpdateConfig>, wanted: Option<&UpdateConfig>) -> Result<Self, Error> {
        let Some(wanted) = wanted.filter(|it| !it.order.is_empty()) else {
            return Ok(Self::Omitted);
        };
        // A shown policy always has a failure action, so a policy without one was not read from the service.
        if !wanted.failure_action.is_empty() && shown.is_some_and(|it| it.order == wanted.order) {
            return Ok(Self::Returned);
        }
        let order = wanted.order.parse::<Order>();
        order.map(Self::Chosen).map_err(|error| Error::invalid(error.to_string()))
    }
}

/// The orders of updates and rollbacks in a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct Orders {
    update: SentOrder,
    rollback: SentOrder,
}

impl Orders {
    /// Reads the orders in `wanted`. `shown` is `before` in Docker's form.
    ///
    /// # Errors
    /// When an order is unknown.
    pub(super) fn of(
        before: &service::ServiceSpec,
        shown: &ServiceSpec,
        wanted: &ServiceSpec,
    ) -> Result<Self, Error> {
        // Only the spec from `empty` has no image.
        let is_new = before.task_template.runtime.container().is_some_and(|it| it.image.is_empty());
        let shown_update = shown.update_config.as_ref().filter(|_| !is_new);
        let shown_rollback = shown.rollback_config.as_ref().filter(|_| !is_new);
        let update = SentOrder::of(shown_update, wanted.update_config.as_ref())?;
        let mut rollback = SentOrder::of(shown_rollback, wanted.rollback_config.as_ref())?;
        // Clients do not see a default `RollbackConfig`, so a spec that they send back has none.
        if update == SentOrder::Returned
            && wanted.rollback_config.is_none()
            && before.rollback == UpdatePolicy::default()
        {
            rollback = SentOrder::Returned;
        }
        Ok(Self { update, rollback })
    }

    /// Sets the orders of `spec`, which already has its new template. A returned order stays as it is, except that
    /// a service without an order stops first once it gets its first writable bind mount.
    pub(super) fn apply(self, before: &service::ServiceSpec, spec: &mut service::ServiceSpec) {
        let default = default_order(&spec.task_template);
        let new_default = default.filter(|_| default_order(&before.task_template).is_none());
        let order = |sent: SentOrder, current: Option<Order>| match sent {
            SentOrder::Omitted => default,
            SentOrder::Returned => current.or(new_default),
            SentOrder::Chosen(order) => Some(order),
        };
        spec.update.order = order(self.update, before.update.order);
        spec.rollback.order = order(self.rollback, before.rollback.order);
    }
}
