//! Streams for the requests that a hub passes to a site. Each begins with its caller; the rest is HTTP, which is
//! left to the API.

use std::io;
use std::time::Duration;

use swarm_access::{Caller, FromHub, Rights};
use swarm_fleet::Selector;
use swarm_link::{Kind, Stream};
use swarm_model::access::hub::HubUser;
use swarm_model::name::Name;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::federation::Federation;
use crate::link::Links;

/// Maximum size of a caller with its rules.
const CALLER_BYTES_MAX: usize = 256 << 10;
const NAME_BYTES_MAX: usize = 512;
/// Time limit for the beginning of a stream.
const OPENING: Duration = Duration::from_secs(20);
const QUEUE: usize = 16;

/// The holder of `rights` as `site` gets to know it; `None` without such a site, or without any right there.
pub fn user_on(federation: &Federation, rights: &Rights, site: &Name) -> Option<HubUser> {
    let hub = federation.hub();
    let labels = &hub.site(site)?.labels;
    let selects =
        |text: &str| text.parse().is_ok_and(|it: Selector| it.matches(site.as_str(), labels));
    rights.on_site(&federation.host().view(), &selects)
}

/// Opens a stream for the requests of `user`.
///
/// # Errors
/// [`io::ErrorKind::NotConnected`] if the site is offline.
pub async fn open(federation: &Federation, site: &Name, user: &HubUser) -> io::Result<Stream> {
    let opening = async {
        let mut stream = Links::of(federation).open_site(site, Kind::Command).await?;
        stream.send_bytes(&serde_json::to_vec(user)?).await?;
        io::Result::Ok(stream)
    };
    timeout(OPENING, Box::pin(opening)).await?
}

/// The streams that the hub opens to this node. Only the first call gets them.
pub fn arrivals(federation: &Federation) -> mpsc::Receiver<(Caller, Stream)> {
    let (sender, receiver) = mpsc::channel(QUEUE);
    federation.memory().commands.get_or_init(|| sender);
    receiver
}

/// Takes a stream of the hub.
pub(crate) async fn arrive(federation: &Federation, mut stream: Stream) {
    let Ok(Ok(first)) = timeout(OPENING, stream.receive_bytes(CALLER_BYTES_MAX)).await else {
        return;
    };
    let is_plain =
        |it: &HubUser| it.name.len() <= NAME_BYTES_MAX && !it.name.contains(char::is_control);
    let user = serde_json::from_slice(&first).ok().filter(is_plain);
    if let Some((user, queue)) = user.zip(federation.memory().commands.get()) {
        queue.send((Caller::Hub(FromHub::Command(user).into()), stream)).await.ok();
    }
}
