//! Downloads a file for a build. The download uses the same proxies and certificate authorities as pulls, and
//! sends no login.

use std::io;
use std::time::Duration;

use http::header::LOCATION;
use http::{Method, Uri};
use swarm_web::address::Address;
use swarm_web::exchange::{nothing, request};

use super::Registries;
use crate::pull::Chunks;

/// Maximum number of redirects.
const REDIRECTS_MAX: usize = 10;

impl Registries {
    /// The content at `url`. Redirects follow the same rules as for registries. A redirect from TLS to plain HTTP
    /// is refused. A redirect to another host must use TLS, and must not point to a loopback address.
    pub(crate) async fn download(&self, url: &str) -> io::Result<Chunks> {
        let client = self.client().await.map_err(io::Error::other)?;
        let (mut url, mut before) = (url.parse::<Uri>().ok(), None::<Address>);
        for _redirect in 0..=REDIRECTS_MAX {
            let valid = url.and_then(|url| Some((Address::of(&url)?, url)));
            let (to, asked) = valid.ok_or_else(|| io::Error::other("the address is not valid"))?;
            if before.is_some_and(|before| !before.may_lead_to(&to)) {
                return Err(io::Error::other(format!("a redirect to {to} is not allowed")));
            }
            let head = request(&Method::GET, &to, &asked);
            let answer =
                client.send(&to, client.fence.as_deref(), head, &nothing, Duration::ZERO).await?;
            let (status, next) = (answer.status(), answer.headers().get(LOCATION));
            url = match next.and_then(|next| next.to_str().ok()).filter(|_| status.is_redirection())
            {
                Some(next) if next.contains("://") && !next.starts_with('/') => next.parse().ok(),
                Some(next) if next.starts_with('/') => to.url(next),
                Some(next) => to.url(&format!(
                    "{}/{next}",
                    asked.path().rsplit_once('/').unwrap_or_default().0
                )),
                None if status.is_success() => return Ok(answer.into_body().into_chunks()),
                None => return Err(io::Error::other(format!("{to} answered {status}"))),
            };
            before = Some(to);
        }
        Err(io::Error::other(format!("there are more than {REDIRECTS_MAX} redirects")))
    }
}
