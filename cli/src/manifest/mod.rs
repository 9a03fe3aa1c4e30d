//! Reads the files of `swarm apply` from this machine. `swarm-manifest` parses them.

pub(crate) mod kube;
#[cfg(test)]
mod tests;

use std::path::Path;

use swarm_manifest::native;
use swarm_manifest::tree::Fault;
use swarm_model::config::ConfigSpec;
use swarm_model::kind::Kind;
use swarm_model::secret::SecretSpec;
use swarm_native::types::ApplyRequest;

use crate::commands::{object, text_file};
use crate::exit::Failure;

/// Reads the file at `path`; `-` is stdin.
///
/// # Errors
/// The message names the file, the line and the invalid field.
pub(crate) fn read(path: &Path) -> Result<ApplyRequest, Failure> {
    of_text(path, &text_file::read(path)?)
}

/// Like [`read`], for the content `text` of the file at `path`.
///
/// # Errors
/// The same as for [`read`].
pub(crate) fn of_text(path: &Path, text: &str) -> Result<ApplyRequest, Failure> {
    let folder = path.parent().unwrap_or(Path::new(""));
    let extension = path.extension().and_then(|it| it.to_str());
    parse(text, extension, folder).map_err(|fault| of(&text_file::name(path), fault))
}

/// Reads the built-in example, which is JSON.
///
/// # Errors
/// Never; a test verifies this.
pub(crate) fn example(text: &str) -> Result<ApplyRequest, Failure> {
    parse(text, Some("json"), Path::new("")).map_err(|fault| of("the example", fault))
}

fn of(name: &str, fault: Fault) -> Failure {
    Failure::usage(format!("{name}, line {}: {}", fault.line, fault.reason))
}

/// Parses `text`. Paths in it are relative to `folder`.
///
/// # Errors
/// The first invalid line.
fn parse(text: &str, extension: Option<&str>, folder: &Path) -> Result<ApplyRequest, Fault> {
    let files = |kind, file: &Path| {
        let path = folder.join(file);
        let content = match kind == Kind::Secret {
            true => object::read::<SecretSpec>(&path.to_string_lossy()),
            false => object::read::<ConfigSpec>(&path.to_string_lossy()),
        };
        content.map_err(|failure| failure.to_string())
    };
    native::parse(text, extension, &files).map(ApplyRequest::from)
}
