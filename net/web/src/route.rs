//! The connection to a server, directly or through a proxy, with or without TLS.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::header::PROXY_AUTHORIZATION;
use http::{HeaderValue, Request};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::address::Address;
use crate::dial::{dial, host_addresses};
use crate::proxy::{Proxies, Proxy};
use crate::tls::{self, Tls, explained};

/// A connection that carries bytes.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

impl std::fmt::Debug for dyn Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Stream")
    }
}

impl Proxies {
    /// Connects to a port on which the caller speaks TLS. The caller must limit the time.
    ///
    /// # Errors
    /// When the server or the proxy cannot be reached, the proxy refuses, or no address of a server that is
    /// reached directly `is_allowed`.
    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        is_allowed: &(dyn Fn(IpAddr) -> bool + Sync),
    ) -> io::Result<Box<dyn Stream>> {
        let to = Address { has_tls: true, host: host.to_owned(), port };
        let proxy = self.to(&to);
        let tls = match proxy.is_some_and(|it| it.address.has_tls) {
            true => tokio::task::spawn_blocking(|| tls::connector(&[])).await??,
            false => tls::private("")?,
        };
        let mut addresses = None;
        if proxy.is_none() {
            let mut found = host_addresses(host, port).await?;
            found.retain(|it| is_allowed(it.ip()));
            if found.is_empty() {
                let reason = "the name has no address that is allowed: check DNS and /etc/hosts";
                return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
            }
            addresses = Some(found);
        }
        Route { to: &to, addresses: addresses.as_deref(), proxy, tls: &tls }
            .reach(Duration::from_secs(5))
            .await
    }
}

/// The route to a server.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "the login of the proxy must not reach the log")]
pub struct Route<'a> {
    /// The server.
    pub to: &'a Address,
    /// The addresses of the server, if its name has been resolved.
    pub addresses: Option<&'a [SocketAddr]>,
    /// The proxy in between.
    pub proxy: Option<&'a Proxy>,
    /// The authorities that are trusted.
    pub tls: &'a Tls,
}

impl Route<'_> {
    /// Connects to the server. The first hop has to accept the connection within `patience`.
    pub(crate) async fn connect(&self, patience: Duration) -> io::Result<Box<dyn Stream>> {
        let stream = self.reach(patience).await?;
        if self.to.has_tls { self.secure(self.to, stream).await } else { Ok(stream) }
    }

    /// Like [`Self::connect`], up to the server's TLS.
    async fn reach(&self, patience: Duration) -> io::Result<Box<dyn Stream>> {
        Ok(match self.proxy {
            None => open(self.to, self.addresses, patience).await?,
            Some(proxy) => {
                let passed = self.pass(proxy, patience).await;
                passed.map_err(|error| {
                    io::Error::new(error.kind(), format!("proxy {}: {error}", proxy.address))
                })?
            }
        })
    }

    /// Connects to the proxy. For HTTPS, also opens a tunnel through the proxy to the server.
    async fn pass(&self, proxy: &Proxy, patience: Duration) -> io::Result<Box<dyn Stream>> {
        let mut stream = open(&proxy.address, None, patience).await?;
        if proxy.address.has_tls {
            stream = self.secure(&proxy.address, stream).await?;
        }
        if self.to.has_tls {
            proxy.tunnel(self.to, &mut stream).await?;
        }
        Ok(stream)
    }

    pub(crate) async fn secure(
        &self,
        server: &Address,
        stream: Box<dyn Stream>,
    ) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(server.host.clone()).map_err(io::Error::other)?;
        let secured = self.tls.connector.connect(name, stream).await;
        Ok(Box::new(secured.map_err(|error| explained(error, self.tls.has_authorities))?))
    }

    /// Adapts a request to its first recipient. For plain HTTP, a proxy needs the whole URL and the proxy login.
    pub(crate) fn address<T>(&self, request: &mut Request<T>) -> io::Result<()> {
        let Some(proxy) = self.proxy.filter(|_proxy| !self.to.has_tls) else { return Ok(()) };
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let url = self.to.url(path).ok_or(io::ErrorKind::InvalidInput)?;
        *request.uri_mut() = url;
        if let Some(login) = &proxy.login {
            let login = HeaderValue::from_str(login).map_err(io::Error::other)?;
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        Ok(())
    }
}

async fn open(
    server: &Address,
    known: Option<&[SocketAddr]>,
    patience: Duration,
) -> io::Result<Box<dyn Stream>> {
    Ok(Box::new(dial(&server.host, server.port, known, patience).await?))
}
