//! A client of a Kubernetes API on the loopback address of a network namespace: JSON over HTTP/1.1 and TLS.

use anyhow::{Result, ensure};
use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use swarm_net::port::Connector;
use swarm_net::task::TaskGroup;

use crate::traffic::Namespace;

/// A server that the benchmark has started.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) network: Namespace,
    pub(super) port: u16,
    pub(super) token: String,
    pub(super) tasks: TaskGroup,
}

/// One connection.
pub(super) struct KubeClient {
    sender: SendRequest<Full<Bytes>>,
    authorization: String,
}

impl Server {
    pub(super) async fn connect(&self) -> Result<KubeClient> {
        let port = self.port;
        let stream =
            self.network.run(move || Ok(std::net::TcpStream::connect(("127.0.0.1", port))?))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        let stream = Box::new(tokio::net::TcpStream::from_std(stream)?);
        let (sender, driver) =
            handshake(TokioIo::new(Connector::unverified()?.connect(stream).await?)).await?;
        self.tasks.spawn("client of Kubernetes", async { drop(driver.await) });
        Ok(KubeClient { sender, authorization: format!("Bearer {}", self.token) })
    }
}

impl KubeClient {
    /// Sends a request that must succeed. A patch is a merge patch.
    pub(super) async fn open(
        &mut self,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Incoming> {
        let media = if method == Method::PATCH {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let body = if body.is_null() { Vec::new() } else { serde_json::to_vec(body)? };
        let (head, body) = self.exchange(method, path, media, body.into()).await?.into_parts();
        if head.status.is_success() {
            return Ok(body);
        }
        let said = body.collect().await?.to_bytes();
        anyhow::bail!("{path}: {}: {}", head.status, String::from_utf8_lossy(&said))
    }

    /// Sends any body, and accepts any status.
    pub(super) async fn exchange(
        &mut self,
        method: Method,
        path: &str,
        media: &str,
        body: Bytes,
    ) -> Result<http::Response<Incoming>> {
        let request = http::Request::builder().method(method).uri(path).header("host", "127.0.0.1");
        let request =
            request.header("authorization", &self.authorization).header("content-type", media);
        self.sender.ready().await?;
        let request = request.header("user-agent", "bench").body(body.into())?;
        Ok(self.sender.send_request(request).await?)
    }

    pub(super) async fn send(&mut self, method: Method, path: &str, body: &Value) -> Result<Bytes> {
        Ok(self.open(method, path, body).await?.collect().await?.to_bytes())
    }

    pub(super) async fn get(&mut self, path: &str) -> Result<Bytes> {
        self.send(Method::GET, path, &Value::Null).await
    }
}

/// Reads a watch up to the end of an event.
pub(super) async fn event(watch: &mut Incoming) -> Result<Vec<u8>> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n")
        && let Some(frame) = watch.frame().await
    {
        line.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    ensure!(line.ends_with(b"\n"), "the watch has ended");
    Ok(line)
}
