//! Cloudflare's API, with a token that may read the zone and edit its records.

use std::time::Duration;

use futures::future::BoxFuture;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use swarm_model::units::Timestamp;
use swarm_web::Web;

use super::provider::Provider;
use crate::host::Host;
use crate::record::Txt;
use crate::secret::Secret;

/// The time and the size of one answer.
const LIMITS: (Duration, usize) = (Duration::from_secs(30), 512 << 10);
const TTL_SECONDS: u32 = 60;

/// An account at Cloudflare.
#[derive(Debug)]
pub struct Cloudflare {
    api: String,
    token: Secret,
    web: Web,
}

#[derive(Deserialize)]
struct Envelope<T> {
    result: Option<T>,
    #[serde(default)]
    errors: Vec<Refusal>,
}

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

/// A zone or a record.
#[derive(Deserialize)]
struct Object {
    id: String,
    #[serde(default)]
    content: String,
}

impl Cloudflare {
    /// The URL of the real API.
    pub const API: &str = "https://api.cloudflare.com/client/v4";

    /// A provider that sends `token` to the URL `api`.
    pub fn new(api: &str, token: Secret) -> Self {
        Self { api: api.to_owned(), token, web: Web::new("") }
    }

    /// The path of the zone's records, and those that have the value.
    async fn find(&self, txt: &Txt) -> Result<(String, Vec<Object>), String> {
        // The names come from answers of DNS, and become part of a URL.
        let checked = |name| Host::parse(name).map_err(|error| error.to_string());
        let (zone, name) = (checked(&txt.zone)?, checked(&txt.name)?);

        let zones: Vec<Object> = self.call("GET", &format!("/zones?name={zone}"), "").await?;
        let found =
            zones.first().ok_or(format!("the token for Cloudflare cannot read the zone {zone}"))?;
        let path = format!("/zones/{}/dns_records", found.id);
        let mut records: Vec<Object> =
            self.call("GET", &format!("{path}?type=TXT&name={name}"), "").await?;
        records.retain(|it| it.content.trim_matches('"') == txt.value);
        Ok((path, records))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<T, String> {
        let headers = [
            ("authorization".to_owned(), format!("Bearer {}", self.token.0.trim())),
            ("content-type".to_owned(), "application/json".to_owned()),
        ];
        let url = format!("{}{path}", self.api);
        let answer = self.web.send(method, &url, &headers, body.to_owned().into(), LIMITS).await;
        let answer = answer.map_err(|error| format!("cannot reach Cloudflare: {error}"))?;

        let start = format!("Cloudflare answers {}", answer.status);
        match serde_json::from_slice(&answer.body) {
            Ok(Envelope::<T> { errors, .. }) if !errors.is_empty() => {
                Err(format!("{start}: {}", errors[0].message))
            }
            Ok(Envelope { result: Some(result), .. }) if answer.status < 300 => Ok(result),
            _other => Err(start),
        }
    }
}

impl Provider for Cloudflare {
    fn add<'a>(&'a self, txt: &'a Txt, _now: Timestamp) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (path, existing) = self.find(txt).await?;
            if existing.is_empty() {
                let content = format!("\"{}\"", txt.value);
                let record = json!({ "type": "TXT", "name": txt.name, "content": content, "ttl": TTL_SECONDS });
                self.call::<IgnoredAny>("POST", &path, &record.to_string()).await?;
            }
            Ok(())
        })
    }

    fn remove<'a>(&'a self, txt: &'a Txt, _now: Timestamp) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let (path, existing) = self.find(txt).await?;
            for record in existing {
                self.call::<IgnoredAny>("DELETE", &format!("{path}/{}", record.id), "").await?;
            }
            Ok(())
        })
    }
}
