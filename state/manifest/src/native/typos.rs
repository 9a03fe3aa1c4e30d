//! Recognises common typos in files that people write by hand, and says how to correct them. The functions are
//! pure.

use std::path::Path;

use crate::tree::{Fault, Node, Value};

/// Usual file modes, written without the leading zero that makes them octal.
const OCTAL_MODES: [&str; 19] = [
    "400", "440", "444", "500", "550", "555", "600", "640", "644", "660", "664", "666", "700",
    "750", "755", "770", "775", "777", "1777",
];

/// Refuses a file that contains the output of `service inspect`, or a part of that output. A valid file is an
/// object with lists such as `Services`.
///
/// # Errors
/// When the file has such content. The message names a command that prints a valid file.
pub(super) fn refuse_inspect_output(tree: &Node) -> Result<(), Fault> {
    let is_service = tree.field("Spec").is_some() || tree.field("TaskTemplate").is_some();
    if !is_service && !matches!(tree.value, Value::List(_)) {
        return Ok(());
    }
    let command = r#"swarm service inspect --format '{"Services":[{{json .Spec}}]}' NAME"#;
    let reason = format!(
        "the file has to be an object with a list called Services: `{command}` prints such a file for an \
         existing service"
    );
    Err(Fault::new(tree.line, reason))
}

/// Adds a hint to the syntax error `fault`, if its line in `text` has a common typo.
pub(super) fn with_hint(text: &str, mut fault: Fault) -> Fault {
    let lines: Vec<&str> = text.lines().collect();
    let line = |number: usize| number.checked_sub(1).and_then(|at| lines.get(at)).copied();
    let here = line(fault.line).unwrap_or_default();
    // A parser may report the line before or after the typo.
    let before = line(fault.line.saturating_sub(1)).unwrap_or_default();
    let after = line(fault.line + 1).unwrap_or_default();
    let packed: String = [before, here].concat().split_whitespace().collect();
    let hint = if here.contains(['“', '”', '„', '‘', '’']) {
        "replace the typographic quotes by \" or '"
    } else if here.contains('\u{a0}') {
        "replace the no-break space by a normal space"
    } else if lines.iter().any(|line| line.starts_with("```")) {
        "remove the lines with ```"
    } else if here.trim_start().starts_with("//") || here.contains(" // ") {
        "this format has no comments with //"
    } else if fault.reason.contains("tab") && (here.starts_with('\t') || after.starts_with('\t')) {
        "indent with spaces"
    } else if packed.contains(",}") || packed.contains(",]") {
        "remove the comma before the closing bracket"
    } else if here.contains('\\')
        && ["escape", "hexadecimal"].iter().any(|it| fault.reason.contains(it))
    {
        "within double quotes, write a backslash as \\\\; in paths, use /"
    } else {
        return fault;
    };
    fault.reason = format!("{}: {hint}", fault.reason);
    fault
}

/// A hint to append to the error for a file that cannot be read; empty if `path` looks right.
pub(super) fn of_path(path: &Path) -> &'static str {
    if path.to_string_lossy().contains('\\') { ": separate folders with /" } else { "" }
}

/// Refuses a file mode like `644`, which would silently be read as a decimal number.
///
/// # Errors
/// The line of the first such mode.
pub(super) fn refuse_decimal_modes(node: &Node) -> Result<(), Fault> {
    match &node.value {
        Value::List(items) => items.iter().try_for_each(refuse_decimal_modes),
        Value::Fields(fields) => fields.iter().try_for_each(|field| {
            let is = |name| field.name.eq_ignore_ascii_case(name);
            match &field.node.value {
                // The user chooses the keys of `Env` and of labels, so a key `Mode` is not a file mode there.
                _ if is("Env") || field.name.to_lowercase().ends_with("labels") => Ok(()),
                Value::Word(mode) if is("Mode") && OCTAL_MODES.contains(&mode.as_str()) => {
                    let reason =
                        format!("Mode {mode} would be a decimal number: write \"0{mode}\"");
                    Err(Fault::new(field.line, reason))
                }
                _ => refuse_decimal_modes(&field.node),
            }
        }),
        Value::Nothing | Value::Word(_) | Value::Text(_) | Value::Marked(..) => Ok(()),
    }
}
