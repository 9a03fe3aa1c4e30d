//! A client's connection, from its first byte to its end. `request/` has what happens to each request.

mod http1;
mod http2;
mod lingering;
mod preamble;

use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::Instant;

use self::preamble::{Opened, Stream};
use crate::memory::{CONNECTION_BYTES, TLS_BYTES};
use crate::request::Peer;
use crate::site::Site;
use crate::url::Scheme;

/// The work for a new connection; `None` if there is no memory for it.
pub(crate) fn admit(
    site: &Rc<Site>,
    stream: TcpStream,
    peer: IpAddr,
    scheme: Scheme,
) -> Option<impl Future<Output = ()> + use<>> {
    let timeouts = site.table().settings.timeouts;
    let bytes = CONNECTION_BYTES + if scheme == Scheme::Https { TLS_BYTES } else { 0 };
    let deadline = Instant::now() + Duration::from_millis(timeouts.first_head_ms);
    let (site, peer) = (site.clone(), peer.to_canonical());
    let account =
        site.memory.admit(peer, bytes, deadline, Duration::from_millis(timeouts.idle_ms))?;
    Some(async move {
        let opening = Box::pin(preamble::open(&site, &account, stream, peer, scheme));
        let opened = tokio::select! {
            opened = opening => opened,
            _ = account.expired() => return,
        };
        let Ok(Some(Opened { stream, address, local, certificate, is_http2 })) = opened else {
            return;
        };
        let peer = Rc::new(Peer::new(site, account, (address, local), certificate));
        match (stream, is_http2) {
            (Stream::Plain(stream), false) => Box::pin(http1::serve(&peer, stream)).await,
            (Stream::Plain(stream), true) => Box::pin(http2::serve(&peer, stream)).await,
            (Stream::Tls(stream), false) => Box::pin(http1::serve(&peer, stream)).await,
            (Stream::Tls(stream), true) => Box::pin(http2::serve(&peer, stream)).await,
        }
    })
}
