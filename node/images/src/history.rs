//! The history of an image: the build steps that are listed in the image's configuration.

use serde_json::Value;

use crate::build::inline::MARK;
use crate::config::SHORT_MAX;
use crate::{Error, Images, Reference};

/// One step in the history of an image.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HistoryStep {
    /// When the step ran, in RFC 3339.
    pub created: Option<String>,
    /// Its instruction.
    pub created_by: String,
    /// A remark of its author.
    pub comment: String,
    /// Compressed size of the step's layer in bytes; 0 if the step has no layer.
    pub size: u64,
}

impl Images {
    /// The history of the image `name`, the oldest step first.
    ///
    /// # Errors
    /// [`Error::Unknown`], or an error that names the damaged or missing part.
    pub fn history(&self, name: &Reference) -> Result<Vec<HistoryStep>, Error> {
        let (_digest, manifest) = self.own_manifest(self.find(name)?)?;
        let config = self.blobs().document("configuration", manifest.config.digest)?;
        let config: Value = serde_json::from_slice(&config).unwrap_or_default();
        Ok(steps(&config, manifest.layers.iter().map(|layer| layer.size)))
    }
}

/// Pairs the history entries in `config` with the sizes of the layers. A layer without an entry gets an empty
/// entry.
fn steps(config: &Value, mut sizes: impl Iterator<Item = u64>) -> Vec<HistoryStep> {
    let mut steps = Vec::new();
    for entry in config["history"].as_array().into_iter().flatten() {
        let text = |field: &str| entry[field].as_str().map(str::to_owned);
        steps.push(HistoryStep {
            created: text("created"),
            created_by: text("created_by").unwrap_or_default(),
            comment: text("comment").filter(|it| !it.starts_with(MARK)).unwrap_or_default(),
            size: if entry["empty_layer"] == true { 0 } else { sizes.next().unwrap_or_default() },
        });
    }
    steps.extend(sizes.map(|size| HistoryStep { size, ..HistoryStep::default() }));
    let created = config["created"].as_str().filter(|it| it.len() <= SHORT_MAX).map(str::to_owned);
    for step in steps.iter_mut().filter(|step| step.created.is_none()) {
        step.created.clone_from(&created);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_do_not_repeat_an_overlong_time() {
        for (length, is_kept) in [(SHORT_MAX, true), (SHORT_MAX + 1, false)] {
            let found = steps(&serde_json::json!({"created": "1".repeat(length)}), [5].into_iter());
            assert_eq!(found[0].created.is_some(), is_kept);
        }
    }

    #[test]
    fn each_layer_belongs_to_one_step() {
        let history = r#"{"history":[{"created_by":"a"},{"created_by":"b","empty_layer":true},{"created_by":"c"}]}"#;
        let found = steps(&serde_json::from_str(history).unwrap(), [5, 6, 7].into_iter());
        let found: Vec<_> =
            found.iter().map(|step| (step.created_by.as_str(), step.size)).collect();
        assert_eq!(found, [("a", 5), ("b", 0), ("c", 6), ("", 7)]);
    }
}
