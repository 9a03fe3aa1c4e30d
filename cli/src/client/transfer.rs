//! Request and response bodies that are too large for memory: archives to and from a node. These requests are
//! never retried.

use std::fmt;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use futures::{Stream, stream};
use http::{Method, header};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{Client, Query, connection, decode, refusal, target};
use crate::exit::{Exit, Failure};

/// Bytes per read.
const CHUNK: usize = 128 << 10;

/// The data to send: a file or stdin.
pub(crate) struct Source {
    name: String,
    reader: Pin<Box<dyn AsyncRead + Send>>,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Source {
    /// The data of `reader`. Messages call it `name`.
    pub(crate) fn of(name: &str, reader: impl AsyncRead + Send + 'static) -> Self {
        Self { name: name.to_owned(), reader: Box::pin(reader) }
    }

    /// Opens a file; `-` means stdin.
    ///
    /// # Errors
    /// When the file cannot be opened.
    pub(crate) async fn open(path: &Path) -> Result<Self, Failure> {
        if path.as_os_str() == "-" {
            return Ok(Self { name: "stdin".to_owned(), reader: Box::pin(tokio::io::stdin()) });
        }
        let name = path.display().to_string();
        if path.is_dir() {
            return Err(Failure::usage(format!(
                "{name} is a directory: pack it first, as with `tar -C {name} -c . >FILE`"
            )));
        }
        match tokio::fs::File::open(path).await {
            Ok(file) => Ok(Self { name, reader: Box::pin(file) }),
            Err(error) => Err(Failure::failed(format!("cannot read {name}: {error}"))),
        }
    }

    /// Reads up to `most` bytes. The result is empty at the end of the data.
    ///
    /// # Errors
    /// When the data cannot be read. The message names the file.
    pub(crate) async fn read(&mut self, most: usize) -> Result<Bytes, Failure> {
        let mut part = BytesMut::with_capacity(most);
        match (&mut self.reader).take(most as u64).read_buf(&mut part).await {
            Ok(_count) => Ok(part.freeze()),
            Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", self.name))),
        }
    }

    /// The content as a stream. `sent` is called with the number of bytes read so far. A read error is stored in
    /// `failure`.
    fn frames(
        self,
        sent: impl Fn(u64) + Send + 'static,
        failure: Arc<OnceLock<String>>,
    ) -> impl Stream<Item = io::Result<Frame<Bytes>>> + Send {
        let start = (self, 0, sent, failure);
        stream::try_unfold(start, |(mut source, mut count, sent, failure)| async move {
            match source.read(CHUNK).await {
                Ok(chunk) if chunk.is_empty() => Ok(None),
                Ok(chunk) => {
                    count += chunk.len() as u64;
                    sent(count);
                    Ok(Some((Frame::data(chunk), (source, count, sent, failure))))
                }
                Err(error) => {
                    let _first = failure.set(error.message);
                    Err(io::ErrorKind::Other.into())
                }
            }
        })
    }
}

impl Client {
    /// Sends an archive and waits for the response without a time limit. `sent` is called with the number of bytes
    /// so far.
    ///
    /// # Errors
    /// When the source cannot be read; otherwise the same as for [`Client::post`].
    pub(crate) async fn upload<T: DeserializeOwned>(
        &self,
        path: &str,
        query: Query<'_>,
        source: Source,
        sent: impl Fn(u64) + Send + 'static,
    ) -> Result<T, Failure> {
        let failure = Arc::<OnceLock<String>>::default();
        let body = StreamBody::new(source.frames(sent, failure.clone()));
        let request = http::Request::post(target(path, query))
            .header(header::HOST, "swarm")
            .header(header::CONTENT_TYPE, "application/x-tar")
            .body(body)
            .map_err(|error| Failure::failed(format!("cannot write the request: {error}")))?;
        let exchange = async {
            let answer = connection::send(&self.destination, request, &self.tasks).await?;
            connection::collect(answer).await
        };
        let reply = exchange.await;
        if let Some(why) = failure.get() {
            return Err(Failure::failed(why.clone()));
        }
        let reply = reply.map_err(|error| error.into_failure(&self.destination))?;
        match reply.status.is_success() {
            true => decode(&reply.body),
            false => Err(refusal::failure(reply.status, &reply.body)),
        }
    }

    /// Writes an archive from the node to `to`.
    ///
    /// # Errors
    /// When the API refuses, the connection is lost, or `to` cannot be written.
    pub(crate) async fn download(
        &self,
        path: &str,
        query: Query<'_>,
        to: &mut (impl AsyncWrite + Unpin),
    ) -> Result<(), Failure> {
        let request = connection::Request::new(Method::GET, target(path, query), None, None);
        let mut body = self.open(&request).await?.into_body();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| {
                let message = format!("the archive is incomplete: {error}; see the node's log");
                Failure::new(Exit::Unreachable, message)
            })?;
            if let Ok(data) = frame.into_data() {
                to.write_all(&data).await?;
            }
        }
        Ok(to.flush().await?)
    }
}
