//! What comes before HTTP on a connection: a header of the PROXY protocol, TLS, and the choice of the version.

use std::io;
use std::net::IpAddr;
use std::rc::Rc;

use ppp::{HeaderResult, PartialResult as _, v1, v2};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use super::lingering::Lingering;
use crate::memory::{Account, BUFFER_BYTES};
use crate::site::Site;
use crate::tls::{ACME_PROTOCOL, Served};
use crate::url::{self, Scheme};

/// How a client without TLS begins HTTP/2 (RFC 9113, 3.4).
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";
/// The size of a read. Most requests fit.
const READ_BYTES: usize = 1 << 10;
/// Maximum size of a header of the PROXY protocol, with its extensions.
const PROXY_HEADER_MAX: usize = 4 * READ_BYTES;

pub(super) enum Stream {
    Plain(Lingering),
    Tls(Box<TlsStream<Lingering>>),
}

/// A connection that is ready for HTTP.
pub(super) struct Opened {
    pub(super) stream: Stream,
    pub(super) address: IpAddr,
    /// The address that the client has connected to.
    pub(super) local: IpAddr,
    pub(super) certificate: Option<Rc<Served>>,
    pub(super) is_http2: bool,
}

/// `None` if the connection carries no requests.
pub(super) async fn open(
    site: &Site,
    account: &Account,
    mut stream: TcpStream,
    peer: IpAddr,
    scheme: Scheme,
) -> io::Result<Option<Opened>> {
    stream.set_nodelay(true)?;
    let (mut ahead, mut ends) = (Vec::new(), (peer, stream.local_addr()?.ip().to_canonical()));
    let has_header = {
        let settings = &site.table().settings;
        settings.proxy_protocol && settings.trusts(peer)
    };
    if has_header {
        ends = read_proxy_header(&mut stream, &mut ahead).await?.unwrap_or(ends);
        account.transfer(ends.0).ok_or(io::ErrorKind::OutOfMemory)?;
    }
    let (address, local) = ends;

    if scheme == Scheme::Http {
        while ahead.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(&ahead) {
            read_more(&mut stream, &mut ahead).await?;
        }
        let is_http2 = ahead.starts_with(HTTP2_PREFACE);
        let stream = Stream::Plain(Lingering::new(stream, ahead));
        return Ok(Some(Opened { stream, address, local, certificate: None, is_http2 }));
    }

    let start = LazyConfigAcceptor::new(Default::default(), Lingering::new(stream, ahead)).await?;
    let hello = start.client_hello();
    let name =
        hello.server_name().and_then(url::host).map_or_else(|| local.to_string(), Into::into);
    if hello.alpn().is_some_and(|mut protocols| protocols.any(|it| it == ACME_PROTOCOL)) {
        let Some(config) = site.table().certificates.challenge(&name).cloned() else {
            return Ok(None);
        };
        start.into_stream(config).await?.shutdown().await?;
        return Ok(None);
    }
    let Some(certificate) = site.table().certificates.find(&name).cloned() else { return Ok(None) };
    let mut stream = Box::new(start.into_stream(certificate.config.clone()).await?);
    stream.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES / 2 + READ_BYTES));
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
    let (stream, certificate) = (Stream::Tls(stream), Some(certificate));
    Ok(Some(Opened { stream, address, local, certificate, is_http2 }))
}

async fn read_more(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> io::Result<()> {
    buffer.reserve_exact(READ_BYTES);
    match stream.read_buf(buffer).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(()),
    }
}

/// The addresses of the client and of its destination; `None` for a proxy's own health check. `ahead` gets the
/// bytes that follow the header.
async fn read_proxy_header(
    stream: &mut TcpStream,
    ahead: &mut Vec<u8>,
) -> io::Result<Option<(IpAddr, IpAddr)>> {
    while ahead.len() < PROXY_HEADER_MAX {
        read_more(stream, ahead).await?;
        // The parser of the text form takes some beginnings for errors.
        if ahead.starts_with(b"P") && !ahead.contains(&b'\n') {
            continue;
        }
        let (length, ends): (_, Option<(IpAddr, IpAddr)>) = match HeaderResult::parse(ahead) {
            HeaderResult::V1(Ok(header)) => (
                header.header.len(),
                match header.addresses {
                    v1::Addresses::Tcp4(it) => {
                        Some((it.source_address.into(), it.destination_address.into()))
                    }
                    v1::Addresses::Tcp6(it) => {
                        Some((it.source_address.into(), it.destination_address.into()))
                    }
                    v1::Addresses::Unknown => None,
                },
            ),
            HeaderResult::V2(Ok(header)) => (
                header.len(),
                match header.addresses {
                    _ if header.command == v2::Command::Local => None,
                    v2::Addresses::IPv4(it) => {
                        Some((it.source_address.into(), it.destination_address.into()))
                    }
                    v2::Addresses::IPv6(it) => {
                        Some((it.source_address.into(), it.destination_address.into()))
                    }
                    v2::Addresses::Unix(_) | v2::Addresses::Unspecified => None,
                },
            ),
            partial if partial.is_incomplete() => continue,
            _ => break,
        };
        ahead.drain(..length);
        return Ok(ends.map(|(client, local)| (client.to_canonical(), local.to_canonical())));
    }
    Err(io::ErrorKind::InvalidData.into())
}
