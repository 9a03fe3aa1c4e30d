//! Versions of the program.

/// A release: the major and minor number of a version. All versions of one release read the same data formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release(pub u32, pub u32);

impl Release {
    /// The release of a version such as `0.4.1`. Missing numbers are 0, so an unknown version counts as the oldest
    /// release.
    pub fn of(version: &str) -> Self {
        let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
        Self(numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
    }
}
