//! A field of a JSON object, with its path for messages. A value of the wrong type is a mistake.

use std::cell::RefCell;

use serde_json::Value;
use swarm_model::labels::Labels;
use swarm_model::ordering::IntoMap as _;

const MISTAKES_MAX: usize = 100;

/// Paths and reasons.
type Mistakes = RefCell<Vec<(String, String)>>;

pub(super) struct Field<'a> {
    /// Null if the field is missing.
    pub(super) value: &'a Value,
    path: String,
    mistakes: &'a Mistakes,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value, mistakes: &'a Mistakes) -> Self {
        Self { value, path: String::new(), mistakes }
    }

    pub(super) fn refuse(&self, reason: impl Into<String>) {
        let (mut all, new) = (self.mistakes.borrow_mut(), (self.path.clone(), reason.into()));
        if all.len() < MISTAKES_MAX && !all.contains(&new) {
            all.push(new);
        }
    }

    pub(super) fn is_given(&self) -> bool {
        !self.value.is_null()
    }

    fn require(&self, holds: bool, form: &str) {
        if !holds && self.is_given() {
            self.refuse(format!("must be {form}"));
        }
    }

    pub(super) fn get(&self, name: &str) -> Self {
        self.require(self.value.is_object(), "an object");
        let dot = if self.path.is_empty() { "" } else { "." };
        Self { value: &self.value[name], path: [&self.path, dot, name].concat(), ..*self }
    }

    pub(super) fn items(&self) -> Vec<Self> {
        self.require(self.value.is_array(), "a list");
        let all = self.value.as_array().into_iter().flatten().enumerate();
        all.map(|(at, value)| Self { value, path: format!("{}[{at}]", self.path), ..*self })
            .collect()
    }

    /// Empty if the field is missing.
    pub(super) fn str(&self) -> &'a str {
        self.require(self.value.is_string(), "a text");
        self.value.as_str().unwrap_or_default()
    }

    pub(super) fn map(&self) -> Labels {
        self.require(self.value.is_object(), "an object");
        let keys = self.value.as_object().into_iter().flat_map(|it| it.keys());
        keys.map(|key| (key.clone(), self.get(key).str().to_owned())).into_map()
    }

    pub(super) fn port(&self) -> Option<u16> {
        let number = self.value.as_u64().and_then(|it| u16::try_from(it).ok()).filter(|it| *it > 0);
        self.require(number.is_some(), "between 1 and 65535, inclusive");
        number
    }

    /// The number of a protocol in the IP header.
    pub(super) fn protocol(&self) -> Option<u8> {
        let found = [("", 6), ("TCP", 6), ("UDP", 17), ("SCTP", 132)]
            .into_iter()
            .find(|it| it.0 == self.str());
        self.require(found.is_some(), "TCP, UDP or SCTP");
        Some(found?.1)
    }
}
