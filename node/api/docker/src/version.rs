//! Versions of Docker's API. A client asks for the newest version that both sides know.

use std::fmt;

/// A version like 1.47.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version(pub(crate) u32, pub(crate) u32);

/// The oldest version that is served.
pub(crate) const OLDEST: Version = Version(1, 24);
/// The newest version that is served, and the default for requests without a version.
pub(crate) const NEWEST: Version = Version(1, 47);
/// The Docker release that has the API version [`NEWEST`]. Some tools refuse older releases.
pub(crate) const ENGINE: &str = "27.5.1";

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Version {
    /// Parses the first segment of a path, like `v1.41`; `None` if the segment is not a version.
    pub(crate) fn of_path(part: &str) -> Option<Self> {
        let (major, minor) = part.strip_prefix('v')?.split_once('.')?;
        Some(Self(major.parse().ok()?, minor.parse().ok()?))
    }

    /// Refuses versions that are not served, with Docker's own messages.
    ///
    /// # Errors
    /// The message for the client.
    pub(crate) fn check(self) -> Result<Self, String> {
        if self < OLDEST {
            return Err(format!(
                "client version {self} is too old. Minimum supported API version is {OLDEST}, please upgrade your \
                 client to a newer version"
            ));
        }
        if self > NEWEST {
            return Err(format!(
                "client version {self} is too new. Maximum supported API version is {NEWEST}"
            ));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_number_and_refused_outside_of_the_range() {
        let read = |text: &str| Version::of_path(text).map(|version| version.check().is_ok());
        assert_eq!(read("v1.24"), Some(true));
        assert_eq!(read("v1.47"), Some(true));
        assert_eq!(
            (read("v1.9"), read("v1.48"), read("v2.0")),
            (Some(false), Some(false), Some(false))
        );
        assert_eq!((read("version"), read("_ping"), read("v1")), (None, None, None));
        let refusal = Version(1, 51).check().expect_err("too new");
        assert!(refusal.contains("1.51 is too new") && refusal.contains("1.47"), "{refusal}");
    }
}
