//! Executes build plans. All functions block; each stage runs in its own thread.

mod bases;
mod caches;
mod copy;
mod download;
mod executor;
mod inputs;
mod mounts;
mod output;
mod run;
mod shared;
mod stages;

use swarm_images::{Digest, Reference};

pub(crate) use caches::Caches;
pub use executor::{Caller, Supply};
pub(crate) use run::free_bytes;
pub(crate) use shared::{Scratch, Shared};

use self::bases::BaseImages;
use self::executor::Executor;
use self::stages::Stages;
use crate::dockerfile::Dockerfile;
use crate::error::Error;
use crate::event::Event;
use crate::options::Options;
use crate::plan::plan;

/// The subdirectory of a build's scratch directory that holds the context.
pub(crate) const CONTEXT: &str = "context";

/// Builds `file`, whose context is in `scratch`, and gives the image the names `tags`.
pub(crate) fn build(
    shared: &Shared,
    caller: &Caller,
    (file, options, tags): (&Dockerfile, &Options, &[Reference]),
    scratch: &Scratch,
) -> Result<Digest, Error> {
    let workspace = &shared.images.workspace()?;
    let mut bases = BaseImages {
        caller,
        workspace,
        is_fresh: options.pull,
        asked: Vec::new(),
        images: Vec::new(),
    };
    let plan = plan(file, options, &workspace.platform(), &mut bases)?;
    let context = &scratch.path().join(CONTEXT);
    let executor =
        Executor { shared, caller, options, workspace, scratch, context, proxies: &plan.proxies };
    plan.warnings.iter().try_for_each(|warning| executor.emit(Event::Warning(warning.clone())))?;
    let image = Stages::build(&executor, &plan, &bases.images)?;
    Ok(workspace.commit(&image, tags)?)
}
