//! A container registry on a loopback address. It implements the part of the protocol that pulls need, and can
//! simulate the faults of real registries.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

/// The fault that affects all responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Outage {
    /// No fault.
    #[default]
    None,
    /// Connections are closed without a response.
    Closed,
    /// Requests get no response until the outage is over.
    Silent,
    /// Blobs are truncated after this number of bytes.
    Cut(usize),
    /// Downloads of manifests get the status 429, as at Docker Hub's pull limit.
    Limited,
    /// Every request gets the status 401.
    Denied,
}

#[derive(Debug, Default)]
struct State {
    blobs: BTreeMap<String, Bytes>,
    /// The digest of each tag.
    tags: BTreeMap<String, String>,
    /// Number of GET requests for manifests.
    manifest_gets: u64,
    outage: Outage,
    /// Connections that stay open until the outage is over.
    held: Vec<TcpStream>,
    /// Number of responses that an outage has affected.
    spoiled: u64,
    /// Number of bytes of manifests, configurations and layers that were sent.
    sent: u64,
}

/// The registry, which runs until this process exits. Its images are in the repository `app`. The repository
/// `private` serves the same images to the user `me` with the password [`PASSWORD`]. The repository `lying`
/// answers every request with a body that does not match the requested digest. No other repository exists.
#[derive(Debug, Clone)]
pub struct Registry {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

/// The password for private images.
pub const PASSWORD: &str = "swordfish";
/// The header with the login for private images, in lower case.
const LOGIN: &str = "authorization: basic bwu6c3dvcmrmaxno";

/// The only program in the images of these tests.
pub const BUSYBOX: &str = "/bin/busybox";

/// Creates a tar archive with busybox and a few links to it, the shell script `/bin/app` with the body `script`,
/// and the file `/version` with the content `name`.
///
/// # Errors
/// When the archive cannot be created.
pub fn busybox(scratch: &Path, name: &str, script: &str) -> Result<PathBuf> {
    let (root, archive) = (scratch.join(name), scratch.join(format!("{name}.tar")));
    let bin = root.join("bin");
    fs::create_dir_all(&bin)?;
    fs::copy(BUSYBOX, bin.join("busybox"))?;
    for name in ["sh", "cat", "sleep", "hostname"] {
        symlink("busybox", bin.join(name))?;
    }
    fs::write(bin.join("app"), format!("#!/bin/sh\n{script}\n"))?;
    fs::set_permissions(bin.join("app"), fs::Permissions::from_mode(0o755))?;
    fs::write(root.join("version"), name)?;
    let mut pack = Command::new(BUSYBOX);
    pack.args(["tar", "-c", "-f"]).arg(&archive).arg("-C").arg(&root).arg(".");
    ensure!(pack.status()?.success(), "tar failed");
    Ok(archive)
}

/// The digest of `bytes` in OCI notation.
fn digest_of(bytes: &[u8]) -> String {
    let mut text = "sha256:".to_owned();
    for byte in digest(&SHA256, bytes).as_ref() {
        write!(text, "{byte:02x}").unwrap_or_default();
    }
    text
}

/// The OCI name of this machine's architecture.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Reads a request. Returns its first line, the start of its range, and whether it has the login.
fn request(stream: &TcpStream) -> Result<(String, usize, bool)> {
    let mut lines = BufReader::new(stream).lines();
    let first = lines.next().context("no request")??;
    let (mut start, mut has_login) = (0, false);
    for line in lines {
        let line = line?.to_lowercase();
        has_login |= line == LOGIN;
        if let Some(range) = line.strip_prefix("range: bytes=") {
            start = range.trim_end_matches('-').parse()?;
        }
        if line.is_empty() {
            break;
        }
    }
    Ok((first, start, has_login))
}

impl Registry {
    /// Starts a registry without images.
    ///
    /// # Errors
    /// When no port is available.
    pub fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").context("listen for pulls")?;
        let registry = Self { address: listener.local_addr()?, state: Arc::default() };
        let serving = registry.clone();
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let serving = serving.clone();
                thread::spawn(move || {
                    if let Err(error) = serving.answer(stream) {
                        tracing::debug!(%error, "could not answer a pull");
                    }
                });
            }
        });
        Ok(registry)
    }

    /// The address of the registry.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins or ends an outage. Returns the number of responses that the previous outage has affected.
    pub fn set(&self, outage: Outage) -> u64 {
        let mut state = self.state();
        state.outage = outage;
        // Waiting clients see that the connection is closed, and retry.
        state.held.clear();
        std::mem::take(&mut state.spoiled)
    }

    /// The number of bytes of images that were sent since the last call.
    pub fn take_sent(&self) -> u64 {
        std::mem::take(&mut self.state().sent)
    }

    /// The number of GET requests for manifests since the last call. Docker Hub limits these.
    pub fn take_manifest_gets(&self) -> u64 {
        std::mem::take(&mut self.state().manifest_gets)
    }

    /// Points `tag` to a new index that lists `image` for this machine. Returns the name with the tag.
    pub fn tag(&self, image: &str, tag: &str) -> String {
        let digest = image.rsplit('@').next().unwrap_or_default();
        let size = self.state().blobs.get(digest).map_or(0, Bytes::len);
        let platform = json!({"os": "linux", "architecture": architecture()});
        let entry = json!({"digest": digest, "size": size, "platform": platform});
        let index = json!({"schemaVersion": 2, "manifests": [entry]}).to_string();
        self.state().tags.insert(tag.to_owned(), digest_of(index.as_bytes()));
        self.add(index);
        format!("{}/app:{tag}", self.address)
    }

    /// Adds a blob, and returns its descriptor.
    fn add(&self, bytes: impl Into<Bytes>) -> Value {
        let bytes = bytes.into();
        let (digest, size) = (digest_of(&bytes), bytes.len());
        self.state().blobs.insert(digest.clone(), bytes);
        json!({"digest": digest, "size": size})
    }

    /// Adds an image for `architecture`, and returns the image's name. Each layer is given as a descriptor and the
    /// digest of the uncompressed content.
    fn image_of(&self, architecture: &str, layers: &[(Value, String)]) -> String {
        self.configured_image(architecture, layers, &json!({"Cmd": ["/bin/app"]}))
    }

    /// Like [`Self::image_of`], but `defaults` is the image's configuration for containers, such as `Cmd`.
    fn configured_image(
        &self,
        architecture: &str,
        layers: &[(Value, String)],
        defaults: &Value,
    ) -> String {
        let parts: Vec<_> = layers.iter().map(|(_, content)| content).collect();
        let config = json!({"os": "linux", "architecture": architecture,
            "config": defaults, "rootfs": {"type": "layers", "diff_ids": parts}});
        let layers: Vec<_> = layers.iter().map(|(layer, _)| layer).collect();
        let config = self.add(config.to_string());
        let image = json!({"schemaVersion": 2, "config": config, "layers": layers});
        let digest = digest_of(image.to_string().as_bytes());
        self.add(image.to_string());
        format!("{}/app@{digest}", self.address)
    }

    /// Adds an image of tar archives, and returns its name.
    pub fn image(&self, layers: Vec<Vec<u8>>) -> String {
        let layer = |archive: Vec<u8>| {
            let content = digest_of(&archive);
            (self.add(archive), content)
        };
        self.image_of(architecture(), &layers.into_iter().map(layer).collect::<Vec<_>>())
    }

    /// Adds an image with the compressed layer `packed`, and returns its name. `archive` is the uncompressed
    /// content of the layer.
    pub fn packed_image(&self, packed: Bytes, archive: &[u8]) -> String {
        self.image_of(architecture(), &[(self.add(packed), digest_of(archive))])
    }

    /// Adds an image and returns its name. The registry never sends the layers of this image.
    pub fn hollow_image(&self, architecture: &str, layers: usize) -> String {
        let layer = |at: usize| {
            let digest = format!("sha256:{at:064x}");
            (json!({"digest": digest, "size": 1000}), digest)
        };
        self.image_of(architecture, &(0..layers).map(layer).collect::<Vec<_>>())
    }

    /// Adds an image with a `VOLUME` at `path`, and returns its name. The registry never sends the layer of this
    /// image.
    pub fn hollow_image_with_volume(&self, path: &str) -> String {
        let digest = digest_of(path.as_bytes());
        let layer = (json!({"digest": digest, "size": 1000}), digest);
        let defaults = json!({"Cmd": ["/bin/app"], "Volumes": {path: {}}});
        self.configured_image(architecture(), &[layer], &defaults)
    }

    fn answer(&self, stream: TcpStream) -> Result<()> {
        let (first, start, has_login) = request(&stream)?;
        let path = first.split(' ').nth(1).context("no path")?;
        let (repository, wanted) = (path.split('/').nth(2), path.rsplit('/').next());
        let repository =
            if has_login && repository == Some("private") { Some("app") } else { repository };
        let mut most = usize::MAX;
        let is_get = first.starts_with("GET ");
        let is_counted = is_get && path.contains("/manifests/");
        let (outage, tagged, blob) = {
            let mut state = self.state();
            state.manifest_gets += u64::from(is_counted);
            match state.outage {
                Outage::None | Outage::Limited | Outage::Denied => {}
                Outage::Closed | Outage::Silent => {
                    state.spoiled += 1;
                    if state.outage == Outage::Silent {
                        state.held.push(stream);
                    }
                    return Ok(());
                }
                Outage::Cut(at) => {
                    state.spoiled += u64::from(path.contains("/blobs/"));
                    most = at;
                }
            }
            let tagged = wanted.and_then(|wanted| state.tags.get(wanted).cloned());
            let blob = tagged.as_deref().or(wanted).and_then(|it| state.blobs.get(it).cloned());
            (state.outage, tagged, blob)
        };
        let status = match (repository, &blob) {
            _ if outage == Outage::Limited && is_counted => "429 x\r\nretry-after: 3600",
            _ if outage == Outage::Denied => "401 x\r\nwww-authenticate: Basic realm=\"x\"",
            // Clients check a login with a request that names no repository.
            (Some(""), _) if has_login => "200 x",
            (Some("" | "private"), _) => "401 x\r\nwww-authenticate: Basic realm=\"x\"",
            (Some("lying"), _) => "200 x",
            (Some("app"), Some(_)) if start > 0 => "206 x",
            (Some("app"), _) => "200 x",
            _ => "404 x",
        };
        let blob = blob.filter(|_| repository == Some("app")).unwrap_or_default();
        let rest = blob.get(start..).unwrap_or_default();
        // For layers that are never sent, announce the size that the manifest states.
        let length = if path.contains("/blobs/") && blob.is_empty() { 1000 } else { rest.len() };
        let digest =
            tagged.map(|it| format!("docker-content-digest: {it}\r\n")).unwrap_or_default();
        let head = format!(
            "HTTP/1.1 {status}\r\n{digest}connection: close\r\ncontent-length: {length}\r\n\
             content-range: bytes {start}-{}/{}\r\n\r\n",
            blob.len().saturating_sub(1),
            blob.len()
        );
        (&stream).write_all(head.as_bytes())?;
        let sent = if path.contains("/blobs/") { rest.len().min(most) } else { rest.len() };
        let sent = if is_get { sent } else { 0 };
        self.state().sent += sent as u64;
        Ok((&stream).write_all(&rest[..sent])?)
    }
}
