//! The inline cache. The history of a built image records the cache key of each step, so that a build on another
//! machine can reuse the image's layers.

use std::collections::BTreeMap;

use super::draft::{Draft, StepResult};
use crate::Digest;

/// The first word of the history comment that holds a step's key and layer.
pub(crate) const MARK: &str = "swarm-step ";
/// A history comment contains this many digits of the key, and of the layer's digest.
const KEY_DIGITS: usize = 32;
const LAYER_DIGITS: usize = 12;
/// Stands for the layer of a step that has changed no file.
const NO_LAYER: &str = "-";

/// The cached steps from a set of images. They are used for one build only, and are never added to the node's
/// cache.
#[derive(Debug, Default)]
pub struct InlineCache {
    steps: BTreeMap<String, StepResult>,
    histories: Vec<Vec<serde_json::Value>>,
}

impl InlineCache {
    /// Adds each step of `image` whose layer is still part of the image. Returns whether any step was added.
    pub fn add(&mut self, image: &Draft) -> bool {
        let step = |entry: &serde_json::Value| {
            let (key, digits) = entry["comment"].as_str()?.strip_prefix(MARK)?.split_once(' ')?;
            let layer = image.layers.iter().find(|it| it.diff_id.hex()[..LAYER_DIGITS] == *digits);
            let layer = if digits == NO_LAYER { None } else { Some(layer?.clone()) };
            Some((
                key.to_owned(),
                StepResult { layer, created: entry["created"].as_str()?.to_owned() },
            ))
        };
        let steps: Vec<_> = image.history.iter().filter_map(step).collect();
        let has_steps = !steps.is_empty();
        self.steps.extend(steps);
        self.histories.extend(has_steps.then(|| image.history.clone()));
        has_steps
    }

    /// Whether the history of one of the images begins with all the steps of `draft`, the image that is being
    /// built. Steps that change only settings are compared too.
    pub fn has_history_of(&self, draft: &Draft) -> bool {
        self.histories.iter().any(|history| history.starts_with(&draft.history))
    }

    /// The result of the step with this key.
    pub fn find(&self, key: Digest) -> Option<StepResult> {
        self.steps.get(&key.hex()[..KEY_DIGITS]).cloned()
    }
}

impl Draft {
    /// Adds a step to the image, like [`Draft::add`], and records its cache key and layer in the history.
    pub fn add_cached(&mut self, instruction: &str, key: Digest, made: StepResult) {
        let layer = made.layer.as_ref().map(|layer| layer.diff_id.hex()[..LAYER_DIGITS].to_owned());
        let comment =
            format!("{MARK}{} {}", &key.hex()[..KEY_DIGITS], layer.as_deref().unwrap_or(NO_LAYER));
        self.add(instruction, Some(made));
        self.history.last_mut().expect("a step was added")["comment"] = comment.into();
    }
}
