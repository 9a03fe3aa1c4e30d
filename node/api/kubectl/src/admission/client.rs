//! Posts JSON to a webhook over HTTPS. It follows no redirect, and shows the body of no failed answer.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use serde_json::Value;
use swarm_web::{Web, WebUrl};
use tokio::time::timeout;

use crate::node::{Node, parse};
use crate::pod_link;

/// Size limit of an answer, beyond twice the size of the question.
const GROWTH_MAX: usize = 3 << 20;
const HTTPS: u16 = 443;

/// Sends `body` to the server that the `clientConfig` of a webhook names, and returns the answer.
pub(crate) fn call<'a>(
    node: &'a Node,
    config: &'a Value,
    body: &'a Value,
    limit: Duration,
) -> BoxFuture<'a, Result<Value, String>> {
    let work = async move {
        let url = url_of(config)?;
        let path = format!("{}?timeout={}s", url.path, limit.as_secs());
        let answer =
            timeout(limit, post(node, config, (&url, &path), body.to_string(), limit)).await;
        let answer = answer.unwrap_or_else(|_late| Err("context deadline exceeded".into()));
        answer.map_err(|error| format!("Post \"{}{path}\": {error}", url.origin()))
    };
    work.boxed()
}

/// The address of a webhook.
pub(super) fn url_of(config: &Value) -> Result<WebUrl, String> {
    let text = |field: &str| config["service"][field].as_str().unwrap_or_default();
    let port = config["service"]["port"].as_i64().unwrap_or(HTTPS.into());
    let inside =
        format!("https://{}.{}.svc:{port}{}", text("name"), text("namespace"), text("path"));
    WebUrl::parse(config["url"].as_str().unwrap_or(&inside))
}

async fn post(
    node: &Node,
    config: &Value,
    (url, path): (&WebUrl, &str),
    body: String,
    limit: Duration,
) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
    let authorities = STANDARD.decode(config["caBundle"].as_str().unwrap_or_default())?;
    let (web, port) = (Web::new(&String::from_utf8_lossy(&authorities)), url.port.unwrap_or(HTTPS));
    let service = &config["service"];
    let stream = match service["namespace"].as_str().zip(service["name"].as_str()) {
        Some((namespace, name)) => crate::daemon::Daemon::of(node)
            .connect(namespace, name, port)
            .await
            .map_err(|it| it.message)?,
        None => web.connect(&url.host, port, limit).await?,
    };
    let stream = web.secure(&url.host, stream, limit).await?;
    let most = 2 * body.len() + GROWTH_MAX;
    let request = Request::post(path)
        .header(header::HOST, url.origin().trim_start_matches("https://"))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::ACCEPT, "application/json")
        .body(Full::from(body))?;
    let answer = pod_link::send(node, stream, request).await?;
    if !answer.status().is_success() {
        return Err(format!("the server answered {}", answer.status()).into());
    }
    let body = Limited::new(answer.into_body(), most).collect().await?.to_bytes();
    Ok(parse(&body).map_err(|it| format!("the answer is not JSON: {}", it.message))?)
}
