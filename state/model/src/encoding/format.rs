//! The binary formats of commands, snapshots and messages, and which formats each version of the program can read.

use crate::release::Release;

/// A format of the encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Version byte: 1 in commands, 2 in snapshots, 1 in messages.
    First,
    /// Version byte: 2 in commands, 3 in snapshots, 2 in messages.
    Second,
    /// Version byte: 3 in commands, 4 in snapshots, 3 in messages.
    Third,
    /// Version byte: 4 in commands, 5 in snapshots, 4 in messages.
    Fourth,
    /// Version byte: 5 in commands, 6 in snapshots, 5 in messages.
    Fifth,
    /// Version byte: 6 in commands, 7 in snapshots, 6 in messages.
    Sixth,
    /// Version byte: 7 in commands, 8 in snapshots, 7 in messages.
    Seventh,
    /// Version byte: 8 in commands, 9 in snapshots, 8 in messages.
    Eighth,
    /// Since 0.8.0: namespaces, resources and accounts.
    Ninth,
    /// Since 0.9.0: tenants, identities of tasks and groups.
    Tenth,
    /// Since 0.10.0: sites and fleets.
    Eleventh,
    /// Since 0.11.0: backups and moves of volumes, floating addresses, witnesses and metered links.
    Twelfth,
    /// Since 0.12.0: encryption at rest and signatures.
    Thirteenth,
    /// Since 0.13.0: default policies and second targets of backups, and backups of folders.
    Fourteenth,
}

/// The formats from the third onwards, newest first. Each format is paired with the first release that can read
/// it.
const SINCE: [(Release, Format); 12] = [
    (Release(0, 13), Format::Fourteenth),
    (Release(0, 12), Format::Thirteenth),
    (Release(0, 11), Format::Twelfth),
    (Release(0, 10), Format::Eleventh),
    (Release(0, 9), Format::Tenth),
    (Release(0, 8), Format::Ninth),
    (Release(0, 7), Format::Eighth),
    (Release(0, 6), Format::Seventh),
    (Release(0, 5), Format::Sixth),
    (Release(0, 4), Format::Fifth),
    (Release(0, 3), Format::Fourth),
    (Release(0, 2), Format::Third),
];

impl Format {
    /// All formats, oldest first.
    pub const ALL: [Self; 14] = [
        Self::First,
        Self::Second,
        Self::Third,
        Self::Fourth,
        Self::Fifth,
        Self::Sixth,
        Self::Seventh,
        Self::Eighth,
        Self::Ninth,
        Self::Tenth,
        Self::Eleventh,
        Self::Twelfth,
        Self::Thirteenth,
        Self::Fourteenth,
    ];
    /// The newest format, which can express every value.
    pub const NEWEST: Self = Self::Fourteenth;

    /// The version byte of this format. `first` is the version byte of the first format.
    pub const fn version(self, first: u8) -> u8 {
        first + self as u8
    }

    /// The format with the version byte `version`. `first` is the version byte of the first format.
    pub fn of_version(version: u8, first: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.version(first) == version)
    }

    /// The newest format that a program of this version can read. If `version` is empty or invalid, the result is
    /// [`Self::Second`], as for the oldest releases.
    pub fn of_program(version: &str) -> Self {
        let release = Release::of(version);
        let newest = SINCE.into_iter().find(|(since, _)| release >= *since);
        newest.map_or(Self::Second, |(_, format)| format)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_version_determines_the_newest_readable_format() {
        for old in ["", "0.1.0", "0.1.9", "x"] {
            assert_eq!(Format::of_program(old), Format::Second, "{old}");
        }
        assert_eq!(Format::of_program("0.2.0"), Format::Third);
        assert_eq!(Format::of_program("0.3.9"), Format::Fourth);

        assert_eq!(Format::of_program("0.4.2"), Format::Fifth);
        assert_eq!(Format::of_program("0.5.2"), Format::Sixth);
        assert_eq!(Format::of_program("0.6.0"), Format::Seventh);
        assert_eq!(Format::of_program("0.7.0"), Format::Eighth);
        assert_eq!(Format::of_program("0.8.0"), Format::Ninth);
        assert_eq!(Format::of_program("0.9.0"), Format::Tenth);
        assert_eq!(Format::of_program("0.10.0"), Format::Eleventh);
        assert_eq!(Format::of_program("0.11.0"), Format::Twelfth);
        assert_eq!(Format::of_program("0.12.0"), Format::Thirteenth);
        for new in ["0.13.0-rc.1", "1.0.0", env!("CARGO_PKG_VERSION")] {
            assert_eq!(Format::of_program(new), Format::NEWEST, "{new}");
        }
    }
}
