//! Reads the variables of the user's shell that a command passes on, as for `--env KEY`.

use std::ffi::OsString;

use crate::output;

/// The value of a variable; `None` if it is not set. A value that is not UTF-8 counts as not set, with a warning.
pub(crate) fn read(name: &str) -> Option<String> {
    text(name, std::env::var_os(name)?).inspect_err(|warning| output::warning(warning)).ok()
}

/// Converts a value to text. The error does not show the value, because it may be a password.
fn text(name: &str, value: OsString) -> Result<String, String> {
    let warning = format!("the variable {name} is ignored, because its value is not UTF-8");
    value.into_string().map_err(|_value| warning)
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt as _;

    use super::*;

    #[test]
    fn a_variable_in_latin_1_is_named_in_a_warning() {
        assert_eq!(text("ROOM", "Büro".into()).unwrap(), "Büro");
        let warning = text("ROOM", OsString::from_vec(b"B\xfcro".to_vec())).unwrap_err();
        assert_eq!(warning, "the variable ROOM is ignored, because its value is not UTF-8");
    }
}
