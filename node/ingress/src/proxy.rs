//! The proxy as its owner sees it: tables and sockets go in, reports come out.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use swarm_model::id::NodeId;
use tokio::net::TcpListener;

use crate::error::Error;
use crate::report::{Counters, Entry};
use crate::scope::Scope;
use crate::site::{Compiled, Site};
use crate::table::{Challenge, Table};
use crate::tasks::Targets;
use crate::url::{self, Scheme};

/// How long the proxy waits after it could not accept a connection, for example for lack of descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// An HTTP proxy. It needs a `LocalRuntime` or a `LocalSet` of tokio. Dropping it closes all its sockets.
#[derive(Default)]
pub struct Proxy {
    site: Rc<Site>,
    targets: RefCell<Targets>,
    scope: Scope,
}

/// The parts of a table that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Faults {
    /// Routes, by their names. They answer 503.
    pub routes: Vec<(String, Error)>,
    /// Certificates and challenges, by their first hosts. The hosts keep the certificates that they had.
    pub certificates: Vec<(String, Error)>,
}

impl Proxy {
    /// Serves this table from now on. No connection is closed, and open requests end at their tasks.
    #[must_use = "a fault needs a message"]
    pub fn update(&self, table: &Table) -> Faults {
        let (before, mut faults) = (self.site.table(), Faults::default());
        let mut targets = self.targets.borrow_mut();
        targets.begin_update();
        let router = before.router.updated(&table.routes, &mut targets, &mut faults.routes);
        targets.end_update();

        let answers = table.challenges.iter().filter_map(|challenge| match challenge.clone() {
            Challenge::Http { host, token, answer } => {
                Some(((url::host_key(&host)?, token), answer))
            }
            Challenge::Alpn { .. } => None,
        });
        self.site.memory.set_limit(table.settings.memory_bytes);
        self.site.table.replace(Rc::new(Compiled {
            router,
            certificates: before.certificates.updated(table, &mut faults.certificates),
            challenges: answers.collect(),
            settings: table.settings.clone(),
        }));
        faults
    }

    /// Avoids the tasks of these nodes, and moves the requests that can be repeated away from them.
    pub fn set_silent(&self, nodes: BTreeSet<NodeId>) {
        self.targets.borrow_mut().set_silent(nodes);
    }

    /// Accepts connections. Call [`Self::update`] first.
    pub fn listen(&self, listener: TcpListener, scheme: Scheme) {
        let (site, spawner) = (self.site.clone(), self.scope.spawner());
        self.scope.spawn(async move {
            while let Some(accepted) = site.draining.run_until_cancelled(listener.accept()).await {
                let Ok((stream, peer)) = accepted else {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                if let Some(serving) = crate::client::admit(&site, stream, peer.ip(), scheme) {
                    spawner.spawn(serving);
                }
                // A connection that was displaced frees its memory, and a new one reads its request.
                tokio::task::yield_now().await;
            }
        });
    }

    /// Stops accepting, asks the clients to connect again, and waits until all have left. Cancel safe.
    ///
    /// An idle HTTP/1 connection is closed after its next response, because its client may be about to send.
    pub async fn drain(&self) {
        self.site.draining.cancel();
        self.site.memory.emptied().await;
    }

    /// The counters of each backend, with the names of its route and of itself. Requests for which no task was
    /// chosen count for the empty name.
    pub fn counters(&self) -> Vec<(String, String, Counters)> {
        let table = self.site.table();
        let mut all = Vec::new();
        for (name, route) in &table.router.by_name {
            all.push((name.clone(), String::new(), *route.backends.unsent.borrow()));
            let groups = route.backends.groups().into_iter();
            all.extend(groups.map(|it| (name.clone(), it.name.clone(), *it.counters.borrow())));
        }
        all.sort_by(|a, b| (&a.0, &a.1).cmp(&(&b.0, &b.1)));
        all
    }

    /// The last requests with their ages, oldest first.
    pub fn log(&self) -> Vec<(Duration, Entry)> {
        self.site.log.borrow().entries()
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}
