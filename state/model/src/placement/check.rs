//! Checks the placement rules that the types cannot express.

use super::{NodeAttribute, Placement, WEIGHT_MAX};
use crate::neighbours::Relation;
use crate::spec_error::SpecError;

const RULES_MAX: usize = 32;

impl Placement {
    /// Checks the rules of one service.
    ///
    /// # Errors
    /// The first invalid rule.
    pub(crate) fn validate(&self) -> Result<(), SpecError> {
        let rules = &self.neighbours;
        let refuse =
            |reason: String| Err(SpecError::new("TaskTemplate.Placement.Neighbours", reason));
        for rule in rules {
            if rules.len().max(rule.selector.len()) > RULES_MAX {
                return refuse(format!(
                    "at most {RULES_MAX} rules with {RULES_MAX} labels each are allowed"
                ));
            }
            if let Err(error) = rule.domain.parse::<NodeAttribute>() {
                return refuse(error.to_string());
            }
            if i16::from(rule.weight) > WEIGHT_MAX
                || rule.relation == Relation::Spread && rule.max_skew == 0
            {
                return refuse(format!("a weight is at most {WEIGHT_MAX}, and a skew at least 1"));
            }
        }
        Ok(())
    }
}
