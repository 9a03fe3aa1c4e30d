//! The part of an image's configuration that a container needs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use swarm_model::probe::ProbeTiming;

use crate::manifest::{absent, check_weight};
use crate::{Digest, Platform};

/// The image's defaults for its containers. Field names and JSON are Docker's.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageConfig {
    /// The program and its first arguments.
    #[serde(deserialize_with = "absent", skip_serializing_if = "Vec::is_empty")]
    pub entrypoint: Vec<String>,
    /// The arguments after the entry point, or the program itself if there is no entry point.
    #[serde(deserialize_with = "absent", skip_serializing_if = "Vec::is_empty")]
    pub cmd: Vec<String>,
    /// `NAME=value`.
    #[serde(deserialize_with = "absent", skip_serializing_if = "Vec::is_empty")]
    pub env: Vec<String>,
    /// `user`, `uid`, `user:group` or `uid:gid`; empty is root.
    #[serde(deserialize_with = "absent", skip_serializing_if = "String::is_empty")]
    pub user: String,
    /// The working directory; empty is `/`.
    #[serde(deserialize_with = "absent", skip_serializing_if = "String::is_empty")]
    pub working_dir: String,
    /// The stop signal, by name or number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop_signal: Option<String>,
    /// The health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub healthcheck: Option<Healthcheck>,
    /// Directories whose content should outlive a container.
    #[serde(with = "keys", skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
    /// Ports on which the program listens: `80/tcp`.
    #[serde(with = "keys", skip_serializing_if = "BTreeSet::is_empty")]
    pub exposed_ports: BTreeSet<String>,
    /// Labels.
    #[serde(deserialize_with = "absent", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The shell that runs commands in shell form, such as `RUN make all`.
    #[serde(deserialize_with = "absent", skip_serializing_if = "Vec::is_empty")]
    pub shell: Vec<String>,
    /// Instructions for images that are built from this one.
    #[serde(deserialize_with = "absent", skip_serializing_if = "Vec::is_empty")]
    pub on_build: Vec<String>,
}

/// A health check, as in `HEALTHCHECK`. A time of 0 means Docker's default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Healthcheck {
    /// `NONE`; or `CMD` followed by a program and its arguments; or `CMD-SHELL` followed by a shell command.
    #[serde(deserialize_with = "absent")]
    pub test: Vec<String>,
    /// Time between two checks.
    #[serde(with = "nanoseconds", skip_serializing_if = "Duration::is_zero")]
    pub interval: Duration,
    /// Time limit of a check.
    #[serde(with = "nanoseconds", skip_serializing_if = "Duration::is_zero")]
    pub timeout: Duration,
    /// Time after the start in which failures do not count.
    #[serde(with = "nanoseconds", skip_serializing_if = "Duration::is_zero")]
    pub start_period: Duration,
    /// Time between two checks during the start period.
    #[serde(with = "nanoseconds", skip_serializing_if = "Duration::is_zero")]
    pub start_interval: Duration,
    /// Number of consecutive failures after which the container is unhealthy.
    pub retries: u32,
}

impl Healthcheck {
    /// The settings of the check. Those that the image leaves unset are 0.
    pub fn timing(&self) -> ProbeTiming {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or_default();
        ProbeTiming {
            interval_ms: millis(self.interval),
            timeout_ms: millis(self.timeout),
            retries: self.retries,
            start_period_ms: millis(self.start_period),
            start_interval_ms: millis(self.start_interval),
        }
    }
}

/// An image's configuration file, with the fields that this crate reads.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct ConfigFile {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) created: Option<String>,
    #[serde(flatten)]
    pub(crate) platform: Platform,
    #[serde(default, deserialize_with = "absent")]
    pub(crate) config: ImageConfig,
    pub(crate) rootfs: RootFs,
}

/// The length of the longest time or platform that lists show. They repeat it for each step or image.
pub(crate) const SHORT_MAX: usize = 64;

/// The objects of a configuration file, by their JSON pointers, and the keys that are read in each.
const KEYS: [(&str, &str); 4] = [
    ("", "created os architecture variant config rootfs"),
    ("/rootfs", "type diff_ids"),
    (
        "/config",
        "Entrypoint Cmd Env User WorkingDir StopSignal Healthcheck Volumes ExposedPorts Labels \
         Shell OnBuild",
    ),
    ("/config/Healthcheck", "Test Interval Timeout StartPeriod StartInterval Retries"),
];

impl ConfigFile {
    /// Parses a configuration file. Go ignores the case of keys, so some tools write `cmd` or `HealthCheck`.
    pub(crate) fn read(bytes: &[u8]) -> serde_json::Result<Self> {
        check_weight(bytes).map_err(serde::de::Error::custom)?;
        let mut file: Value = serde_json::from_slice(bytes)?;
        for (pointer, keys) in KEYS {
            let object = file.pointer_mut(pointer).and_then(Value::as_object_mut);
            let Some(object) = object else { continue };
            for key in keys.split(' ') {
                if object.get(key).is_some_and(|value| !value.is_null()) {
                    continue;
                }
                let mut all = object.iter();
                let other =
                    all.find(|(it, value)| it.eq_ignore_ascii_case(key) && !value.is_null());
                if let Some(value) = other.map(|(_key, value)| value.clone()) {
                    object.insert(key.to_owned(), value);
                }
            }
        }
        serde_json::from_value(file)
    }
}

/// The digests of an image's uncompressed layers, the lowest one first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RootFs {
    #[serde(rename = "type", default)]
    pub(crate) kind: String,
    #[serde(deserialize_with = "absent")]
    pub(crate) diff_ids: Vec<Digest>,
}

/// Serde support for sets that are stored as JSON objects with empty values.
mod keys {
    use super::*;

    pub(super) fn serialize<S: Serializer>(
        keys: &BTreeSet<String>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_map(keys.iter().map(|key| (key, BTreeMap::<(), ()>::new())))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<BTreeSet<String>, D::Error> {
        let map: BTreeMap<String, serde::de::IgnoredAny> = absent(from)?;
        Ok(map.into_keys().collect())
    }
}

mod nanoseconds {
    use super::*;

    pub(super) fn serialize<S: Serializer>(time: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        let nanoseconds: i64 = absent(from)?;
        Ok(Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_case_of_keys_is_ignored_but_not_that_of_labels() {
        let text = br#"{"OS":"linux","Config":{"cmd":["a"],"Cmd":null,"user":"b","User":"c",
            "labels":{"cmd":"d"},"HealthCheck":{"test":["NONE"]}},"RootFS":{"Diff_IDs":[]}}"#;
        let ConfigFile { platform, config, .. } = ConfigFile::read(text).unwrap();
        assert_eq!((platform.os.as_str(), config.user.as_str()), ("linux", "c"));
        assert_eq!((config.cmd, config.labels["cmd"].as_str()), (vec!["a".to_owned()], "d"));
        assert_eq!(config.healthcheck.unwrap().test, ["NONE"]);
    }

    #[test]
    fn a_configuration_reads_as_docker_writes_it() {
        let text = r#"{"architecture":"arm","os":"linux","variant":"v7","created":"2025-01-01T00:00:00Z",
            "config":{"Entrypoint":["/run.sh"],"Cmd":null,"Env":["A=b"],"User":"999:999","Labels":null,
            "Volumes":{"/data":{}},"ExposedPorts":{"80/tcp":{},"53/udp":{}},"WorkingDir":"/data","Unknown":7,
            "Healthcheck":{"Test":["CMD","true"],"Interval":30000000000,"Retries":3},"StopSignal":"SIGQUIT"},
            "rootfs":{"type":"layers","diff_ids":[]},"history":[{"created_by":"x"}]}"#;
        let file: ConfigFile = serde_json::from_str(text).unwrap();
        assert_eq!(file.platform.to_string(), "linux/arm/v7");
        let config = file.config;
        assert_eq!(config.entrypoint, ["/run.sh"]);
        assert!(config.cmd.is_empty() && config.labels.is_empty());
        assert_eq!(config.volumes, BTreeSet::from(["/data".to_owned()]));
        assert_eq!(config.exposed_ports.len(), 2);
        assert_eq!(config.stop_signal.as_deref(), Some("SIGQUIT"));
        let check = config.healthcheck.clone().unwrap();
        assert_eq!((check.interval, check.retries), (Duration::from_secs(30), 3));
        let again = serde_json::to_string(&config).unwrap();
        assert_eq!(serde_json::from_str::<ImageConfig>(&again).unwrap(), config);
        assert!(again.contains(r#""Volumes":{"/data":{}}"#), "{again}");
        for none in
            [r#"{"rootfs":{"diff_ids":null}}"#, r#"{"config":null,"rootfs":{"diff_ids":[]}}"#]
        {
            let file: ConfigFile = serde_json::from_str(none).unwrap();
            assert_eq!(file.config, ImageConfig::default());
        }
    }
}
