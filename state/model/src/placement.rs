//! Placement rules: constraints, preferences, and limits per node.

use core::net::IpAddr;
use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::formula::Formula;
use crate::name::Name;
use crate::neighbours::NeighbourSpec;
use crate::node::Node;

mod check;
mod formula;
mod text;
mod value;

use value::{BRACKETS, is_same, network};

/// The ways to write an empty value in a rule. An empty value matches a label that is set but has no value.
const EMPTY: [&str; 2] = ["''", "\"\""];

/// An attribute of a node for placement rules.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NodeAttribute {
    /// `node.id`
    Id,
    /// `node.hostname`
    Hostname,
    /// `node.role`
    Role,
    /// `node.ip`
    Ip,
    /// `node.platform.os`
    Os,
    /// `node.platform.arch`
    Arch,
    /// `node.labels.KEY`: set by users.
    Label(String),
    /// `engine.labels.KEY`: from the node's own configuration.
    EngineLabel(String),
    /// `true` if the node meets the formula. Only in constraints.
    Meets(Formula),
}

impl NodeAttribute {
    /// The value for `node`; `None` if a label is not set.
    pub fn of<'a>(&self, node: &'a Node) -> Option<Cow<'a, str>> {
        match self {
            Self::Id => Some(node.id.to_string().into()),
            Self::Hostname => Some(node.description.hostname.as_str().into()),
            Self::Role => Some(node.spec.role.to_string().into()),
            Self::Ip => {
                let addr = &node.status.addr;
                let ip = addr.rsplit_once(':').map_or(addr.as_str(), |(ip, _port)| ip);
                // In an address with a port, an IPv6 address is enclosed in brackets, which must be removed.
                Some(ip.trim_matches(BRACKETS).into())
            }
            Self::Os => Some(node.description.os.as_str().into()),
            Self::Arch => Some(node.description.arch.as_str().into()),
            Self::Label(key) => node.spec.label(key).map(Into::into),
            Self::Meets(formula) => formula.holds(node).then_some("true".into()),
            Self::EngineLabel(key) => {
                node.description.labels.get(key).map(|value| value.as_str().into())
            }
        }
    }
}

impl fmt::Display for NodeAttribute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id => f.write_str("node.id"),
            Self::Hostname => f.write_str("node.hostname"),
            Self::Role => f.write_str("node.role"),
            Self::Ip => f.write_str("node.ip"),
            Self::Os => f.write_str("node.platform.os"),
            Self::Arch => f.write_str("node.platform.arch"),
            Self::Label(key) => write!(f, "node.labels.{key}"),
            Self::Meets(formula) => formula.fmt(f),
            Self::EngineLabel(key) => write!(f, "engine.labels.{key}"),
        }
    }
}

/// Why a text is neither a constraint nor a preference.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParsePlacementError {
    /// The text has no operator.
    #[error(
        "\"{0}\" is not a constraint: write KEY==VALUE, KEY!=VALUE, 'KEY in A,B' or KEY>NUMBER (or \
         <, >=, <=)"
    )]
    NoOperator(String),
    /// The value is not a number.
    #[error("constraint \"{0}\" compares with something that is not a number")]
    NotANumber(String),
    /// The key is not an attribute of a node.
    #[error(
        "\"{0}\" is not an attribute of a node: use node.id, node.hostname, node.role, node.ip, \
         node.platform.os, node.platform.arch, node.labels.KEY or engine.labels.KEY"
    )]
    UnknownAttribute(String),
    /// The value is missing.
    #[error("constraint \"{0}\" has no value: write KEY=='' for a label that is set without one")]
    NoValue(String),
    /// The text has parentheses other than the pair around a list.
    #[error("constraint \"{0}\" has parentheses in its list: write 'KEY in A,B' or 'KEY in (A,B)'")]
    Parentheses(String),
    /// The end of the text could be either a weight or part of an IPv6 address.
    #[error(
        "\"{0}\" is ambiguous, because its end could be a weight or part of an address: write \
         ADDRESS/128:WEIGHT"
    )]
    Ambiguous(String),
    /// The strategy is unknown.
    #[error(
        "\"{0}\" is not a placement preference: write spread=node.labels.KEY, binpack, \
         affinity=service:NAME:WEIGHT, affinity=CONSTRAINT:WEIGHT, or anti-affinity=…"
    )]
    UnknownStrategy(String),
    /// The weight is out of range.
    #[error("\"{0}\" has no weight from 1 to 100")]
    Weight(String),
    /// The target of the preference is not a service name.
    #[error("\"{0}\" names no service: write affinity=service:NAME:WEIGHT")]
    NoService(String),
}

impl FromStr for NodeAttribute {
    type Err = ParsePlacementError;

    fn from_str(text: &str) -> Result<Self, ParsePlacementError> {
        let label = |prefix| text.strip_prefix(prefix).filter(|key| !key.is_empty());
        match text {
            "node.id" => Ok(Self::Id),
            "node.hostname" => Ok(Self::Hostname),
            "node.role" => Ok(Self::Role),
            "node.ip" => Ok(Self::Ip),
            "node.platform.os" => Ok(Self::Os),
            "node.platform.arch" => Ok(Self::Arch),
            _ => label("node.labels.")
                .map(|key| Self::Label(key.to_owned()))
                .or_else(|| label("engine.labels.").map(|key| Self::EngineLabel(key.to_owned())))
                .ok_or_else(|| ParsePlacementError::UnknownAttribute(text.to_owned())),
        }
    }
}

/// The operator of a constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Comparison {
    /// `==`
    Equal,
    /// `!=`; true for a label that is not set.
    NotEqual,
    /// `in`: equal to one of several values.
    In,
    /// `>`, for numbers; false for a value that is not a number.
    Greater,
    /// `<`
    Less,
    /// `>=`
    AtLeast,
    /// `<=`
    AtMost,
}

/// The operators to look for if a rule contains neither `==` nor `!=`. Longer operators come first.
const OTHERS: [Comparison; 5] = [
    Comparison::In,
    Comparison::AtLeast,
    Comparison::AtMost,
    Comparison::Greater,
    Comparison::Less,
];

impl Comparison {
    fn sign(self) -> &'static str {
        match self {
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::In => " in ",
            Self::Greater => ">",
            Self::Less => "<",
            Self::AtLeast => ">=",
            Self::AtMost => "<=",
        }
    }

    fn holds(self, attribute: &NodeAttribute, actual: &str, value: &str) -> bool {
        let number = |text: &str| text.parse().ok().filter(|number: &f64| number.is_finite());
        let numbers = |holds: fn(&f64, &f64) -> bool| {
            number(actual).zip(number(value)).is_some_and(|(actual, value)| holds(&actual, &value))
        };
        let same = |value: &str| is_same(*attribute == NodeAttribute::Ip, actual, value);
        match self {
            Self::Equal => same(value),
            Self::NotEqual => !same(value),
            Self::In => value.split(',').any(|one| same(one.trim())),
            Self::Greater => numbers(f64::gt),
            Self::Less => numbers(f64::lt),
            Self::AtLeast => numbers(f64::ge),
            Self::AtMost => numbers(f64::le),
        }
    }
}

/// A rule that a node must meet at all times. Syntax: `KEY==VALUE`, `KEY!=VALUE`, `KEY in A,B`, or `>`, `<`, `>=`
/// or `<=` with a number. `''` is the empty value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Constraint {
    /// The attribute that is compared.
    pub attribute: NodeAttribute,
    /// The operator.
    pub comparison: Comparison,
    /// The value to compare with.
    pub value: String,
}

impl Constraint {
    /// Whether a program that knows only the first encoding format would fail to parse this rule, or would
    /// interpret it differently.
    fn is_new_word(&self) -> bool {
        match self.comparison {
            Comparison::Equal | Comparison::NotEqual => {
                network(self.attribute == NodeAttribute::Ip, &self.value).is_some()
            }
            Comparison::In
            | Comparison::Greater
            | Comparison::Less
            | Comparison::AtLeast
            | Comparison::AtMost => true,
        }
    }

    /// Whether `node` meets the rule.
    pub fn allows(&self, node: &Node) -> bool {
        self.allows_answer(self.attribute.of(node).as_deref())
    }

    /// Whether a node with this value of the attribute meets the rule.
    pub fn allows_answer(&self, answer: Option<&str>) -> bool {
        let answer = answer.map(|value| if value.is_empty() { self.empty() } else { value });
        self.allows_literally(answer)
    }

    /// Whether the rule compares with an empty value.
    pub fn asks_for_empty(&self) -> bool {
        !self.empty().is_empty()
    }

    /// The quotes that the rule uses for an empty value, or an empty string if the rule has no empty value.
    fn empty(&self) -> &str {
        let quotes = self.value.split(',').map(str::trim).find(|value| EMPTY.contains(value));
        quotes.unwrap_or_default()
    }

    /// The same as [`Self::allows_answer`], but `''` and `""` are ordinary text instead of the empty value. The
    /// state machine reads a global job's rules in this way if version 0.1.0 has stored them.
    pub fn allows_literally(&self, answer: Option<&str>) -> bool {
        answer.map_or(self.comparison == Comparison::NotEqual, |actual| {
            self.comparison.holds(&self.attribute, actual, &self.value)
        })
    }
}

/// The position and kind of a constraint's operator. `==` and `!=` take precedence, so that rules which were
/// stored before the other operators existed keep their meaning.
fn operator(text: &str) -> Option<(usize, Comparison)> {
    let first = [Comparison::Equal, Comparison::NotEqual];
    let find = |comparison: Comparison| Some((text.find(comparison.sign())?, comparison));
    let first = first.into_iter().filter_map(find).min_by_key(|(at, _)| *at);
    let other = OTHERS.into_iter().filter_map(find);
    // At the same position, the longer operator wins, because it comes first in the list.
    first.or_else(|| other.min_by_key(|(at, _)| *at))
}

impl FromStr for Constraint {
    type Err = ParsePlacementError;

    fn from_str(text: &str) -> Result<Self, ParsePlacementError> {
        if let Some(inner) = text.trim().strip_prefix('(').and_then(|it| it.strip_suffix(')')) {
            let attribute = NodeAttribute::Meets(Formula::parse(inner)?);
            return Ok(Self { attribute, comparison: Comparison::Equal, value: "true".to_owned() });
        }
        let Some((at, comparison)) = operator(text) else {
            return Err(ParsePlacementError::NoOperator(text.to_owned()));
        };
        let attribute = text[..at].trim().parse()?;
        let value = text[at + comparison.sign().len()..].trim();
        let value = match comparison {
            Comparison::Equal | Comparison::NotEqual => value.to_owned(),
            Comparison::In => {
                let list = value.strip_prefix('(').and_then(|inner| inner.strip_suffix(')'));
                let list = list.unwrap_or(value);
                // Parsing removes only the outer pair of parentheses, so the list must not contain further
                // parentheses.
                if list.contains(['(', ')']) {
                    return Err(ParsePlacementError::Parentheses(text.to_owned()));
                }
                let list = list.split(',').map(str::trim);
                list.filter(|one| !one.is_empty()).collect::<Vec<_>>().join(",")
            }
            Comparison::Greater | Comparison::Less | Comparison::AtLeast | Comparison::AtMost => {
                if !value.parse::<f64>().is_ok_and(f64::is_finite) {
                    return Err(ParsePlacementError::NotANumber(text.to_owned()));
                }
                value.to_owned()
            }
        };
        if value.is_empty() {
            return Err(ParsePlacementError::NoValue(text.to_owned()));
        }
        Ok(Self { attribute, comparison, value })
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_formula() {
            return self.attribute.fmt(f);
        }
        // Without a gap, the end of such a name would be read as a part of the operator.
        let attribute = self.attribute.to_string();
        let joins = self.comparison == Comparison::Equal && attribute.ends_with(['!', '=']);
        write!(
            f,
            "{attribute}{}{}{}",
            if joins { " " } else { "" },
            self.comparison.sign(),
            self.value
        )
    }
}

/// How the scheduler chooses among the nodes that meet all constraints. Syntax: `spread=ATTRIBUTE`, `binpack`,
/// `affinity=…` or `anti-affinity=…`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Preference {
    /// Spread evenly over the values of an attribute.
    Spread(NodeAttribute),
    /// Use as few nodes as possible, instead of spreading evenly over all nodes.
    Binpack,
    /// Prefer or avoid certain nodes.
    Affinity(Affinity),
}

/// A preference for certain nodes, or against them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Affinity {
    /// The nodes.
    pub to: AffinityTarget,
    /// The weight, from 1 to 100. A negative weight avoids the nodes.
    pub weight: i16,
}

/// The nodes of an affinity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AffinityTarget {
    /// Nodes that run a task of this service.
    Service(Name),
    /// Nodes that meet this rule.
    Node(Constraint),
}

/// The default weight of an affinity.
pub const WEIGHT_DEFAULT: i16 = 50;
/// The highest weight.
pub const WEIGHT_MAX: i16 = 100;

impl Affinity {
    /// Whether this affinity refers to the tasks of `service`.
    pub fn is_to(&self, service: &Name) -> bool {
        match &self.to {
            AffinityTarget::Service(name) => name == service,
            AffinityTarget::Node(_) => false,
        }
    }

    fn parse(text: &str, sign: i16) -> Result<Self, ParsePlacementError> {
        let (target, weight) = split_weight(text)?;
        let to = match target.trim().strip_prefix("service:") {
            Some(name) => {
                let named = |_bad| ParsePlacementError::NoService(text.to_owned());
                AffinityTarget::Service(name.parse().map_err(named)?)
            }
            None => AffinityTarget::Node(target.parse()?),
        };
        Ok(Self { to, weight: sign * weight })
    }
}

/// Splits an affinity into its target and the weight after the last colon. Without a weight, the default applies.
fn split_weight(text: &str) -> Result<(&str, i16), ParsePlacementError> {
    let address = last_address(text).unwrap_or_default();
    if address.parse::<IpAddr>().is_ok_and(|address| address.is_ipv6()) {
        return Err(ParsePlacementError::Ambiguous(text.to_owned()));
    }
    let Some((target, weight)) = text.rsplit_once(':') else { return Ok((text, WEIGHT_DEFAULT)) };
    let like_a_weight = |c: char| c.is_ascii_digit() || c.is_whitespace() || "+-".contains(c);
    if network(true, &address).is_some() || !weight.starts_with(like_a_weight) {
        let colon = address.contains(':') && network(true, &address).is_none();
        return match colon {
            true => Err(ParsePlacementError::Ambiguous(text.to_owned())),
            false => Ok((text, WEIGHT_DEFAULT)),
        };
    }
    let weight = weight.parse::<i16>().ok().filter(|weight| (1..=WEIGHT_MAX).contains(weight));
    let weight = weight.ok_or_else(|| ParsePlacementError::Weight(text.to_owned()))?;
    let rest = last_address(target).filter(|rest| rest.contains(':'));
    match rest.filter(|rest| network(true, rest).is_none()) {
        Some(_) => Err(ParsePlacementError::Ambiguous(text.to_owned())),
        None => Ok((target, weight)),
    }
}

/// The last address in the value of a `node.ip` rule; `None` for other rules. A weight that follows this address
/// could be mistaken for a part of the address.
fn last_address(rule: &str) -> Option<String> {
    let rule: Constraint = rule.parse().ok()?;
    let address = rule.value.rsplit(',').next()?.to_owned();
    (rule.attribute == NodeAttribute::Ip).then_some(address)
}

impl fmt::Display for Affinity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.weight < 0 { "anti-affinity=" } else { "affinity=" })?;
        match &self.to {
            AffinityTarget::Service(name) => write!(f, "service:{name}")?,
            AffinityTarget::Node(rule) => write!(f, "{rule}")?,
        }
        write!(f, ":{}", self.weight.unsigned_abs())
    }
}

impl Preference {
    /// Whether a program that knows only the first encoding format would fail to parse this preference.
    fn is_new_word(&self) -> bool {
        match self {
            Self::Spread(_) => false,
            Self::Binpack | Self::Affinity(_) => true,
        }
    }
}

impl FromStr for Preference {
    type Err = ParsePlacementError;

    fn from_str(text: &str) -> Result<Self, ParsePlacementError> {
        match text.split_once('=') {
            Some(("spread", attribute)) => attribute.trim().parse().map(Self::Spread),
            Some(("affinity", target)) => Affinity::parse(target, 1).map(Self::Affinity),
            Some(("anti-affinity", target)) => Affinity::parse(target, -1).map(Self::Affinity),
            None if text.trim() == "binpack" => Ok(Self::Binpack),
            Some(_) | None => Err(ParsePlacementError::UnknownStrategy(text.to_owned())),
        }
    }
}

impl fmt::Display for Preference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Spread(attribute) => write!(f, "spread={attribute}"),
            Self::Binpack => f.write_str("binpack"),
            Self::Affinity(affinity) => write!(f, "{affinity}"),
        }
    }
}

/// The placement rules of a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct Placement {
    /// A node must meet all of these constraints.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub constraints: Vec<Constraint>,
    /// The preferences in order of precedence. Each preference only breaks the ties that the earlier preferences
    /// leave.
    #[cfg_attr(feature = "schema", schema(value_type = Vec<String>))]
    pub preferences: Vec<Preference>,
    /// Maximum number of the service's tasks on one node; 0 is no limit.
    pub max_replicas_per_node: u32,
    /// Rules about the nodes of other tasks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub neighbours: Vec<NeighbourSpec>,
    /// Whether a task stays on a node that no longer meets the constraints.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub only_at_start: bool,
}

#[cfg(test)]
#[path = "placement_tests.rs"]
mod tests;
