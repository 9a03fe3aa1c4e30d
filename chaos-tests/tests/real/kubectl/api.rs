//! Reads and polls the Kubernetes API on `kube.sock`, which is much cheaper than starting kubectl.
//!
//! A target is an absolute path, or a resource of the namespace `default`, like `pods/db-0` or `pods?limit=1`.
//! Fields are JSON pointers that spaces separate. In a pointer, `*` selects all elements of an array.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use swarm_chaos::real::{Stopwatch, wait_until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::node::Node;
use super::shell::{matches, passes};
use crate::support::{LONG, SOON};

pub(super) const JSON: &str = "application/json";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
/// How long a state has to last, so that the leader has had time to make a wrong change.
const LASTS: Duration = Duration::from_secs(2);

fn path(target: &str) -> String {
    let group = match target.split(['/', '?']).next().unwrap_or_default() {
        "" => return target.to_owned(),
        "deployments" | "replicasets" | "statefulsets" | "daemonsets" => "apis/apps/v1",
        "jobs" | "cronjobs" => "apis/batch/v1",
        _ => "api/v1",
    };
    format!("/{group}/namespaces/default/{target}")
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// The values at a pointer. A missing field has none.
pub(super) fn select(value: &Value, pointer: &str) -> Vec<String> {
    match pointer.split_once("/*") {
        None => value.pointer(pointer).map(text).into_iter().collect(),
        Some((array, rest)) => {
            let all = value.pointer(array).into_iter().flat_map(elements);
            all.flat_map(|it| select(it, rest)).collect()
        }
    }
}

impl Node {
    /// Returns the body of the response. With HTTP/1.0, the body has no chunks and ends with the connection.
    async fn exchange(
        &self,
        method: &str,
        target: &str,
        header: &str,
        body: &[u8],
    ) -> Result<String> {
        let (path, length) = (path(target), body.len());
        let head =
            format!("{method} {path} HTTP/1.0\r\n{header}\r\nContent-Length: {length}\r\n\r\n");
        let mut response = String::new();
        let exchange = async {
            let mut socket = UnixStream::connect(self.path("n0/kube.sock")).await?;
            socket.write_all(&[head.as_bytes(), body].concat()).await?;
            socket.read_to_string(&mut response).await
        };
        timeout(SOON, exchange).await.context(path)??;
        Ok(response.split_once("\r\n\r\n").context("the response has no body")?.1.to_owned())
    }

    async fn get(&self, target: &str, media_type: &str) -> Result<Value> {
        let body = self.exchange("GET", target, &format!("Accept: {media_type}"), &[]).await?;
        let object: Value = serde_json::from_str(&body)?;
        ensure!(object["kind"] != "Status", "{target}: {body}");
        Ok(object)
    }

    async fn values(&self, target: &str, fields: &str) -> Result<String> {
        let object = self.get(target, JSON).await?;
        Ok(fields.split(' ').flat_map(|it| select(&object, it)).collect::<Vec<_>>().join(" "))
    }

    async fn check_values(&self, target: &str, fields: &str, expected: &str) -> Result<()> {
        let found = self.values(target, fields).await?;
        ensure!(found == expected, "{fields} of {target} is \"{found}\", not \"{expected}\"");
        Ok(())
    }

    async fn check_rows(&self, target: &str, pattern: &str) -> Result<()> {
        let table = self.get(target, TABLE).await?;
        let rows = elements(&table["rows"]).map(|row| select(row, "/cells/*").join(" "));
        matches(&rows.collect::<Vec<_>>().join("\n"), pattern)
    }

    fn lasts(&self, target: &str, check: impl AsyncFn() -> Result<()>) -> Result<()> {
        self.block_on(passes(target, &check))?;
        let since = Stopwatch::start();
        self.block_on(wait_until(target, LONG, async || {
            let checked = check().await.context("the state has not lasted");
            (checked.is_err() || since.elapsed() >= LASTS).then_some(checked)
        }))?
    }

    /// Sends a request that kubectl would not send, and returns the body of the response.
    pub(super) fn send(
        &self,
        method: &str,
        target: &str,
        media_type: &str,
        body: &[u8],
    ) -> Result<String> {
        self.block_on(self.exchange(method, target, &format!("Content-Type: {media_type}"), body))
    }

    pub(super) fn object(&self, target: &str) -> Result<Value> {
        self.block_on(self.get(target, JSON))
    }

    /// The current values of fields, with spaces between them.
    pub(super) fn field(&self, target: &str, fields: &str) -> Result<String> {
        self.block_on(self.values(target, fields))
    }

    /// The names of the pods with a label `app`, with spaces between them.
    pub(super) fn pods_of(&self, app: &str) -> Result<String> {
        self.field(&format!("pods?labelSelector=app={app}"), "/items/*/metadata/name")
    }

    /// Waits until fields have these values.
    pub(super) fn has(&self, target: &str, fields: &str, expected: &str) -> Result<()> {
        self.block_on(passes(target, async || self.check_values(target, fields, expected).await))
    }

    /// The same as [`Self::has`], and the values have to last.
    pub(super) fn keeps(&self, target: &str, fields: &str, expected: &str) -> Result<()> {
        self.lasts(target, async || self.check_values(target, fields, expected).await)
    }

    /// Waits until a row of the table for `kubectl get -o wide` has the pattern. One space separates the cells.
    pub(super) fn shows(&self, target: &str, pattern: &str) -> Result<()> {
        self.block_on(passes(target, async || self.check_rows(target, pattern).await))
    }

    /// The same as [`Self::shows`], and the row has to last.
    pub(super) fn keeps_showing(&self, target: &str, pattern: &str) -> Result<()> {
        self.lasts(target, async || self.check_rows(target, pattern).await)
    }
}
