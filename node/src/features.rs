//! All parts of a running node, for the code that starts them or hands requests to them.

use std::sync::Arc;

use swarm_shipping::Shipper;
use swarm_state::store::Converter;

use crate::alerts::part::Alerts;
use crate::core::Core;
use crate::data::part::Custody;
use crate::encryption::Encryption;
use crate::federation::part::Streams;
use crate::identity::part::TaskAccess;
use crate::metrics::part::Metrics;
use crate::network::part::Overlay;
use crate::proxy::part::Proxying;
use crate::recovery::loss::Loss;
use crate::recovery::part::Recovery;
use crate::remote::part::Sessions;
use crate::remote::upgrader::Upgrader;
use crate::shipping::part::Shipping;
use crate::worker::Worker;

/// The parts, each on top of those that it needs.
pub(crate) struct Features {
    pub(crate) core: Arc<Core>,
    pub(crate) worker: Arc<Worker>,
    pub(crate) custody: Arc<Custody>,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) overlay: Arc<Overlay>,
    pub(crate) proxying: Arc<Proxying>,
    pub(crate) access: Arc<TaskAccess>,
    pub(crate) streams: Arc<Streams>,
    pub(crate) shipping: Arc<Shipping>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) encryption: Arc<Encryption>,
    pub(crate) recovery: Arc<Recovery>,
    /// `NAME:PORT`, if the node advertises a DNS name.
    pub(crate) host: Option<String>,
}

impl Features {
    pub(crate) fn new(
        worker: Worker,
        upgrader: Option<Arc<dyn Upgrader>>,
        converter: Converter,
        loss: Option<Loss>,
        host: Option<String>,
    ) -> Self {
        let (core, worker) = (worker.below.clone(), Arc::new(worker));
        let custody = Arc::new(Custody {
            below: worker.clone(),
            inventory: Default::default(),
            backups: Default::default(),
        });
        let shipper = Shipper::new(worker.logs.clone(), core.clock.clone(), core.work);
        let shipping = Arc::new(Shipping { below: worker.clone(), shipper });
        let metrics = Arc::new(Metrics { below: shipping.clone(), sampler: Default::default() });
        let (relay, sandbox, epoch_unclear, difference, order, peer_incarnations) =
            Default::default();
        let overlay =
            Arc::new(Overlay { below: worker.clone(), relay, sandbox, silent: Default::default() });
        let (problem_source, sandbox) = (Default::default(), overlay.sandbox.clone());
        Self {
            sessions: Arc::new(Sessions { below: custody.clone(), upgrader }),
            overlay,
            proxying: Arc::new(Proxying { below: worker.clone(), proxy: Default::default() }),
            access: Arc::new(TaskAccess { below: worker.clone(), entrances: Default::default() }),
            streams: Arc::new(Streams { below: worker.clone(), topics: Default::default() }),
            alerts: Arc::new(Alerts {
                below: metrics.clone(),
                problem_source,
                sandbox,
                test_turns: Default::default(),
            }),
            encryption: Arc::new(Encryption { below: worker.clone(), converter }),
            recovery: Arc::new(Recovery {
                below: core.clone(),
                epoch_unclear,
                difference,
                loss,
                order,
                peer_incarnations,
            }),
            core,
            worker,
            custody,
            shipping,
            metrics,
            host,
        }
    }
}

impl std::fmt::Debug for Features {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.core.fmt(f)
    }
}
