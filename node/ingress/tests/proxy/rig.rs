//! A proxy with its ports, and tasks for it.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use swarm_ingress::rule::{Filters, Match, Path};
use swarm_ingress::table::{Backend, Route, Table, Task};
use swarm_ingress::{Faults, Proxy, Scheme};
use swarm_model::id::{NodeId, TaskId};
use swarm_model::traffic::AddressRange;
use tokio::net::TcpListener;
use tokio::task::spawn_local;

use crate::wire::{Message, Wire};

pub(crate) const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
/// The node of all tasks that are not on the proxy's.
pub(crate) const FAR: NodeId = NodeId::from_raw(9);

pub(crate) struct Rig {
    pub(crate) proxy: Proxy,
    pub(crate) http: SocketAddr,
    pub(crate) https: SocketAddr,
    table: RefCell<Table>,
}

impl Rig {
    pub(crate) async fn new(routes: impl Into<Vec<Route>>) -> Self {
        let (plain, secure) = (listener().await, listener().await);
        let (http, https) = (plain.local_addr().unwrap(), secure.local_addr().unwrap());
        let rig = Self { proxy: Proxy::default(), http, https, table: RefCell::default() };
        rig.change(|table| {
            table.routes = routes.into();
            // Tests let the clock jump. A busy machine must not reach a limit by itself.
            let timeouts = &mut table.settings.timeouts;
            (timeouts.connect_ms, timeouts.pooled_ms, timeouts.hold_ms) = (30_000, 30_000, 30_000);
            timeouts.first_head_ms = 40_000;
        });
        rig.proxy.listen(plain, Scheme::Http);
        rig.proxy.listen(secure, Scheme::Https);
        rig
    }

    pub(crate) fn try_change(&self, change: impl FnOnce(&mut Table)) -> Faults {
        change(&mut self.table.borrow_mut());
        self.proxy.update(&self.table.borrow())
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Table)) {
        assert_eq!(self.try_change(change), Faults::default());
    }

    pub(crate) fn set_filters(&self, filters: Filters) {
        self.change(|table| table.routes[0].filters = filters);
    }

    pub(crate) fn set_tasks(&self, tasks: &[Task]) {
        self.change(|table| table.routes[0].backends[0].tasks = tasks.to_vec());
    }

    pub(crate) async fn connect(&self) -> Wire {
        Wire::connect(self.http).await
    }

    pub(crate) async fn ask(&self, request: impl AsRef<[u8]>) -> Message {
        self.connect().await.ask(request).await
    }

    pub(crate) async fn get(&self, path: &str) -> Message {
        self.ask(get(path, "")).await
    }

    /// Sends a request, and does not wait for its response.
    pub(crate) async fn begin(&self, request: impl AsRef<[u8]>) -> Wire {
        let mut client = self.connect().await;
        client.send(request).await;
        client
    }
}

/// A request to the host `shop`. Each of the further headers ends with its line break.
pub(crate) fn get(path: &str, headers: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: shop\r\n{headers}\r\n")
}

pub(crate) fn post(headers: &str, body: &str) -> String {
    format!("POST / HTTP/1.1\r\nHost: shop\r\n{headers}\r\n{body}")
}

/// A route for a prefix of the host `shop`.
pub(crate) fn route(prefix: &str, tasks: &[Task]) -> Route {
    let matches =
        Match { host: "shop".into(), path: Path::Prefix(prefix.into()), ..Match::default() };
    Route {
        name: prefix.into(),
        matches,
        backends: vec![backend("web", tasks)],
        ..Route::default()
    }
}

pub(crate) fn backend(name: &str, tasks: &[Task]) -> Backend {
    Backend { name: name.into(), weight: 1, tasks: tasks.to_vec(), ..Backend::default() }
}

pub(crate) fn only(address: [u8; 4]) -> Vec<AddressRange> {
    vec![AddressRange { first: IpAddr::from(address), last: address.into() }]
}

pub(crate) async fn listener() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

pub(crate) fn task_at(address: SocketAddr) -> Task {
    Task { id: TaskId::from_raw(address.port().into()), address, node: None }
}

/// Lets time pass at once.
pub(crate) async fn jump(seconds: u64) {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

/// Waits until the proxy has reached a state.
pub(crate) async fn until(is_reached: impl Fn() -> bool) {
    let waiting = async {
        while !is_reached() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), waiting).await.expect("the state is reached");
}

/// A task whose connections the test serves by hand.
pub(crate) struct Manual {
    listener: TcpListener,
    pub(crate) task: Task,
}

impl Manual {
    pub(crate) async fn new() -> Self {
        let listener = listener().await;
        Self { task: task_at(listener.local_addr().unwrap()), listener }
    }

    /// A proxy that sends everything to a new task.
    pub(crate) async fn with_rig() -> (Self, Rig) {
        let manual = Self::new().await;
        let rig = Rig::new([route("/", &[manual.task])]).await;
        (manual, rig)
    }

    pub(crate) async fn accept(&self) -> Wire {
        let (stream, _) = self.listener.accept().await.unwrap();
        stream.set_nodelay(true).unwrap();
        Wire::new(stream)
    }

    /// A new connection, with the head of its first request.
    pub(crate) async fn next(&self) -> (Wire, Message) {
        let mut wire = self.accept().await;
        let head = wire.head().await.expect("a request");
        (wire, head)
    }
}

/// A task that answers each request with that request, and with its own name in `X-Task`.
#[derive(Clone)]
pub(crate) struct Echo {
    pub(crate) task: Task,
    pub(crate) connections: Rc<Cell<usize>>,
    pub(crate) requests: Rc<RefCell<Vec<Message>>>,
}

impl Echo {
    pub(crate) async fn new(name: &'static str) -> Self {
        let manual = Manual::new().await;
        let echo = Self { task: manual.task, connections: Rc::default(), requests: Rc::default() };
        let shared = echo.clone();
        spawn_local(async move {
            loop {
                let wire = manual.accept().await;
                shared.connections.update(|count| count + 1);
                spawn_local(shared.clone().serve(name, wire));
            }
        });
        echo
    }

    /// A proxy that sends everything to a new task.
    pub(crate) async fn with_rig() -> (Self, Rig) {
        let echo = Self::new("web").await;
        let rig = Rig::new([route("/", &[echo.task])]).await;
        (echo, rig)
    }

    pub(crate) fn count(&self) -> usize {
        self.requests.borrow().len()
    }

    async fn serve(self, name: &str, mut wire: Wire) {
        while let Some(request) = wire.message().await {
            let body = [request.head.as_bytes(), &request.body].concat();
            let head = format!(
                "HTTP/1.1 200 OK\r\nX-Task: {name}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            self.requests.borrow_mut().push(request);
            wire.send([head.as_bytes(), &body].concat()).await;
        }
    }
}
