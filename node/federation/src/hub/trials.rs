//! The daemon renders a release for a kind of site only after a process with limits has done so.

use std::collections::BTreeMap;

use swarm_fleet::render::{Content, Values};
use swarm_model::ordering::IntoMap as _;

/// How many sites one process tries in advance.
const BATCH_MAX: usize = 64;

/// Renders a release for some sites in one process with limits. Blocks.
pub type Trial = fn(&Content, &[Values]) -> Result<(), String>;

/// The results of the trials of one release.
#[derive(Debug, Default)]
pub struct Trials {
    by_variant: BTreeMap<String, Result<(), String>>,
    /// How many sites were tried in advance.
    ahead: usize,
    is_costly: bool,
}

impl Trials {
    /// Tries `content` for one site, together with the next ones of `all`. Blocks.
    ///
    /// # Errors
    /// When the site's files take too much time or memory.
    pub fn check(
        &mut self,
        trial: Trial,
        content: &Content,
        site: &Values,
        all: &mut dyn Iterator<Item = Values>,
    ) -> Result<(), String> {
        let variant = content.variant(site);
        if !self.is_costly && !self.by_variant.contains_key(&variant) {
            let next = all.skip(self.ahead).take(BATCH_MAX).chain([site.clone()]);
            let batch = next.map(|it| (content.variant(&it), it)).into_map();
            let (variants, sites): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            self.ahead += BATCH_MAX;
            self.is_costly = trial(content, &sites).is_err();
            if !self.is_costly {
                self.by_variant.extend(variants.into_iter().map(|it| (it, Ok(()))));
            }
        }
        let alone = || trial(content, std::slice::from_ref(site));
        self.by_variant.entry(variant).or_insert_with(alone).clone()
    }
}
