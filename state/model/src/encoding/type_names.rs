//! Names of types with a special encoding.

/// The name of a transparent newtype. The newtype wraps texts that were added in the second format, such as new
/// constraint operators. Programs that know only the first format cannot parse these texts. Texts that a later
/// format adds need another name here, and a line in `write.rs`.
pub(crate) const NEW_WORD: &str = "NewWord";

/// Whether a struct of that name is a declaration, whose fields are written by name.
pub(super) fn is_declaration(name: &str) -> bool {
    name.ends_with("Spec") || name == "TaskTemplate"
}
