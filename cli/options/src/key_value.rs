//! Parses `KEY=VALUE` in labels, filters, environment variables and environment files.

use std::collections::BTreeMap;

use swarm_model::labels::validate_labels;

use swarm_file::encoding::MARK;
use swarm_manifest::byte_order_mark;

/// Parses `KEY=VALUE` or `KEY`. A bare `KEY` has an empty value.
///
/// # Errors
/// When there is no key.
pub fn label(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if key.trim().is_empty() {
        return Err(format!("\"{text}\" has no key: write KEY=VALUE"));
    }
    Ok((key.to_owned(), value.to_owned()))
}

/// Parses `KEY=VALUE` of an engine label, a label that a node sets for itself with `--engine-label`. `KEY=`
/// removes the label.
///
/// # Errors
/// When the key or the equal sign is missing, or the label is invalid.
pub fn engine_label(text: &str) -> Result<(String, String), String> {
    let (key, value) = label(text)?;
    if !text.contains('=') {
        return Err(format!("\"{text}\" has no value: write it like gpu=yes"));
    }
    let labels = BTreeMap::from([(key.clone(), value.clone())]);
    validate_labels("label", &labels).map_err(|error| error.to_string())?;
    Ok((key, value))
}

/// Parses `KEY=VALUE`. Both are required.
///
/// # Errors
/// When the key or the value is missing.
pub fn filter(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() && !value.is_empty() => {
            Ok((key.to_owned(), value.to_owned()))
        }
        _ => Err(format!("\"{text}\" is not a filter: write KEY=VALUE, like name=web")),
    }
}

/// Parses `KEY=VALUE` or `KEY`. A bare `KEY` takes its value from `own`, the caller's environment. The result is
/// `None` if `own` has no such variable.
///
/// # Errors
/// When the name is missing, or contains a space or an invisible character.
pub fn env(
    text: &str,
    own: impl Fn(&str) -> Option<String>,
) -> Result<Option<(String, String)>, String> {
    match text.split_once('=') {
        Some(("", _)) => Err(format!("\"{text}\" has no name: write KEY=VALUE")),
        Some((key, _)) if key.contains(char::is_whitespace) => {
            Err(format!("the name \"{key}\" contains a space"))
        }
        Some((key, _)) if key.contains(is_unseen) => {
            Err(format!("the name \"{}\" contains an invisible character", key.escape_default()))
        }
        Some((key, value)) => Ok(Some((key.to_owned(), value.to_owned()))),
        None if text.trim().is_empty() => Err("an environment variable needs a name".to_owned()),
        None => Ok(own(text).map(|value| (text.to_owned(), value))),
    }
}

/// Whether `c` is invisible. Such characters can slip in when text is copied and pasted.
fn is_unseen(c: char) -> bool {
    c.is_control() || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | MARK)
}

/// Parses an environment file with a variable per line. Empty lines and lines that begin with `#` are skipped.
///
/// # Errors
/// The message names the invalid line.
pub fn env_file(
    text: &str,
    own: impl Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    byte_order_mark::refuse_within_lines(text)
        .map_err(|(number, reason)| format!("line {number}: {reason}"))?;
    let mut variables = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let number = index + 1;
        let pair = env(line, &own).map_err(|reason| format!("line {number}: {reason}"))?;
        variables.extend(pair);
    }
    Ok(variables)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(name: &str) -> Option<String> {
        (name == "HOME").then(|| "/root".to_owned())
    }

    #[test]
    fn values_keep_their_equal_signs() {
        assert_eq!(label("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(label("a"), Ok(("a".into(), String::new())));
        assert_eq!(env("a=b=c", own), Ok(Some(("a".into(), "b=c".into()))));
        assert!(label("=x").is_err());
        assert!(env("=x", own).is_err());
        assert!(env("A B=1", own).is_err());
        assert_eq!(env("A=B C", own), Ok(Some(("A".into(), "B C".into()))));
    }

    #[test]
    fn an_engine_label_has_a_value_and_an_empty_one_removes_it() {
        assert_eq!(engine_label("gpu=a=b"), Ok(("gpu".into(), "a=b".into())));
        assert_eq!(engine_label("gpu="), Ok(("gpu".into(), String::new())));
        for text in ["", "gpu", "=yes", "a b=1"] {
            assert!(engine_label(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_bare_variable_is_taken_from_the_own_environment() {
        assert_eq!(env("HOME", own), Ok(Some(("HOME".into(), "/root".into()))));
        assert_eq!(env("NOT_SET", own), Ok(None));
    }

    #[test]
    fn filters_need_both_sides() {
        assert_eq!(filter("label=a=b"), Ok(("label".into(), "a=b".into())));
        for text in ["", "name", "=x", "name="] {
            assert!(filter(text).is_err(), "{text}");
        }
    }

    #[test]
    fn env_files_skip_comments_and_name_bad_lines() {
        let read = env_file("# c\n\nA=1\n  B= 2 \nHOME\nNOT_SET\n", own).expect("is valid");
        let pairs: Vec<_> = read.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!(pairs, [("A", "1"), ("B", " 2 "), ("HOME", "/root")]);
        for (text, said) in [
            ("A=1\nB C=2\n", "line 2: the name \"B C\" contains a space"),
            ("A=1\nB=2\u{feff}C=3", "line 2: a byte-order mark within the line"),
            ("A\u{200b}=1", "line 1: the name \"A\\u{200b}\" contains an invisible"),
        ] {
            let error = env_file(text, own).expect_err(said);
            assert!(error.starts_with(said), "{error}");
        }
    }
}
