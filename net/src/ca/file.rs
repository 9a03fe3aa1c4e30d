//! Stores keys and certificates in PEM files. [`swarm_file`] writes them atomically.

use std::io;
use std::path::Path;

use crate::Error;

/// Writes `text` to `path` atomically, readable only by the owner.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), Error> {
    let fault = |source| Error::File { path: path.to_owned(), action: "written", source };
    swarm_file::vault::write(path, text.as_bytes()).map_err(fault)
}

/// Reads a file that [`replace`] wrote and parses it with `parse`.
pub(super) fn read<T>(
    path: &Path,
    parse: impl FnOnce(&str) -> Result<T, Error>,
) -> Result<T, Error> {
    let fault = |action| move |source| Error::File { path: path.to_owned(), action, source };
    let bytes = swarm_file::vault::read(path).map_err(fault("read"))?;
    let text = std::str::from_utf8(&bytes).map_err(|error| Error::certificate("text", error));
    text.and_then(parse).map_err(|error| {
        let way_out =
            "restore it from a copy, or save the node's volumes and have it join the cluster again";
        fault("used")(io::Error::new(io::ErrorKind::InvalidData, format!("{error}; {way_out}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_a_damaged_file_has_its_name_and_a_remedy() {
        let refused = |path: &Path| {
            let error = read(path, |_text| Ok(())).and(read(path, |_text| -> Result<(), Error> {
                Err(Error::certificate("key", "it is truncated"))
            }));
            error.expect_err("the file is unusable")
        };
        let missing = refused(Path::new("/nonexistent/identity.pem"));
        assert_eq!(missing.to_string(), "/nonexistent/identity.pem cannot be read");
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("identity.pem");
        replace(&path, "x").expect("written");
        let Error::File { source, action: "used", .. } = refused(&path) else {
            unreachable!("the file is readable, so only parsing can fail")
        };
        assert!(source.to_string().contains("truncated; restore it"), "{source}");
    }
}
