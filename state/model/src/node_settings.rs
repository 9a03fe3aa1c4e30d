//! A node's own settings that `swarm daemon` can change: its names, its TCP port, its labels, its devices, and the
//! resources that are only counted, such as licences.
//!
//! Devices are listed by path, and grouped into classes such as `camera`. The leader only counts the devices of
//! each class. The agent assigns individual devices to tasks.

use std::collections::{BTreeMap, BTreeSet};

use core::net::SocketAddr;
use serde::{Deserialize, Serialize};

use crate::labels::validate_labels;
use crate::ordering::IntoMap as _;
use crate::resources::{DEVICE_PREFIX, Resources};
use crate::spec_error::SpecError;

/// Maximum number of devices per class.
const PATHS_MAX: usize = 64;
/// The longest path of a device, in bytes.
const PATH_MAX: usize = 255;

/// Paths of devices, by class.
pub type Devices = BTreeMap<String, Vec<String>>;

/// The settings, or a change to the settings. In a change, an entry is removed if its value is 0, an empty list of
/// paths or an empty text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Offers {
    /// The amount of each counted resource.
    #[serde(rename = "GenericResources")]
    pub generic: BTreeMap<String, u64>,
    /// The devices of each class, in the order in which they are assigned.
    pub devices: Devices,
    /// Labels for constraints on `engine.labels.KEY`.
    pub labels: BTreeMap<String, String>,
    /// The name of the node; if unset, the host name of the machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The DNS name at which peers reach the node; empty if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise_name: Option<String>,
    /// The port for peers and sites that cannot use UDP; 0 if it was removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listen_tcp: Option<SocketAddr>,
}

impl Offers {
    /// The TCP address of a node that listens on the UDP address `listen`, whose IP address is the default.
    pub fn tcp_address(&self, listen: SocketAddr) -> Option<SocketAddr> {
        let tcp = self.listen_tcp.filter(|it| it.port() != 0)?;
        let is_default = tcp.is_ipv4() && tcp.ip().is_unspecified();
        Some(if is_default { SocketAddr::new(listen.ip(), tcp.port()) } else { tcp })
    }

    /// Applies `changes`. A device class has either a count or paths, so setting one replaces the other.
    #[must_use]
    pub fn changed(&self, changes: &Self) -> Self {
        let mut next = self.clone();
        for (kind, count) in &changes.generic {
            if let Some(class) = kind.strip_prefix(DEVICE_PREFIX) {
                next.devices.remove(class);
            }
            next.generic.insert(kind.clone(), *count);
        }
        for (class, paths) in &changes.devices {
            if !changes.generic.contains_key(&kind_of(class)) {
                next.generic.remove(&kind_of(class));
            }
            next.devices.insert(class.clone(), paths.clone());
        }
        next.labels.extend(changes.labels.clone());
        next.name = changes.name.clone().or(next.name);
        next.listen_tcp = changes.listen_tcp.or(next.listen_tcp);
        next.generic.retain(|_, count| *count > 0);
        next.devices.retain(|_, paths| !paths.is_empty());
        next.labels.retain(|_, value| !value.is_empty());
        next
    }

    /// The amounts that the leader counts, including the number of devices of each class.
    pub fn counts(&self) -> BTreeMap<String, u64> {
        let devices = self.devices.iter();
        let devices = devices.map(|(class, paths)| (kind_of(class), paths.len() as u64));
        self.generic.clone().into_iter().chain(devices).into_map()
    }

    /// Checks the rules that the types cannot express.
    ///
    /// # Errors
    /// When there are too many kinds of resources, a name is invalid, a class has both a number and paths, a path
    /// is invalid or repeated, or a label lacks its key or value.
    pub fn validate(&self) -> Result<(), SpecError> {
        let invalid = |reason| Err(SpecError::new("Devices", reason));
        let mut seen = BTreeSet::new();
        for (class, paths) in &self.devices {
            if self.generic.contains_key(&kind_of(class)) {
                let kind = kind_of(class);
                return invalid(format!("{kind} is counted by its paths: do not set a number"));
            }
            if paths.is_empty() || paths.len() > PATHS_MAX {
                return invalid(format!("class {class} needs 1 to {PATHS_MAX} paths"));
            }
            for path in paths {
                check(path).or_else(&invalid)?;
                if !seen.insert(path) {
                    return invalid(format!("{path} is listed twice"));
                }
            }
        }
        validate_labels("Labels", &self.labels)?;
        if let Some((key, _)) = self.labels.iter().find(|(_, value)| value.is_empty()) {
            return Err(SpecError::new("Labels", format!("{key} has no value: write {key}=VALUE")));
        }
        let resources = Resources { generic: self.counts(), ..Resources::default() };
        resources.validate("GenericResources")
    }
}

/// The name of a device class among the generic resources.
fn kind_of(class: &str) -> String {
    format!("{DEVICE_PREFIX}{class}")
}

/// Refuses text that is not an absolute path, or that would be ambiguous in a list of paths.
fn check(path: &str) -> Result<(), String> {
    let plain = !path.contains(|c: char| c == ',' || c.is_control());
    match path.starts_with('/') && plain && path.len() <= PATH_MAX {
        true => Ok(()),
        false => Err(format!(
            "\"{}\" is not the path of a device: a path begins with /, has no comma, and has at most \
             {PATH_MAX} bytes",
            path.escape_debug()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offers(generic: &[(&str, u64)], devices: &[(&str, &[&str])]) -> Offers {
        let texts = |paths: &[&str]| paths.iter().map(|path| (*path).to_owned()).collect();
        Offers {
            generic: generic.iter().map(|(kind, count)| ((*kind).to_owned(), *count)).collect(),
            devices: devices.iter().map(|(class, it)| ((*class).to_owned(), texts(it))).collect(),
            ..Offers::default()
        }
    }

    fn labelled(labels: &[(&str, &str)]) -> Offers {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Offers { labels: labels.collect(), ..Offers::default() }
    }

    #[test]
    fn a_node_keeps_its_name_until_a_new_one_is_set() {
        let named = |name: &str| Offers { name: Some(name.to_owned()), ..Offers::default() };
        assert_eq!(named("a").changed(&Offers::default()), named("a"));
        assert_eq!(named("a").changed(&named("b")), named("b"));
    }

    #[test]
    fn a_label_stays_until_it_is_set_to_an_empty_value() {
        let before = labelled(&[("gpu", "yes"), ("rack", "7")]);
        let changes = labelled(&[("gpu", ""), ("rack", "8"), ("site", "a")]);
        assert_eq!(before.changed(&changes), labelled(&[("rack", "8"), ("site", "a")]));
        assert_eq!(before.changed(&Offers::default()), before);
    }

    #[test]
    fn devices_are_counted_by_their_paths() {
        let both = offers(&[("licence", 2)], &[("camera", &["/dev/video0", "/dev/video1"])]);
        assert_eq!(both.validate(), Ok(()));
        assert_eq!(both.counts(), offers(&[("device/camera", 2), ("licence", 2)], &[]).generic);
    }

    #[test]
    fn the_last_offer_of_a_device_class_counts() {
        let (counted, listed) =
            (offers(&[("device/camera", 2)], &[]), offers(&[], &[("camera", &["/dev/video0"])]));
        assert_eq!(counted.changed(&listed), listed);
        assert_eq!(listed.changed(&counted), counted);
        assert_eq!(listed.changed(&offers(&[], &[("camera", &[])])), Offers::default());
        assert_eq!(listed.changed(&offers(&[("device/camera", 0)], &[])), Offers::default());
        assert_eq!(listed.changed(&offers(&[("licence", 0)], &[])), listed);
        let more = offers(&[], &[("camera", &["/dev/video1", "/dev/video0"])]);
        assert_eq!(listed.changed(&more), more);
        let twofold = offers(
            &counted.generic.iter().map(|(k, n)| (k.as_str(), *n)).collect::<Vec<_>>(),
            &[("camera", &["/dev/video0"])],
        );
        assert!(Offers::default().changed(&twofold).validate().is_err());
    }

    #[test]
    fn invalid_devices_are_refused_with_the_reason() {
        for (bad, expected) in [
            (offers(&[], &[("camera", &["video0"])]), "begins with /"),
            (offers(&[], &[("camera", &["/dev/a,b"])]), "no comma"),
            (offers(&[], &[("camera", &["/dev/a\n"])]), r"/dev/a\n"),
            (offers(&[], &[("camera", &[])]), "class camera needs 1"),
            (offers(&[], &[("camera", &["/dev/a", "/dev/a"])]), "/dev/a is listed twice"),
            (offers(&[], &[("a", &["/dev/a"]), ("b", &["/dev/a"])]), "/dev/a is listed twice"),
            (offers(&[], &[("a b", &["/dev/a"])]), "\"device/a b\" is not a valid name"),
            (offers(&[("device/a", 1)], &[("a", &["/dev/a"])]), "device/a is counted by its paths"),
            (labelled(&[("a b", "1")]), "\"a b\" is not a valid label key"),
            (labelled(&[("gpu", "")]), "gpu has no value"),
        ] {
            let error = bad.validate().expect_err(expected).to_string();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
