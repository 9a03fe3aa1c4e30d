//! Single HTTPS requests to servers other than registries, with the same proxies. Redirects are not followed.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};

use super::address::Address;
use super::pool::Connection;
use super::proxy::Proxies;
use super::route::Route;
use super::tls;

const ANSWER_MAX: usize = 512 << 10;
const CONNECT: Duration = Duration::from_secs(5);

/// Gets `url`, or posts `form` to it. Trusts only the CAs in `authorities` (PEM), or those of this machine
/// if there are none. The caller must limit the time.
///
/// # Errors
/// When the server cannot be reached, is not trusted, or sends too much.
pub async fn web_request(
    url: &str,
    form: Option<String>,
    authorities: &str,
) -> io::Result<(StatusCode, Bytes)> {
    let uri: Uri = url.parse().map_err(io::Error::other)?;
    let to = Address::of(&uri)
        .filter(|it| it.has_tls)
        .ok_or_else(|| io::Error::other("it does not use HTTPS"))?;
    let tls = match authorities {
        "" => tokio::task::spawn_blocking(|| tls::connector(&[])).await??,
        pem => tls::private(pem)?,
    };
    let proxies = Proxies::from_env();
    let stream = Route { to: &to, proxy: proxies.to(&to), tls: &tls, addresses: None }
        .connect(CONNECT)
        .await?;
    let request = Request::builder()
        .method(if form.is_some() { Method::POST } else { Method::GET })
        .uri(uri.path_and_query().map_or("/", |it| it.as_str()))
        .header(header::HOST, to.authority())
        .header(header::USER_AGENT, "swarm")
        .header(header::ACCEPT, "application/json")
        .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(Full::from(form.unwrap_or_default()).map_err(|never| match never {}).boxed_unsync());
    let mut connection = Connection::open(to, stream).await?;
    let answer =
        connection.send(request.map_err(io::Error::other)?).await.map_err(io::Error::other)?;
    let status = answer.status();
    let body = connection.during(Limited::new(answer.into_body(), ANSWER_MAX).collect()).await;
    Ok((status, body.map_err(io::Error::other)?.to_bytes()))
}
