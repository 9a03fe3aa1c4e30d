//! Parses the label selectors and field selectors of requests.
//!
//! The parsers refuse everything that they do not understand. A misread negation would select all objects, even
//! for a deletion.

use swarm_kube::{is_label_key, is_label_value};
use swarm_model::labels::passes;

use crate::reply::Error;

/// One condition of a selector.
#[derive(Debug)]
pub(crate) struct Rule {
    /// The label or field.
    pub(crate) key: String,
    pub(crate) test: Test,
    pub(crate) is_negated: bool,
}

/// What a rule requires of a value.
#[derive(Debug)]
pub(crate) enum Test {
    Exists,
    In(Vec<String>),
    Above(i64),
    Below(i64),
}

impl Rule {
    /// Whether the rule holds for a value; `None` stands for a missing label.
    pub(crate) fn allows(&self, value: Option<&str>) -> bool {
        let number = || value?.parse::<i64>().ok();
        match &self.test {
            Test::Exists => passes(value, [""; 0], self.is_negated),
            Test::In(all) => passes(value, all, self.is_negated),
            Test::Above(limit) => number().is_some_and(|it| it > *limit),
            Test::Below(limit) => number().is_some_and(|it| it < *limit),
        }
    }
}

/// The rules of a label selector like `a=1,b notin (2,3),!c,d>4`.
///
/// # Errors
/// When a rule is empty or malformed, or has an invalid key or value.
pub(crate) fn labels(selector: &str) -> Result<Vec<Rule>, Error> {
    if selector.trim().is_empty() {
        return Ok(Vec::new());
    }
    let mut is_in_list = false;
    let separates = move |c: char| {
        is_in_list = c == '(' || is_in_list && c != ')';
        c == ',' && !is_in_list
    };
    let rule = |text: &str| {
        label_rule(text).ok_or_else(|| {
            Error::bad(format!(
                "invalid label selector {selector:?}: {text:?} is not a rule like app=web, app!=web, \
                 app in (a,b) or !app; commas separate rules"
            ))
        })
    };
    selector.split(separates).map(str::trim).map(rule).collect()
}

fn label_rule(text: &str) -> Option<Rule> {
    let rule = |key: &str, test: Test, is_negated: bool| {
        is_label_key(key).then(|| Rule { key: key.to_owned(), test, is_negated })
    };
    if let Some(key) = text.strip_prefix('!') {
        return rule(key.trim_start(), Test::Exists, true);
    }
    let Some(end) = text.find(|c: char| c.is_whitespace() || "!=<>".contains(c)) else {
        return rule(text, Test::Exists, false);
    };
    let (key, rest) = text.split_at(end);
    let (operator, operand) = ["!=", "==", "=", ">", "<", "notin", "in"]
        .into_iter()
        .find_map(|it| Some((it, rest.trim_start().strip_prefix(it)?)))?;
    let test = match operator {
        ">" => Test::Above(label_value(operand)?.parse().ok()?),
        "<" => Test::Below(label_value(operand)?.parse().ok()?),
        "in" | "notin" => {
            let list = operand.trim_start().strip_prefix('(')?.strip_suffix(')')?;
            Test::In(list.split(',').map(label_value).collect::<Option<Vec<String>>>()?)
        }
        _ => Test::In(vec![label_value(operand)?]),
    };
    rule(key, test, matches!(operator, "!=" | "notin"))
}

fn label_value(text: &str) -> Option<String> {
    let text = text.trim();
    is_label_value(text).then(|| text.to_owned())
}

/// The rules of a field selector like `a=1,b!=2`. In a value, a backslash escapes `\`, `,` and `=`. Empty rules
/// are skipped, because clients send them when they join selectors.
///
/// # Errors
/// When a rule is malformed.
pub(crate) fn fields(selector: &str) -> Result<Vec<Rule>, Error> {
    let mut is_escaped = false;
    let separates = move |c: char| {
        let is_separator = c == ',' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_separator
    };
    let rule = |text: &str| {
        field_rule(text).ok_or_else(|| {
            Error::bad(format!(
                "invalid field selector {selector:?}: {text:?} is not a rule like metadata.name=web or \
                 metadata.name!=web; commas separate rules"
            ))
        })
    };
    selector.split(separates).map(str::trim).filter(|it| !it.is_empty()).map(rule).collect()
}

fn field_rule(text: &str) -> Option<Rule> {
    let (left, right) = text.split_once('=')?;
    let (key, operand, is_negated) = match left.strip_suffix('!') {
        Some(key) => (key, right, true),
        None => (left, right.strip_prefix('=').unwrap_or(right), false),
    };
    let (mut value, mut chars) = (String::new(), operand.trim().chars());
    while let Some(c) = chars.next() {
        if c == '=' || c.is_whitespace() {
            return None;
        }
        value.push(if c == '\\' { chars.next().filter(|it| r"\,=".contains(*it))? } else { c });
    }
    Some(Rule { key: key.trim().to_owned(), test: Test::In(vec![value]), is_negated })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks selectors, separated by `|`, against an object with `a=1`, `b=2` and `e=x,y=z`. `None` expects a
    /// refusal.
    #[track_caller]
    fn check(parse: fn(&str) -> Result<Vec<Rule>, Error>, selectors: &str, expect: Option<bool>) {
        let object = serde_json::json!({"a": "1", "b": "2", "e": "x,y=z"});
        for selector in selectors.split('|') {
            let holds = |rule: &Rule| rule.allows(object[rule.key.as_str()].as_str());
            let result = parse(selector).ok().map(|rules| rules.iter().all(holds));
            assert_eq!(result, expect, "{selector:?}");
        }
    }

    #[test]
    fn label_selectors_compare_with_values_lists_and_numbers() {
        check(labels, "| |a=1,b==2| a = 1 , b |a in (0, 1),b notin (1,3)|a in(1,)", Some(true));
        check(labels, "a,!c|! c|c!=1|a!=|a notin ()|a>0,b<3|!example.com/A_b", Some(true));
        check(labels, "a=2|a=1,c|!a|b notin (2)|c in (1)|c=|a>1|a<1|c<1|e>0", Some(false));
    }

    #[test]
    fn a_malformed_label_selector_is_refused() {
        check(labels, "a!=1 a!=2|a!==1|a===1|a!=1;b=2|a!=1,|,|a,,b|a b|!a=1|!!a|!|=1", None);
        check(labels, "a notin (1 2)|a notin (|a notin (1|a notin 1|a notin|a in (1) b", None);
        check(labels, "a in ((1))|a!=(1,2)|a!='1'|a!=-1|a>b|a>|a>=1|!a/b/c|!/a|!a-|!ä", None);
        check(labels, &format!("a!={0}|!{0}", "x".repeat(64)), None);
    }

    #[test]
    fn field_selectors_only_compare_with_one_value() {
        check(fields, r"|a=1,b==2|a!=2|a!=|,a=1,|a = 1|e=x\,y\=z|a!=\\,b=2", Some(true));
        check(fields, "a=2|a!=1|a=", Some(false));
        check(fields, r"a|!a|a notin (1)|a>0|a!=1 a!=2|a!=1 2|a!==1|a!=1,2|a!=\1|a!=1\", None);
    }
}
