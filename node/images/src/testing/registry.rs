//! A registry on a loopback address that can simulate any error.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use super::Layout;
use crate::Digest;

/// A request as received by the registry.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    /// The headers, keyed by their names in lower case.
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    /// The value of a header; empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// An answer.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(&'static str, String)>,
    pub(crate) body: Vec<u8>,
    /// Number of body bytes that are sent before the connection ends.
    pub(crate) cut_at: Option<usize>,
    /// Whether the connection stays open after `cut_at` bytes instead of closing.
    pub(crate) hangs: bool,
}

impl Reply {
    pub(crate) fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, body: body.into(), ..Self::default() }
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}

/// A connection from a client.
pub(crate) trait Connection: Read + Write {}

impl<T: Read + Write> Connection for T {}

type Behaviour = dyn Fn(&Request) -> Option<Reply> + Send + Sync;

struct State {
    blobs: Mutex<BTreeMap<Digest, Vec<u8>>>,
    tags: Mutex<BTreeMap<String, Digest>>,
    seen: Mutex<Vec<Request>>,
    connections: AtomicUsize,
    behaviour: Box<Behaviour>,
}

/// The registry. Its threads end with the process.
#[derive(Clone)]
pub(crate) struct Registry {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
}

impl Registry {
    /// Starts a registry that serves the images of `layout` as tags of the repository `app`. If `behaviour`
    /// returns a reply for a request, that reply replaces the normal reply.
    pub(crate) fn new(
        layout: &Layout,
        behaviour: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
    ) -> Self {
        Self::behind(layout, behaviour, |stream| Some(Box::new(stream)))
    }

    /// Like [`Self::new`], but `accept` wraps each TCP connection, for example in TLS.
    pub(crate) fn behind(
        layout: &Layout,
        behaviour: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
        accept: impl Fn(TcpStream) -> Option<Box<dyn Connection>> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let digest = |entry: &serde_json::Value| entry["digest"].as_str().unwrap().parse().unwrap();
        let tags =
            layout.list.iter().enumerate().map(|(at, entry)| (format!("v{at}"), digest(entry)));
        let state = Arc::new(State {
            blobs: Mutex::new(layout.blobs.clone()),
            tags: Mutex::new(tags.collect()),
            seen: Mutex::default(),
            connections: AtomicUsize::new(0),
            behaviour: Box::new(behaviour),
        });
        let (serving, accept) = (state.clone(), Arc::new(accept));
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let state = serving.clone();
                let accept = accept.clone();
                std::thread::spawn(move || accept(stream).map(|stream| serve(&state, stream)));
            }
        });
        Self { address, state }
    }

    /// The name of an image. The tag `v0` is the first image of the layout.
    pub(crate) fn name(&self, tag: &str) -> crate::Reference {
        format!("{}/app:{tag}", self.address).parse().unwrap()
    }

    /// The requests whose path contains `part`.
    pub(crate) fn seen(&self, part: &str) -> Vec<Request> {
        let seen = self.state.seen.lock().unwrap();
        seen.iter().filter(|request| request.path.contains(part)).cloned().collect()
    }

    /// The number of connections so far.
    pub(crate) fn connections(&self) -> usize {
        self.state.connections.load(Ordering::Relaxed)
    }

    /// A blob that was uploaded, or that was there from the start.
    pub(crate) fn blob(&self, digest: Digest) -> Option<Vec<u8>> {
        self.state.blobs.lock().unwrap().get(&digest).cloned()
    }

    /// The digest of a tag.
    pub(crate) fn tag(&self, tag: &str) -> Option<Digest> {
        self.state.tags.lock().unwrap().get(tag).copied()
    }
}

fn read(stream: &mut dyn Connection) -> Option<Request> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    let mut words = line.split(' ').map(str::to_owned);
    let (method, path) = (words.next()?, words.next()?);
    let mut headers = BTreeMap::new();
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        let Some((name, value)) = line.trim_end().split_once(':') else { break };
        headers.insert(name.to_lowercase(), value.trim().to_owned());
    }
    let length = headers.get("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    Some(Request { method, path, headers, body })
}

fn serve(state: &State, mut stream: Box<dyn Connection>) {
    state.connections.fetch_add(1, Ordering::Relaxed);
    while let Some(request) = read(&mut stream) {
        state.seen.lock().unwrap().push(request.clone());
        let reply = (state.behaviour)(&request).unwrap_or_else(|| state.answer(&request));
        let mut head =
            format!("HTTP/1.1 {} x\r\ncontent-length: {}\r\n", reply.status, reply.body.len());
        for (name, value) in &reply.headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        let body = if request.method == "HEAD" { &[][..] } else { &reply.body };
        let sent = &body[..reply.cut_at.unwrap_or(body.len()).min(body.len())];
        // The client may be gone.
        drop(stream.write_all(&[head.as_bytes(), sent].concat()).and_then(|()| stream.flush()));
        if reply.hangs {
            drop(stream.read(&mut [0]));
        }
        if reply.cut_at.is_some() {
            return;
        }
    }
}

impl State {
    fn answer(&self, request: &Request) -> Reply {
        let path = request.path.split('?').next().unwrap_or_default();
        // A client that uses this server as a proxy sends the whole URL, so drop everything before the path.
        let path = path.find("/v2/").map_or(path, |at| &path[at..]);
        let Some(path) = path.strip_prefix("/v2/app/") else { return Reply::new(404, "") };
        if request.method == "GET" || request.method == "HEAD" {
            return self.give(request, path);
        }
        self.take(request, path)
    }

    fn give(&self, request: &Request, path: &str) -> Reply {
        let wanted = path.split('/').next_back().unwrap_or_default();
        let digest = self.tags.lock().unwrap().get(wanted).copied().or_else(|| wanted.parse().ok());
        let found = digest.and_then(|digest| self.blobs.lock().unwrap().get(&digest).cloned());
        let (Some(digest), Some(bytes)) = (digest, found) else {
            let text = r#"{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}"#;
            return Reply::new(404, text);
        };
        let range = request.headers.get("range").and_then(|range| range.strip_prefix("bytes="));
        let start = range.and_then(|range| range.trim_end_matches('-').parse::<usize>().ok());
        let reply = match start {
            Some(start) => {
                let range = format!("bytes {start}-{}/{}", bytes.len() - 1, bytes.len());
                Reply::new(206, &bytes[start..]).with("content-range", range)
            }
            None => Reply::new(200, bytes),
        };
        reply.with("docker-content-digest", digest.to_string())
    }

    fn take(&self, request: &Request, path: &str) -> Reply {
        let digest = Digest::of(&request.body);
        if path == "blobs/uploads/" {
            return Reply::new(202, "").with("location", "/v2/app/blobs/uploads/1?state=x");
        }
        if let Some(tag) = path.strip_prefix("manifests/") {
            self.tags.lock().unwrap().insert(tag.to_owned(), digest);
        } else if !request.path.contains(&digest.to_string()) {
            return Reply::new(400, r#"{"errors":[{"code":"DIGEST_INVALID"}]}"#);
        }
        self.blobs.lock().unwrap().insert(digest, request.body.clone());
        Reply::new(201, "").with("docker-content-digest", digest.to_string())
    }
}
