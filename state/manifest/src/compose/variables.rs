//! Variables in Compose files: `$NAME`, `${NAME}`, and the forms with operators: `${NAME:-default}`,
//! `${NAME:?message}` and `${NAME:+other}`. With the colon, an empty variable counts as unset. Without the colon,
//! as in `${NAME-default}`, it counts as set. `$$` is a literal dollar sign.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::budget::Budget;

/// Maximum nesting depth of variables in default values.
const DEPTH_MAX: usize = 32;

/// The values of variables.
#[derive(Clone)]
pub(super) struct Variables<'a> {
    /// The environment of the command. It takes precedence over `files`.
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The variables from `.env` files.
    files: BTreeMap<Rc<str>, Rc<str>>,
    /// Counts each value that is looked up.
    pub(super) budget: &'a Budget,
}

impl<'a> Variables<'a> {
    /// Starts with only the environment's variables.
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>, budget: &'a Budget) -> Self {
        Self { environment, files: BTreeMap::new(), budget }
    }

    /// The value of a variable.
    pub(super) fn value(&self, name: &str) -> Option<String> {
        let own = (self.environment)(name);
        let value = own.as_deref().or_else(|| self.files.get(name).map(|value| &**value));
        value.map(|value| self.budget.copy(value))
    }

    /// Adds variables from a `.env` file. Variables that were added earlier keep their values.
    pub(super) fn add(&mut self, more: impl IntoIterator<Item = (String, String)>) {
        for (name, value) in more {
            self.files.entry(name.into()).or_insert_with(|| value.into());
        }
    }
}

/// A string whose variables have been replaced.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Replaced {
    pub(super) text: String,
    /// The variables that have no value, and no default either.
    pub(super) unset: BTreeSet<String>,
}

/// Replaces the variables in `text` by their values.
///
/// # Errors
/// When an expression is unclosed, invalid or nested too deeply, or a variable with `:?` has no value. In the last
/// case, the error contains the message after `:?`.
pub(super) fn replace(
    text: &str,
    value: &dyn Fn(&str) -> Option<String>,
) -> Result<Replaced, String> {
    let mut replaced = Replaced::default();
    replaced.text = Replacer { value, unset: &mut replaced.unset }.text(text, 0)?;
    Ok(replaced)
}

struct Replacer<'a> {
    value: &'a dyn Fn(&str) -> Option<String>,
    unset: &'a mut BTreeSet<String>,
}

impl Replacer<'_> {
    fn text(&mut self, text: &str, depth: usize) -> Result<String, String> {
        if depth > DEPTH_MAX {
            return Err(format!("variables are nested more than {DEPTH_MAX} levels deep"));
        }
        let (mut out, mut rest) = (String::with_capacity(text.len()), text);
        while let Some((before, after)) = rest.split_once('$') {
            out.push_str(before);
            let name = name_at_start(after);
            if let Some(behind) = after.strip_prefix('$') {
                out.push('$');
                rest = behind;
            } else if let Some(inside) = after.strip_prefix('{') {
                let end = closing(inside).ok_or_else(|| {
                    format!(
                        "\"${{{inside}\" is not closed: write ${{NAME}}, or $$ for a dollar sign"
                    )
                })?;
                out.push_str(&self.expression(&inside[..end], depth)?);
                rest = &inside[end + 1..];
            } else if name.is_empty() {
                out.push('$');
                rest = after;
            } else {
                out.push_str(&self.plain(name));
                rest = &after[name.len()..];
            }
        }
        out.push_str(rest);
        Ok(out)
    }

    /// The value of a variable without a default.
    fn plain(&mut self, name: &str) -> String {
        (self.value)(name).unwrap_or_else(|| {
            self.unset.insert(name.to_owned());
            String::new()
        })
    }

    /// Expands the expression between the braces.
    fn expression(&mut self, inside: &str, depth: usize) -> Result<String, String> {
        if inside.starts_with("site.") {
            return site_value(inside, self.value);
        }
        let name = name_at_start(inside);
        let rest = &inside[name.len()..];
        if rest.is_empty() && !name.is_empty() {
            return Ok(self.plain(name));
        }
        let (counts_empty, rest) = match rest.strip_prefix(':') {
            Some(rest) => (false, rest),
            None => (true, rest),
        };
        let value = (self.value)(name);
        let is_set = value.as_ref().is_some_and(|value| counts_empty || !value.is_empty());
        let other = rest.get(1..).unwrap_or_default();
        match rest.chars().next().filter(|_| !name.is_empty()) {
            Some('-') if is_set => Ok(value.unwrap_or_default()),
            Some('-') => self.text(other, depth + 1),
            Some('+') if is_set => self.text(other, depth + 1),
            Some('+') => Ok(String::new()),
            Some('?') if is_set => Ok(value.unwrap_or_default()),
            Some('?') => {
                let message = self.text(other, depth + 1)?;
                let message = if message.is_empty() { "it is required" } else { &message };
                Err(format!("the variable {name} has no value: {message}"))
            }
            _ => Err(format!(
                "\"${{{inside}}}\" is not a variable: write ${{NAME}}, ${{NAME:-default}}, ${{NAME:?message}} or \
                 ${{NAME:+other}}, or $$ for a dollar sign"
            )),
        }
    }
}

/// Expands `site.name`, `site.labels.KEY` or `site.labels.KEY:-default`. Only fleets have these variables.
///
/// # Errors
/// When there is neither a value nor a default.
pub fn site_value(inside: &str, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let (name, default) = inside.split_once(":-").map_or((inside, None), |it| (it.0, Some(it.1)));
    let given = value(name).filter(|it| !it.is_empty() || default.is_none());
    given.or(default.map(str::to_owned)).ok_or_else(|| match name.strip_prefix("site.labels.") {
        Some(key) => format!("the site has no label {key}: set it, or write ${{{name}:-default}}"),
        None => {
            format!("${{{name}}} has no value: a fleet has ${{site.name}} and ${{site.labels.KEY}}")
        }
    })
}

/// The name of a variable at the start of `text`; empty if there is none.
fn name_at_start(text: &str) -> &str {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return "";
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    &text[..end.unwrap_or(text.len())]
}

/// The position of the matching closing brace. `text` starts just after the opening brace.
fn closing(text: &str) -> Option<usize> {
    let mut open = 1_usize;
    text.bytes().position(|byte| {
        match byte {
            b'{' => open += 1,
            b'}' => open -= 1,
            _ => {}
        }
        open == 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(name: &str) -> Option<String> {
        let known = [("A", "a"), ("EMPTY", ""), ("_x1", "low")];
        known.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned())
    }

    #[test]
    fn all_operators_of_the_specification_work() {
        for (text, want) in [
            ("$A ${A} x$A.y", "a a xa.y"),
            ("$_x1", "low"),
            ("$$A $${A} $$$A", "$A ${A} $a"),
            ("$1 $ a$ $-", "$1 $ a$ $-"),
            ("[${B:-b}] [${B-b}] [${EMPTY:-b}] [${EMPTY-b}]", "[b] [b] [b] []"),
            ("[${A:+x}] [${B:+x}] [${EMPTY:+x}] [${EMPTY+x}]", "[x] [] [] [x]"),
            ("${A:?no} ${EMPTY?no}", "a "),
            ("${B:-${C:-$A}}/${B:-}", "a/"),
            (r#"${B:-{"k": 1}}!"#, r#"{"k": 1}!"#),
            ("${B:-a:?b-c}", "a:?b-c"),
            ("é$A→${B:-ü}", "éa→ü"),
        ] {
            let replaced = replace(text, &own).expect(text);
            assert_eq!((replaced.text.as_str(), replaced.unset.len()), (want, 0), "{text}");
        }
        let unset = replace("$B${C}${D-}", &own).expect("is valid");
        assert_eq!(unset.unset.into_iter().collect::<Vec<_>>(), ["B", "C"]);
    }

    #[test]
    fn invalid_expressions_are_refused() {
        for (text, said) in [
            ("${B:?set $A first}", "the variable B has no value: set a first"),
            ("${EMPTY:?}", "the variable EMPTY has no value: it is required"),
            ("${A", "\"${A\" is not closed"),
            ("${}", "\"${}\" is not a variable"),
            ("${ A }", "is not a variable"),
            ("${A!x}", "is not a variable"),
            ("${A:é}", "is not a variable"),
            ("${1:-x}", "is not a variable"),
        ] {
            let reason = replace(text, &own).expect_err(text);
            assert!(reason.contains(said), "{text}: {reason}");
        }
        let deep = format!("{}{}", "${B:-".repeat(100), "}".repeat(100));
        assert!(replace(&deep, &own).is_err_and(|reason| reason.contains("levels deep")));
    }
}
