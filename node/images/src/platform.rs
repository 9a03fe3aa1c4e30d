//! The platforms of images and machines.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use swarm_model::ordering::IntoMap as _;

use crate::Error;

/// An operating system and an architecture, with the names of Go and Docker: `linux/arm/v7`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct Platform {
    /// The operating system, such as `linux`.
    #[serde(default)]
    pub os: String,
    /// The architecture, such as `amd64`.
    #[serde(default)]
    pub architecture: String,
    /// The variant of the architecture, such as `v7`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub variant: Option<String>,
}

/// Maps each kernel architecture to the platforms that a node can have on it. The usual platform comes first.
/// There can be several platforms, because a 64-bit kernel may run a 32-bit build of `swarm`, and because only
/// a node knows the level of its processor.
const MACHINES: [(&str, &[&str]); 9] = [
    ("x86_64", &["linux/amd64", "linux/amd64/v4", "linux/386"]),
    ("i686", &["linux/386"]),
    ("aarch64", &["linux/arm64", "linux/arm/v7"]),
    ("armv8l", &["linux/arm/v7"]),
    ("armv7l", &["linux/arm/v7"]),
    ("armv6l", &["linux/arm/v6"]),
    ("riscv64", &["linux/riscv64"]),
    ("ppc64le", &["linux/ppc64le"]),
    ("s390x", &["linux/s390x"]),
];

/// The kernel architectures that cannot run an image with the platforms `offered`. The result maps each such
/// architecture to the platform that the architecture needs.
pub fn machines_without(offered: &[Platform]) -> BTreeMap<String, String> {
    let can_run = |platform: &&str| {
        let platform: Result<Platform, _> = platform.parse();
        // An image that declares no platform fits every machine.
        let fits =
            |here: Platform| offered.iter().any(|it| it.os.is_empty() || here.suits(it).is_some());
        platform.is_ok_and(fits)
    };
    let without = MACHINES.into_iter().filter(|(_, platforms)| !platforms.iter().any(can_run));
    without.map(|(machine, platforms)| (machine.to_owned(), platforms[0].to_owned())).into_map()
}

/// The microarchitecture level of this processor, as the x86-64 psABI defines it.
#[cfg(target_arch = "x86_64")]
fn amd64_level() -> u32 {
    macro_rules! has {
        ($($feature:tt)*) => { $(std::arch::is_x86_feature_detected!($feature))&&* };
    }
    let levels = [
        has!("cmpxchg16b" "popcnt" "sse3" "ssse3" "sse4.1" "sse4.2"),
        has!("avx" "avx2" "bmi1" "bmi2" "f16c" "fma" "lzcnt" "movbe" "xsave"),
        has!("avx512f" "avx512bw" "avx512cd" "avx512dq" "avx512vl"),
    ];
    1 + levels.into_iter().take_while(|has| *has).map(u32::from).sum::<u32>()
}

#[cfg(not(target_arch = "x86_64"))]
fn amd64_level() -> u32 {
    1
}

impl Platform {
    /// The usual platform of a machine that `uname -m` calls `machine`.
    pub(crate) fn of_machine(machine: &str) -> Self {
        let known = MACHINES.iter().find(|it| it.0 == machine).and_then(|it| it.1[0].parse().ok());
        let (os, architecture) = ("linux".to_owned(), machine.to_owned());
        known.unwrap_or(Self { os, architecture, variant: None })
    }

    /// The platform of this machine.
    pub fn here() -> Self {
        let (architecture, variant) = match std::env::consts::ARCH {
            "x86_64" => ("amd64", None),
            "x86" => ("386", None),
            "aarch64" => ("arm64", Some("v8")),
            "arm" => ("arm", Some("v7")),
            "powerpc64" => ("ppc64le", None),
            other => (other, None),
        };
        let variant = variant.map(str::to_owned);
        Self { os: "linux".to_owned(), architecture: architecture.to_owned(), variant }
    }

    /// The 32-bit platform that this platform falls back to, as in containerd.
    pub(crate) fn fallback(&self) -> Option<Self> {
        let (architecture, variant) = match self.architecture.as_str() {
            "amd64" => ("386", None),
            "arm64" => ("arm", Some("v7".to_owned())),
            _other => return None,
        };
        Some(Self { os: self.os.clone(), architecture: architecture.to_owned(), variant })
    }

    /// Whether this machine runs an image for `offered`, if necessary as its 32-bit fallback.
    pub(crate) fn runs(&self, offered: &Self) -> bool {
        self.suits(offered).is_some() || self.fallback().is_some_and(|other| other.runs(offered))
    }

    /// Whether the kernel starts this platform's programs with QEMU. `handlers` is the directory of `binfmt_misc`.
    /// Only a handler with the flag F works in a container, which does not have the emulator's file.
    pub(crate) fn is_emulated(&self, handlers: &std::path::Path) -> bool {
        let machine = match self.architecture.as_str() {
            "amd64" => "x86_64",
            "386" => "i386",
            "arm64" => "aarch64",
            same @ ("arm" | "riscv64" | "ppc64le" | "s390x") => same,
            _other => return false,
        };
        let handler =
            std::fs::read_to_string(handlers.join(format!("qemu-{machine}"))).unwrap_or_default();
        let is_fixed =
            |line: &str| line.strip_prefix("flags:").is_some_and(|flags| flags.contains('F'));
        handler.starts_with("enabled") && handler.lines().any(is_fixed)
    }

    /// How suitable an image for `offered` is for this machine: higher is better, `None` is unsuitable.
    pub(crate) fn suits(&self, offered: &Self) -> Option<u32> {
        self.suits_at(amd64_level(), offered)
    }

    /// Like `suits`, for a processor of the microarchitecture `level`. Plain `amd64` runs every level up to that
    /// one, but prefers the lowest: all nodes then run the same layers, and can copy them from each other.
    fn suits_at(&self, level: u32, offered: &Self) -> Option<u32> {
        if self.os != offered.os || self.architecture != offered.architecture {
            return None;
        }
        let version = offered.version();
        match self.architecture == "amd64" && self.variant.is_none() {
            true => (version <= level).then(|| level + 1 - version),
            false => (version <= self.version()).then_some(version),
        }
    }

    /// The version number of the variant. Without a variant, the number is 8 for `arm64`, 7 for `arm`, and 1 for
    /// all other architectures.
    fn version(&self) -> u32 {
        let digits = self.variant.as_deref().unwrap_or_default().trim_start_matches('v');
        let usual = match self.architecture.as_str() {
            "arm64" => 8,
            "arm" => 7,
            _other => 1,
        };
        digits.split('.').next().and_then(|digits| digits.parse().ok()).unwrap_or(usual)
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        match &self.variant {
            Some(variant) => write!(f, "/{variant}"),
            None => Ok(()),
        }
    }
}

impl FromStr for Platform {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut parts = text.split('/').map(str::to_owned);
        let parsed = (parts.next(), parts.next(), parts.next(), parts.next());
        match parsed {
            (Some(os), Some(architecture), variant, None)
                if ![Some(&os), Some(&architecture), variant.as_ref()]
                    .contains(&Some(&String::new())) =>
            {
                Ok(Self { os, architecture, variant })
            }
            _ => Err(Error::BadPlatform { text: text.chars().take(100).collect() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_enabled_handler_with_its_emulator_loaded_counts() {
        let dir = tempfile::tempdir().expect("a directory");
        let arm: Platform = "linux/arm64".parse().expect("a platform");
        assert!(!arm.is_emulated(dir.path()));
        for (state, flags, expect) in
            [("enabled", "POCF", true), ("enabled", "OC", false), ("disabled", "F", false)]
        {
            let text = format!("{state}\ninterpreter /usr/bin/qemu\nflags: {flags}\noffset 0\n");
            std::fs::write(dir.path().join("qemu-aarch64"), text).expect("is written");
            assert_eq!(arm.is_emulated(dir.path()), expect, "{state} {flags}");
        }
    }

    #[test]
    fn machines_that_may_run_an_image_are_not_excluded() {
        let without = |offered: &[&str]| {
            let offered: Vec<_> = offered.iter().map(|text| text.parse().unwrap()).collect();
            machines_without(&offered).into_keys().collect::<Vec<_>>().join(" ")
        };
        let others = "ppc64le riscv64 s390x";
        assert_eq!(
            without(&["linux/amd64"]),
            format!("aarch64 armv6l armv7l armv8l i686 {others}")
        );
        assert_eq!(
            without(&["linux/amd64", "linux/arm64"]),
            format!("armv6l armv7l armv8l i686 {others}")
        );
        assert_eq!(without(&["linux/arm/v7"]), format!("armv6l i686 {others} x86_64"));
        assert_eq!(
            machines_without(&[Platform::default()]),
            BTreeMap::new(),
            "an image without a platform excludes no machine"
        );
        assert_eq!(machines_without(&["linux/386".parse().unwrap()])["armv7l"], "linux/arm/v7");
    }

    #[test]
    fn a_64_bit_machine_runs_32_bit_images_of_its_family() {
        let runs = |here: &str, offered: &str| {
            here.parse::<Platform>().unwrap().runs(&offered.parse().unwrap())
        };
        assert!(runs("linux/amd64", "linux/386") && runs("linux/arm64/v8", "linux/arm/v6"));
        assert!(!runs("linux/386", "linux/amd64") && !runs("linux/amd64", "linux/arm/v7"));
    }

    #[test]
    fn the_best_platform_for_a_machine_is_chosen() {
        let suits = |here: &str, offered: &str| {
            here.parse::<Platform>().unwrap().suits_at(2, &offered.parse().unwrap())
        };
        assert_eq!(suits("linux/arm/v7", "linux/arm/v6"), Some(6));
        assert_eq!(suits("linux/arm/v7", "linux/arm/v7"), Some(7));
        assert_eq!(suits("linux/arm/v7", "linux/arm"), Some(7));
        assert_eq!(suits("linux/arm/v6", "linux/arm/v7"), None);
        assert_eq!(suits("linux/arm64/v8", "linux/arm64"), Some(8));
        assert_eq!(suits("linux/amd64", "linux/amd64/v3"), None);
        assert_eq!(suits("linux/amd64", "linux/amd64/v2"), Some(1));
        assert_eq!(suits("linux/amd64", "linux/amd64"), Some(2));
        assert!(!machines_without(&["linux/amd64/v3".parse().unwrap()]).contains_key("x86_64"));
        assert_eq!(suits("linux/amd64", "windows/amd64"), None);
        assert_eq!(suits("linux/amd64", "linux/arm64"), None);
        for text in ["", "linux", "linux/", "a/b/c/d", "linux/arm/"] {
            assert!(text.parse::<Platform>().is_err(), "{text}");
        }
    }
}
