//! The client for servers other than registries: identity providers, alert channels, log sinks and S3.
//!
//! It has the proxies and CAs of the registry client. It follows no redirect, so credentials reach only the server
//! that they are meant for. Its errors contain no path, query or header.

use std::net::SocketAddr;
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, RETRY_AFTER};
use http::{HeaderMap, Method, Uri};
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::address::Address;
use crate::dial::{dial, late};
use crate::exchange::{exchange, whole};
use crate::fence::{Fence, checked};
use crate::pool::Pool;
use crate::proxy::Proxies;
use crate::route::{Route, Stream};
use crate::tls::{self, Tls};
use crate::web_url::WebUrl;

/// The rest of a longer answer is not read.
const ANSWER_MAX: usize = 512 << 10;

/// The answer to a request.
#[derive(Debug, Clone)]
pub struct WebAnswer {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The header `Retry-After`, if it has a number of seconds.
    pub retry_after: Option<Duration>,
    /// The body, up to a limit: 512 KiB unless the caller sets one.
    pub body: Bytes,
}

/// A client. It reads its CAs when it first needs them, and uses a connection again within 15 s.
pub struct Web {
    authorities: String,
    tls: OnceCell<Tls>,
    pool: Pool,
    fence: Option<Box<dyn Fence>>,
}

impl fmt::Debug for Web {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Web")
    }
}

impl Web {
    /// A client that trusts only the CAs in `authorities` (PEM), or those of this machine if there are none.
    pub fn new(authorities: &str) -> Self {
        let (tls, pool) = Default::default();
        Self { authorities: authorities.to_owned(), tls, pool, fence: None }
    }

    /// Limits the client to the addresses that `fence` allows. It then uses no proxy, which would resolve names
    /// by itself, and may have the machine's login.
    #[must_use]
    pub fn within(self, fence: Option<Box<dyn Fence>>) -> Self {
        Self { fence, ..self }
    }

    /// The addresses that a connection has to use, if there is a fence.
    async fn allowed(&self, host: &str, port: u16) -> io::Result<Option<Vec<SocketAddr>>> {
        let Some(fence) = self.fence.as_deref() else { return Ok(None) };
        Box::pin(checked(fence, (host, port), false)).await.map(Some)
    }

    /// Gets `url`. A login in the URL is sent as Basic authentication.
    ///
    /// # Errors
    /// When the server cannot be reached, is not trusted, or does not answer in time.
    pub async fn get(
        &self,
        url: &str,
        headers: &[(String, String)],
        within: Duration,
    ) -> io::Result<WebAnswer> {
        self.send("GET", url, headers, Bytes::new(), (within, ANSWER_MAX)).await
    }

    /// Posts `body` to `url`. The server may get the request twice.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub async fn post(
        &self,
        url: &str,
        headers: &[(String, String)],
        body: Bytes,
        within: Duration,
    ) -> io::Result<WebAnswer> {
        self.send("POST", url, headers, body, (within, ANSWER_MAX)).await
    }

    /// Sends any request that may be repeated. `limits` are its time, and the bytes of the answer that are read.
    ///
    /// # Errors
    /// The same as for [`Self::get`].
    pub fn send<'a>(
        &'a self,
        method: &'a str,
        url: &'a str,
        headers: &'a [(String, String)],
        body: Bytes,
        limits: (Duration, usize),
    ) -> BoxFuture<'a, io::Result<WebAnswer>> {
        Box::pin(limited(limits.0, Box::pin(self.request(method, url, headers, body, limits))))
    }

    /// Opens a TCP connection, without a proxy.
    ///
    /// # Errors
    /// When the server cannot be reached in time.
    pub async fn connect(
        &self,
        host: &str,
        port: u16,
        within: Duration,
    ) -> io::Result<Box<dyn Stream>> {
        let addresses = limited(within, self.allowed(host, port)).await?;
        Ok(Box::new(Box::pin(dial(host, port, addresses.as_deref(), within)).await?))
    }

    /// Starts TLS on a connection to `host`.
    ///
    /// # Errors
    /// When the server is not trusted, or does not answer in time.
    pub async fn secure(
        &self,
        host: &str,
        stream: Box<dyn Stream>,
        within: Duration,
    ) -> io::Result<Box<dyn Stream>> {
        let to = Address { has_tls: true, host: host.to_owned(), port: 0 };
        let route = Route { to: &to, proxy: None, tls: self.tls().await?, addresses: None };
        limited(within, Box::pin(route.secure(&to, stream))).await
    }

    async fn tls(&self) -> io::Result<&Tls> {
        let read = || async {
            match self.authorities.as_str() {
                "" => tokio::task::spawn_blocking(|| tls::connector(&[])).await?,
                pem => tls::private(pem),
            }
        };
        self.tls.get_or_try_init(read).await
    }

    async fn request(
        &self,
        method: &str,
        url: &str,
        headers: &[(String, String)],
        body: Bytes,
        (within, most): (Duration, usize),
    ) -> io::Result<WebAnswer> {
        let method: Method = method.parse().map_err(io::Error::other)?;
        let url = WebUrl::parse(url).map_err(io::Error::other)?;
        let uri: Uri = (url.origin() + &url.path).parse().map_err(io::Error::other)?;
        let to =
            Address::of(&uri).ok_or_else(|| io::Error::other("it does not use HTTP or HTTPS"))?;
        let mut head = crate::exchange::request(&method, &to, &uri);
        for (name, value) in headers {
            head = head.header(name, value.as_bytes());
        }
        let has_login = head.headers_ref().is_some_and(|it| it.contains_key(AUTHORIZATION));
        if let Some((user, password)) = url.login.filter(|_| !has_login) {
            let login = STANDARD.encode(format!("{user}:{password}"));
            head = head.header(AUTHORIZATION, format!("Basic {login}"));
        }
        let (head, proxies) = (head.body(()).map_err(io::Error::other)?, Proxies::from_env());
        let addresses = self.allowed(&to.host, to.port).await?;
        let proxy = proxies.to(&to).filter(|_| addresses.is_none());
        let unused;
        let tls = if to.has_tls || proxy.is_some() {
            self.tls().await?
        } else {
            unused = tls::private("")?;
            &unused
        };
        let route = Route { to: &to, proxy, tls, addresses: addresses.as_deref() };
        let content = || whole(body.clone());
        let mut answer = exchange(route, &self.pool, (head, &content), (within, within)).await?;
        let seconds =
            answer.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
        let mut text = Vec::new();
        while text.len() < most
            && let Some(part) = answer.body_mut().next().await?
        {
            text.extend_from_slice(&part);
        }
        text.truncate(most);
        let (status, retry_after) = (answer.status().as_u16(), seconds.map(Duration::from_secs));
        let headers = std::mem::take(answer.headers_mut());
        Ok(WebAnswer { status, headers, retry_after, body: text.into() })
    }
}

/// Limits the time of `work`, and removes the advice about registries from its error.
async fn limited<T>(within: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(within, work).await.map_err(|_late| late(within))?.map_err(|error| {
        let why = error.to_string();
        io::Error::new(error.kind(), why.split(" (permit").next().unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[test(one_thread)]
    async fn a_header_of_a_user_may_be_any_line_of_text() {
        assert!(crate::check_header("x-site", "a\nb").is_err());
        assert_eq!(crate::check_header("x-site", "Zürich"), Ok(()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let serve = async {
            let (mut stream, mut head) = (listener.accept().await?.0, Vec::new());
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await?);
            }
            stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
            Ok(String::from_utf8(head).unwrap())
        };
        let (web, headers) = (Web::new(""), [("x-site".to_owned(), "Zürich".to_owned())]);
        let post = web.post(&url, &headers, Bytes::new(), Duration::from_secs(60));
        let (head, _answer) = tokio::try_join!(serve, post).unwrap();
        assert!(head.contains("\r\nx-site: Zürich\r\n"), "{head}");
    }
}
