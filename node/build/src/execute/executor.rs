//! The state and helpers that the steps of one build share.

use std::any::Any;
use std::fmt::Debug;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use swarm_images::build::{Draft, Layer, Workspace};
use swarm_images::{Digest, Platform, Reference, Root};
use swarm_model::resources::Limits;
use swarm_runtime::Launch;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::shared::{Scratch, Shared};
use crate::error::Error;
use crate::event::Event;
use crate::files::{Archive, Entry, Kind, TreeNode, squash};
use crate::options::Options;

/// The number of bytes that are compressed at once.
const BUFFER: usize = 256 << 10;

/// Provides base images on this node.
pub trait Supply: Debug + Send + Sync {
    /// Fetches the image `name` and returns its digest. Also fetches the image's layers for `platform`, if there
    /// are any. With `is_fresh`, an image that came from a registry is pulled again even if it is already stored.
    /// The error is a message for users.
    fn image<'a>(
        &'a self,
        name: &'a Reference,
        platform: &'a Platform,
        is_fresh: bool,
    ) -> BoxFuture<'a, Result<Digest, String>>;
}

/// Confines the containers of a build.
pub trait Sandbox: Debug + Send + Sync {
    /// The limits that apply now. They can change while a step runs.
    ///
    /// # Errors
    /// Why no step may run.
    fn limits(&self) -> Result<Limits, String>;

    /// Gives a step its limits, ids and network. The result is kept until the container has been removed.
    ///
    /// # Errors
    /// Why the step may not run.
    fn confine(&self, launch: &mut Launch) -> Result<Box<dyn Any + Send>, String>;
}

/// The connection of a build to its client and its node.
#[derive(Debug)]
pub struct Caller {
    /// Provides base images, with the logins that the client may use.
    pub supply: Box<dyn Supply>,
    /// With a sandbox, one container runs at a time, so that its limits hold for the whole build.
    pub sandbox: Option<Box<dyn Sandbox>>,
    /// Receives the progress. A full channel delays the build.
    pub events: mpsc::Sender<Event>,
    /// Cancels the build. The build itself triggers this token when a step fails.
    pub cancel: CancellationToken,
    /// Runs the parts that are asynchronous.
    pub handle: Handle,
}

/// Executes the steps of one build.
pub(super) struct Executor<'a> {
    pub(super) shared: &'a Shared,
    pub(super) caller: &'a Caller,
    pub(super) options: &'a Options,
    pub(super) workspace: &'a Workspace,
    pub(super) scratch: &'a Scratch,
    /// The unpacked build context. No step changes it.
    pub(super) context: &'a Path,
    pub(super) proxies: &'a [(String, String)],
    /// Held while a container runs in the sandbox.
    pub(super) turn: Mutex<()>,
}

/// The unpacked files of a stage.
pub(super) struct Stack {
    pub(super) tree: TreeNode,
    /// The directories of the layers, topmost first.
    pub(super) layers: Vec<PathBuf>,
    pub(super) root: Root,
}

impl Executor<'_> {
    /// Sends an event, unless the build is cancelled. Cancels the build if the receiver is gone.
    pub(super) async fn send(&self, event: Event) {
        let Caller { events, cancel, .. } = self.caller;
        if cancel.run_until_cancelled(events.send(event)).await.is_some_and(|sent| sent.is_err()) {
            cancel.cancel();
        }
    }

    /// Sends an event from a blocking thread of the build. Fails if the build is cancelled.
    pub(super) fn emit(&self, event: Event) -> Result<(), Error> {
        self.caller.handle.block_on(self.send(event));
        if self.caller.cancel.is_cancelled() { Err(Error::Cancelled) } else { Ok(()) }
    }

    pub(super) fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.shared.clock.now().as_millis())
    }

    /// The mtime of new files.
    pub(super) fn mtime(&self) -> i64 {
        i64::try_from(self.shared.clock.now().as_millis() / 1000).unwrap_or_default()
    }

    /// Unpacks `layers`, unless that was done before.
    pub(super) fn stack(&self, layers: &[Layer]) -> Result<Stack, Error> {
        let (layers, root) = self.workspace.unpack(layers)?;
        Ok(Stack { tree: TreeNode::of_layers(&layers)?, layers, root })
    }

    /// A writer that fails when the build is cancelled.
    pub(super) fn cancellable<'a>(&'a self, out: &'a mut dyn Write) -> impl Write + 'a {
        BufWriter::with_capacity(BUFFER, Cancellable(out, &self.caller.cancel))
    }

    /// Merges all layers of `image` into one, except for the lowest `kept` layers.
    pub(super) fn squash(&self, image: &mut Draft, kept: usize) -> Result<(), Error> {
        if image.layers.len() <= kept + 1 {
            return Ok(());
        }
        let (base, whole) = (self.stack(&image.layers[..kept])?, self.stack(&image.layers)?);
        // A `Stack` omits repeated layers, and layers that a higher layer hides completely. `kept` is therefore
        // not a valid index into `whole.layers`.
        let pairs = whole.layers.iter().rev().zip(base.layers.iter().rev());
        let common = pairs.take_while(|(own, other)| own == other).count();
        let top = TreeNode::of_layers(&whole.layers[..whole.layers.len() - common])?;
        let layer = self.layer(&|archive| {
            let Root { mode, uid, gid } = whole.root;
            if whole.root != base.root {
                archive.add(
                    Path::new(""),
                    &Entry { mode, ..Entry::new(Kind::Directory, (uid, gid), 0) },
                )?;
            }
            squash(archive, [&base.tree, &top, &whole.tree])
        })?;
        image.squash(kept, layer);
        Ok(())
    }

    /// Stores the layer with the files that `pack` adds.
    pub(super) fn layer(
        &self,
        pack: &dyn Fn(&mut Archive<'_>) -> Result<(), Error>,
    ) -> Result<Layer, Error> {
        let mut writer = self.workspace.writer()?;
        {
            let mut out = self.cancellable(&mut writer);
            let mut archive = Archive::new(&mut out);
            pack(&mut archive)?;
            archive.finish()?;
        }
        Ok(writer.finish()?)
    }
}

struct Cancellable<'a>(&'a mut dyn Write, &'a CancellationToken);

impl Write for Cancellable<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.1.is_cancelled() {
            Err(io::Error::other(Error::Cancelled))
        } else {
            self.0.write(bytes)
        }
    }

    /// Does nothing: the inner writers need no flush, and a flush would change the compressed bytes of a layer.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
