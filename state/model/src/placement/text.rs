//! Stores constraints and preferences as their texts.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{Affinity, AffinityTarget, Constraint, NodeAttribute, Preference};
use crate::encoding::{FORMULA, NEW_WORD};

impl Constraint {
    pub(super) fn is_formula(&self) -> bool {
        matches!(self.attribute, NodeAttribute::Meets(_))
    }
}

impl Preference {
    fn is_formula(&self) -> bool {
        matches!(self, Self::Affinity(Affinity { to: AffinityTarget::Node(rule), .. }) if rule.is_formula())
    }
}

macro_rules! serde_as_text {
    ($($name:ident)*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                if self.is_formula() {
                    return to.serialize_newtype_struct(FORMULA, &self.to_string());
                }
                if self.is_new_word() {
                    return to.serialize_newtype_struct(NEW_WORD, &self.to_string());
                }
                to.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                String::deserialize(from)?.parse().map_err(de::Error::custom)
            }
        }
    )*};
}

serde_as_text! { Constraint Preference }
