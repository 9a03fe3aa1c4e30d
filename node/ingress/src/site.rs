//! What all connections share: the compiled table, the memory, and the access log.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use tokio_util::sync::CancellationToken;

use crate::memory::{Memory, Shares};
use crate::report::Log;
use crate::router::Router;
use crate::table::Settings;
use crate::tls::Certificates;

#[derive(Default)]
pub(crate) struct Site {
    pub(crate) table: RefCell<Rc<Compiled>>,
    pub(crate) memory: Rc<Memory>,
    /// The memory of the requests that reach no route.
    pub(crate) unrouted: Shares,
    pub(crate) log: RefCell<Log>,
    /// Cancelled when another proxy takes over.
    pub(crate) draining: CancellationToken,
}

/// A table that is ready for requests.
#[derive(Default)]
pub(crate) struct Compiled {
    pub(crate) router: Router,
    pub(crate) certificates: Certificates,
    /// The answers to HTTP-01, by host and token.
    pub(crate) challenges: HashMap<(String, String), String>,
    pub(crate) settings: Settings,
}

impl Site {
    pub(crate) fn table(&self) -> Rc<Compiled> {
        self.table.borrow().clone()
    }
}
