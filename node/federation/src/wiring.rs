//! Which loops run on which node. A loop is dropped when its condition ends, and none runs without records.

use futures::FutureExt as _;
use futures::future::{BoxFuture, join_all, pending};
use swarm_fleet::HubSettings;
use swarm_gate::federation::Host;

use crate::federation::Federation;

type Loops = Vec<BoxFuture<'static, ()>>;

/// What the loops need of the node's APIs.
#[derive(Debug, Clone)]
pub struct Apis {
    /// Applies the releases of a site.
    pub applier: std::sync::Arc<dyn crate::site::Applier>,
}

fn on_node(fed: &Federation) -> Loops {
    vec![
        crate::exports::run_proxy(fed.clone()).boxed(),
        crate::exports::run_backends(fed.clone()).boxed(),
        crate::alerts::run(fed.clone()).boxed(),
    ]
}

fn on_leader(fed: &Federation, apis: &Apis) -> Loops {
    vec![
        crate::exports::run_outbound(fed.clone()).boxed(),
        crate::site::run(fed.clone(), apis.applier.clone()).boxed(),
        crate::link::unlocking::publish(fed.clone()).boxed(),
        crate::transfer::keep(fed.clone()).boxed(),
        crate::link::dialer::run(fed.clone(), crate::handlers::from_hub).boxed(),
    ]
}

fn on_hub(fed: &Federation) -> Loops {
    vec![
        crate::hub::run(fed.clone()).boxed(),
        crate::transfer::stock(fed.clone()).boxed(),
        crate::link::listener::run(fed.clone(), crate::handlers::from_site).boxed(),
    ]
}

fn on_hub_leader(fed: &Federation) -> Loops {
    vec![crate::hub::lead(fed.clone()).boxed(), crate::link::rotation::run(fed.clone()).boxed()]
}

/// Runs the loops that this node's role and the cluster's records call for. Never returns.
pub async fn run(fed: Federation, apis: Apis) {
    let (fed, apis, host) = (&fed, &apis, fed.host());
    crate::transfer::protect(host);
    let as_hub = || {
        let leading = host.while_leading(move || all(on_hub_leader(fed)));
        all(vec![all(on_hub(fed)), leading.boxed()])
    };
    let as_manager = || {
        let leading = host.while_leading(move || all(on_leader(fed, apis)));
        let hub = during(host, |it| it.view().records.contains_key(HubSettings::KEY), &as_hub);
        all(vec![leading.boxed(), hub])
    };
    let as_node = || all(vec![all(on_node(fed)), during(host, Host::is_manager, &as_manager)]);
    during(host, |it| swarm_model::record::has_federation(&it.view().records), &as_node).await;
}

fn all(loops: Vec<BoxFuture<'_, ()>>) -> BoxFuture<'_, ()> {
    join_all(loops).then(|_| pending()).boxed()
}

/// Runs `work` whenever the condition holds.
fn during<'a, 'w: 'a>(
    host: &'a Host,
    holds: fn(&Host) -> bool,
    work: &'a (dyn Fn() -> BoxFuture<'w, ()> + Sync),
) -> BoxFuture<'a, ()> {
    let until = move |wanted: bool| async move {
        let mut views = host.views();
        while holds(host) != wanted {
            if views.changed().await.is_err() {
                pending::<()>().await;
            }
        }
    };
    Box::pin(async move {
        loop {
            until(true).await;
            tokio::select! {
                () = until(false) => {}
                () = work() => {}
            }
        }
    })
}
