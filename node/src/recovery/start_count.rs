//! Counts the starts of a node. The number only increases, and is stored durably before any other node sees it.
//!
//! The count exposes old copies of a data directory, because a copy starts with a number that the other nodes have
//! already seen. [`crate::recovery::incarnation`] compares the numbers.

use std::path::Path;

use serde::de::Error as _;

use crate::config::{self, ConfigError};

/// The file with the number.
const BOOT_FILE: &str = "boot.json";

/// Counts of starts are below this value. Higher numbers come from old versions of the program, which chose a
/// random number at each start.
const COUNTED: u64 = 1 << 48;

/// The number of the last start; zero before the first one. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub fn last(dir: &Path) -> Result<u64, ConfigError> {
    Ok(config::load(&dir.join(BOOT_FILE))?.unwrap_or(0))
}

/// Allocates the number of this start and stores it durably. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`]. The file counts as damaged if its number is too high to be a count of starts.
pub(crate) fn draw(dir: &Path) -> Result<u64, ConfigError> {
    let last = last(dir)?;
    let boot = last.checked_add(1).and_then(counted).ok_or_else(|| ConfigError::Malformed {
        path: dir.join(BOOT_FILE),
        source: serde_json::Error::custom(format!("{last} is too high for a count of starts")),
    })?;
    config::save(&dir.join(BOOT_FILE), &boot)?;
    Ok(boot)
}

/// Durably ensures that the next start gets a number above `known`. `known` comes from another node, and is
/// ignored if it is not a count. Blocks on the disk.
///
/// # Errors
/// See [`ConfigError`].
pub(crate) fn pass(dir: &Path, known: u64) -> Result<(), ConfigError> {
    match counted(known.saturating_add(1)) {
        Some(_next) if last(dir)? < known => config::save(&dir.join(BOOT_FILE), &known),
        Some(_) | None => Ok(()),
    }
}

/// Returns `boot` if it is a count of starts, and `None` if it is a random value from an old version.
pub(crate) fn counted(boot: u64) -> Option<u64> {
    (boot < COUNTED).then_some(boot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_numbers_rise_above_those_that_other_nodes_know() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(last(dir.path()).expect("a missing file is no error"), 0);
        assert_eq!(draw(dir.path()).expect("written"), 1);
        assert_eq!(draw(dir.path()).expect("written"), 2);
        pass(dir.path(), 1).expect("the number is higher already");
        assert_eq!(last(dir.path()).expect("read"), 2);
        pass(dir.path(), 9).expect("written");
        assert_eq!(draw(dir.path()).expect("written"), 10);
        for wrong in [u64::MAX, COUNTED, COUNTED - 1] {
            pass(dir.path(), wrong).expect("a number that is too high is ignored");
            assert_eq!(last(dir.path()).expect("read"), 10, "{wrong}");
        }
        for damaged in [u64::MAX, COUNTED - 1] {
            config::save(&dir.path().join(BOOT_FILE), &damaged).expect("written");
            let refused = draw(dir.path()).expect_err("not a number of starts");
            assert!(matches!(refused, ConfigError::Malformed { .. }), "{refused}");
        }
    }
}
