//! `--label-add` and `--label-rm` of nodes, services and configs.
//!
//! This module is independent of the kind of object.

use std::collections::BTreeMap;

use clap::Args;
use swarm_options::key_value;

use super::removal_warnings::absent;

/// Options that change labels. Labels are removed first, then set.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct LabelChanges {
    /// Set a label; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value::label)]
    pub(crate) label_add: Vec<(String, String)>,
    /// Remove a label; may be repeated
    #[arg(long, value_name = "KEY")]
    pub(crate) label_rm: Vec<String>,
}

impl LabelChanges {
    /// Whether neither option was given.
    pub(crate) fn is_empty(&self) -> bool {
        self.label_add.is_empty() && self.label_rm.is_empty()
    }

    /// Applies the options to `labels`. Returns a warning for each label that was to be removed but was not set.
    pub(crate) fn apply(self, labels: &mut BTreeMap<String, String>) -> Vec<String> {
        let warnings = absent("label", &self.label_rm, |key| labels.contains_key(key));
        labels.retain(|key, _| !self.label_rm.contains(key));
        labels.extend(self.label_add);
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_names_each_label_to_remove_that_was_not_set() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let mut labels = BTreeMap::from([pair("a", "1"), pair("b", "2")]);
        let changes = LabelChanges {
            label_add: vec![pair("a", "3")],
            label_rm: vec!["a".to_owned(), "c".to_owned()],
        };
        assert_eq!(changes.apply(&mut labels), ["label c was not set"]);
        assert_eq!(labels, BTreeMap::from([pair("a", "3"), pair("b", "2")]));
    }
}
