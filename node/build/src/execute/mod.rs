//! Performs builds. All of it blocks: each stage has a thread.

mod bases;
mod caches;
mod copy;
mod download;
mod inputs;
mod job;
mod mounts;
mod output;
mod run;
mod site;
mod stages;

use swarm_images::{Digest, Reference};

pub(crate) use caches::Caches;
pub use job::{Caller, Supply};
pub(crate) use run::free_bytes;
pub(crate) use site::{Scratch, Site};

use self::bases::Stored;
use self::job::Job;
use self::stages::Stages;
use crate::dockerfile::Dockerfile;
use crate::error::Error;
use crate::event::Event;
use crate::options::Options;
use crate::plan::plan;

/// The directory of the context in that of a build.
pub(crate) const CONTEXT: &str = "context";

/// Builds `file`, whose context is in `scratch`, and gives the image the names `tags`.
pub(crate) fn build(
    site: &Site,
    caller: &Caller,
    (file, options, tags): (&Dockerfile, &Options, &[Reference]),
    scratch: &Scratch,
) -> Result<Digest, Error> {
    let workspace = &site.images.workspace()?;
    let mut bases =
        Stored { caller, workspace, is_fresh: options.pull, asked: Vec::new(), images: Vec::new() };
    let plan = plan(file, options, &workspace.platform(), &mut bases)?;
    let context = &scratch.path().join(CONTEXT);
    let job = Job { site, caller, options, workspace, scratch, context, proxies: &plan.proxies };
    plan.warnings.iter().try_for_each(|warning| job.say(Event::Warning(warning.clone())))?;
    let image = Stages::build(&job, &plan, &bases.images)?;
    Ok(workspace.commit(&image, tags)?)
}
