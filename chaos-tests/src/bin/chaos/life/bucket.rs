//! A real S3 server behind a proxy. During an outage, the proxy denies that stored data exist, as servers with
//! failing disks have done.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use anyhow::Result;
use futures::stream::{FuturesUnordered, StreamExt as _};
use swarm_chaos::real::seaweed::{BUCKET, KEY, Seaweed};
use swarm_chaos::real::site::Site;
use swarm_testing::Need;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::machine::socket_in;

pub(super) const NEED: Need = Need::Installed("edge");
const PROXY: &str = "10.66.0.1:9000";
const DENIAL: &str = "<Error><Code>NoSuchKey</Code></Error>";

#[derive(Debug)]
pub(super) struct Bucket {
    is_failing: Arc<AtomicBool>,
    _proxy: JoinSet<()>,
    /// The directory of this life in the bucket.
    prefix: String,
    _server: Arc<Server>,
}

/// The lives that run together share one server, which takes as much processor time as a whole site.
static SERVER: Mutex<Weak<Server>> = Mutex::const_new(Weak::new());

#[derive(Debug)]
struct Server {
    weed: Seaweed,
    lan: Site,
    lives: AtomicUsize,
}

impl Server {
    async fn shared() -> Result<Arc<Self>> {
        let mut known = SERVER.lock().await;
        if let Some(server) = known.upgrade() {
            return Ok(server);
        }
        let lan = Site::build(1)?;
        let weed = Seaweed::start(&NEED.path(), &lan, 0).await?;
        let server = Arc::new(Self { weed, lan, lives: 0.into() });
        *known = Arc::downgrade(&server);
        Ok(server)
    }
}

impl Bucket {
    /// Starts the proxy on the first machine of `lan`.
    pub(super) async fn start(lan: &Site) -> Result<Self> {
        let server = Server::shared().await?;
        let [own, network] = [lan, &server.lan].map(|it| format!("/run/netns/{}", it.network("0")));
        let socket = socket_in(&own)?;
        socket.bind(PROXY.parse()?)?;
        let (listener, mut proxy) = (socket.listen(128)?, JoinSet::new());
        let is_failing = Arc::new(AtomicBool::new(false));
        let (flag, address) = (is_failing.clone(), server.weed.endpoint.replace("http://", ""));
        proxy.spawn(async move {
            let mut open = FuturesUnordered::new();
            loop {
                tokio::select! {
                    accepted = listener.accept() => {
                        open.extend(accepted.map(|(client, _)| relay(client, &network, &address, &flag)));
                    }
                    Some(_ended) = open.next() => {}
                }
            }
        });
        let prefix = format!("site{}", server.lives.fetch_add(1, Ordering::Relaxed));
        Ok(Self { is_failing, _proxy: proxy, prefix, _server: server })
    }

    pub(super) fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Ordering::Relaxed);
    }

    /// The target with its options.
    pub(super) fn target(&self) -> String {
        format!("s3://{BUCKET}/{} --s3-endpoint http://{PROXY}", self.prefix)
    }

    pub(super) fn for_restic(&self) -> String {
        format!("s3:http://{PROXY}/{BUCKET}/{}", self.prefix)
    }

    pub(super) fn variables() -> [(&'static str, &'static str); 2] {
        let (id, key) = KEY;
        [("AWS_ACCESS_KEY_ID", id), ("AWS_SECRET_ACCESS_KEY", key)]
    }
}

/// The clients wait for each answer, so a request begins with a new read.
async fn relay(
    mut client: TcpStream,
    network: &str,
    address: &str,
    is_failing: &AtomicBool,
) -> Result<()> {
    let mut server = socket_in(network)?.connect(address.parse()?).await?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    loop {
        let (mut request, mut answer) = (Vec::with_capacity(1 << 16), Vec::with_capacity(1 << 16));
        let length = tokio::select! {
            length = client.read_buf(&mut request) => length?,
            length = server.read_buf(&mut answer) => length?,
        };
        if length == 0 {
            return Ok(());
        }
        if is_failing.load(Ordering::Relaxed) && reads_pack(&request) {
            let head = format!("HTTP/1.1 404 Not Found\r\ncontent-length: {}", DENIAL.len());
            (request, answer) = (Vec::new(), format!("{head}\r\n\r\n{DENIAL}").into());
        }
        server.write_all(&request).await?;
        client.write_all(&answer).await?;
    }
}

/// Packs are at `data/XX/ID` in a repository.
fn reads_pack(request: &[u8]) -> bool {
    let Some(rest) = request.strip_prefix(b"GET ") else { return false };
    let path = rest.split(|byte| b" ?".contains(byte)).next().unwrap_or_default();
    let parts = Vec::from_iter(path.split(|byte| *byte == b'/'));
    matches!(parts[..], [.., b"data", [_, _], _])
}
