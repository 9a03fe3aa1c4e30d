//! Constraints with alternatives, like `(node.role==manager || node.labels.disk==ssd && !node.labels.spot)`.

use std::fmt;

use super::{Constraint, NodeAttribute, ParsePlacementError, operator};
use crate::node::Node;

/// Alternatives, each of which needs all of its conditions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Formula(Vec<Vec<Condition>>);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Condition {
    Compares(Constraint),
    Has(NodeAttribute),
    Lacks(NodeAttribute),
}

impl Formula {
    /// Parses the text between the parentheses.
    pub(super) fn parse(text: &str) -> Result<Self, ParsePlacementError> {
        let condition = |part: &str| match part.strip_prefix('!') {
            _ if part.starts_with('(') || part.contains(['&', '|']) => {
                Err(ParsePlacementError::NoOperator(part.to_owned()))
            }
            _ if operator(part).is_some() => part.parse().map(Condition::Compares),
            Some(attribute) => attribute.parse().map(Condition::Lacks),
            None => part.parse().map(Condition::Has),
        };
        let terms =
            text.split("||").map(|term| term.split("&&").map(str::trim).map(condition).collect());
        terms.collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn holds(&self, node: &Node) -> bool {
        let holds = |condition: &Condition| match condition {
            Condition::Compares(rule) => rule.allows(node),
            Condition::Has(attribute) => attribute.of(node).is_some(),
            Condition::Lacks(attribute) => attribute.of(node).is_none(),
        };
        self.0.iter().any(|term| term.iter().all(holds))
    }
}

impl fmt::Display for Formula {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |condition: &Condition| match condition {
            Condition::Compares(rule) => rule.to_string(),
            Condition::Has(attribute) => attribute.to_string(),
            Condition::Lacks(attribute) => format!("!{attribute}"),
        };
        let terms = self.0.iter().map(|term| Vec::from_iter(term.iter().map(text)).join(" && "));
        write!(f, "({})", Vec::from_iter(terms).join(" || "))
    }
}
