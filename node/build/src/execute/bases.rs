//! Resolves the base images of a Dockerfile for the planner.

use swarm_images::build::{Draft, Workspace};
use swarm_images::memory::Reservation;
use swarm_images::{ImageConfig, Platform, Reference};

use super::executor::Caller;
use crate::error::Error;
use crate::plan::Bases;

/// The images that a plan has asked for.
pub(super) struct BaseImages<'a> {
    pub(super) caller: &'a Caller,
    pub(super) workspace: &'a Workspace,
    pub(super) is_fresh: bool,
    /// The name and platform of each entry of `images`. Each name is resolved once per platform, so all stages use
    /// the same image.
    pub(super) asked: Vec<(Reference, Platform)>,
    pub(super) images: Vec<Draft>,
    pub(super) memory: Reservation,
}

impl Bases for BaseImages<'_> {
    fn image(
        &mut self,
        name: &str,
        platform: &Platform,
        is_exact: bool,
    ) -> Result<(usize, ImageConfig, Platform), Error> {
        let wanted = (name.parse::<Reference>()?, platform.clone());
        let at = self.asked.iter().position(|asked| *asked == wanted).unwrap_or(self.asked.len());
        if at == self.asked.len() {
            let Caller { supply, cancel, handle, .. } = self.caller;
            let brought =
                cancel.run_until_cancelled(supply.image(&wanted.0, platform, self.is_fresh));
            let digest =
                handle.block_on(brought).ok_or(Error::Cancelled)?.map_err(Error::Failed)?;
            let image = self.workspace.base(digest, platform)?;
            self.memory.grow(image.weight())?;
            self.images.push(image);
            self.asked.push(wanted);
        }
        let image = &self.images[at];
        if is_exact && !image.is_for(platform) {
            return Err(
                format!("image {name} is for {}, and not for {platform}", image.platform).into()
            );
        }
        Ok((at, image.config.clone(), image.platform.clone()))
    }
}
