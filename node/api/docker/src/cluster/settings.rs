//! Translates the settings of a swarm between Docker's form and the cluster's spec. Settings that only Docker's
//! API has are kept in a [`Record`], which the cluster stores in a config. Pure.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde::Deserialize;
use serde_json::{Value, json};
use swarm_model::cluster::{Cluster, ClusterSpec};
use swarm_model::node::Availability;
use swarm_native::types::CaStatus;
use swarm_network::frames_port::for_frames;

use super::pool::Pool;
use super::record::{Phase, Record, Stored};
use crate::body::is_set;
use crate::error::Error;
use crate::spec::millis;

/// The `ListenAddr` that clients send by default.
const LISTEN_DEFAULT: &str = "0.0.0.0:2377";

/// The body of `init`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Init {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    data_path_port: u16,
    force_new_cluster: bool,
    auto_lock_managers: bool,
    availability: String,
    default_addr_pool: Vec<String>,
    subnet_size: u8,
    spec: Spec,
}

/// The body of `update`. A missing field keeps its value.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Spec {
    name: String,
    labels: Option<BTreeMap<String, String>>,
    orchestration: Orchestration,
    raft: Raft,
    dispatcher: BTreeMap<String, Value>,
    #[serde(rename = "CAConfig")]
    ca_config: CaConfig,
    task_defaults: BTreeMap<String, Value>,
    encryption_config: Encryption,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Orchestration {
    task_history_retention_limit: Option<u32>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Raft {
    snapshot_interval: u64,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct CaConfig {
    node_cert_expiry: i64,
    force_rotate: Option<u64>,
    /// The remaining fields: external CAs, and the certificate and key of a CA that the client supplies.
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Encryption {
    auto_lock_managers: Option<bool>,
}

impl Init {
    /// Whether the request turns autolock on.
    pub(super) fn locks(&self) -> bool {
        self.auto_lock_managers || self.spec.locks() == Some(true)
    }

    /// Applies the request to `spec`, for a node with the address `own`. Returns the new record, and the node's
    /// availability if the request sets one.
    ///
    /// # Errors
    /// When a setting is invalid, or is unsupported and too important to be ignored.
    pub(super) fn apply(
        self,
        spec: &mut ClusterSpec,
        own: SocketAddr,
        mut warnings: Vec<String>,
    ) -> Result<(Record, Option<Availability>), Error> {
        if self.force_new_cluster {
            return Err(Error::unsupported("ForceNewCluster", ": use `swarm recover`"));
        }
        let port = for_frames(own).port();
        if ![0, port].contains(&self.data_path_port) {
            let hint =
                format!(": networks use UDP port {port}, which is derived from the cluster port");
            return Err(Error::unsupported("another DataPathPort", &hint));
        }
        let same = [String::new(), own.to_string(), own.ip().to_string()];
        let listens = [LISTEN_DEFAULT.to_owned(), format!("0.0.0.0:{}", own.port())];
        for (field, given, also) in [
            ("ListenAddr", &self.listen_addr, &listens[..]),
            ("AdvertiseAddr", &self.advertise_addr, &[]),
            ("DataPathAddr", &self.data_path_addr, &[]),
        ] {
            if !same.contains(given) && !also.contains(given) {
                warnings
                    .push(format!("{field} {given} has no effect: the node's address is {own}"));
            }
        }
        let availability = Some(&self.availability).filter(|it| !it.is_empty());
        let availability = availability.map(|it| it.parse::<Availability>()).transpose();
        let availability =
            availability.map_err(|why| Error::invalid(format!("Availability: {why}")))?;
        let pool = Some(Pool::new(&self.default_addr_pool, self.subnet_size)?);
        let mut record = Record { phase: Phase::Initialised, pool, warnings, ..Record::default() };
        self.spec.apply(spec, &mut record)?;
        Ok((record, availability))
    }
}

impl Spec {
    /// The wanted state of autolock, if the request names one.
    pub(super) fn locks(&self) -> Option<bool> {
        self.encryption_config.auto_lock_managers
    }

    /// Applies the settings to the cluster's spec. Settings without a field in the spec are stored in `record`.
    ///
    /// # Errors
    /// When a setting is invalid, or is unsupported and too important to be ignored.
    pub(super) fn apply(self, spec: &mut ClusterSpec, record: &mut Record) -> Result<(), Error> {
        if let Some((field, _)) = self.ca_config.others.iter().find(|(_, value)| is_set(value)) {
            let hint = ": the cluster creates its own CA";
            return Err(Error::unsupported(&format!("CAConfig.{field}"), hint));
        }
        if !matches!(&*self.name, "" | "default") {
            return Err(Error::invalid("the name of a swarm is always \"default\""));
        }
        let limit = self.orchestration.task_history_retention_limit;
        spec.task_history_limit = limit.unwrap_or(spec.task_history_limit);
        if self.raft.snapshot_interval > 0 {
            spec.snapshot_interval = self.raft.snapshot_interval;
        }
        if self.ca_config.node_cert_expiry > 0 {
            spec.cert_expiry_ms = millis(self.ca_config.node_cert_expiry);
        }
        spec.validate().map_err(|error| Error::invalid(error.to_string()))?;
        record.force_rotate = self.ca_config.force_rotate.unwrap_or(record.force_rotate);
        if let Some(labels) = self.labels {
            record.labels = labels;
        }
        for (section, fields) in [
            ("Raft", self.raft.others),
            ("Dispatcher", self.dispatcher),
            ("TaskDefaults", self.task_defaults),
        ] {
            for (field, value) in fields {
                let path = format!("{section}.{field}");
                record.unused.remove(&path);
                record.unused.extend(is_set(&value).then_some((path, value)));
            }
        }
        Ok(())
    }
}

/// The version of the swarm: the cluster's version or the record's, whichever is newer.
pub(super) fn version(cluster: &Cluster, stored: &Stored) -> u64 {
    cluster.meta.version.0.max(stored.version.unwrap_or_default())
}

/// The swarm in Docker's form, without its tokens. `own` is the address of this node.
pub(super) fn to_docker(
    cluster: &Cluster,
    stored: &Stored,
    ca: &CaStatus,
    own: SocketAddr,
) -> Value {
    let (spec, record) = (&cluster.spec, &stored.record);
    let pool = record.pool.clone().unwrap_or_else(Pool::native);
    let mut shown = json!({
        "ID": cluster.id,
        "Version": { "Index": version(cluster, stored) },
        "CreatedAt": cluster.meta.created_at,
        "UpdatedAt": cluster.meta.updated_at,
        "Spec": {
            "Name": "default",
            "Labels": record.labels,
            "Orchestration": { "TaskHistoryRetentionLimit": spec.task_history_limit },
            "Raft": { "SnapshotInterval": spec.snapshot_interval },
            "Dispatcher": {},
            "CAConfig": {
                "NodeCertExpiry": spec.cert_expiry_ms.saturating_mul(1_000_000),
                "ForceRotate": record.force_rotate,
            },
            "TaskDefaults": {},
            "EncryptionConfig": { "AutoLockManagers": false },
        },
        "TLSInfo": { "TrustRoot": ca.certificate },
        "RootRotationInProgress": ca.is_being_replaced,
        "DefaultAddrPool": pool.ranges,
        "SubnetSize": pool.size,
        "DataPathPort": for_frames(own).port(),
    });
    for (path, value) in &record.unused {
        if let Some((section, field)) = path.split_once('.')
            && let Some(Value::Object(fields)) = shown["Spec"].get_mut(section)
        {
            fields.insert(field.to_owned(), value.clone());
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::parse;

    fn init(body: &str) -> Result<(ClusterSpec, Record), Error> {
        let (request, mut spec) = (parse::<Init>(body.as_bytes())?, ClusterSpec::default());
        let own = "192.0.2.7:2377".parse().expect("is an address");
        let (record, _availability) = request.value.apply(&mut spec, own, request.warnings)?;
        Ok((spec, record))
    }

    #[test]
    fn a_plain_init_keeps_the_settings_and_causes_no_warning() {
        let body = r#"{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"192.0.2.7","DataPathPort":0,
            "Spec":{"Labels":null,"Orchestration":{},"Raft":{"ElectionTick":0,"HeartbeatTick":0},"Dispatcher":{},
            "CAConfig":{},"TaskDefaults":{},"EncryptionConfig":{"AutoLockManagers":false}},"SubnetSize":24}"#;
        let (spec, record) = init(body).expect("is valid");
        assert_eq!((spec, record.warnings()), (ClusterSpec::default(), vec![]));
    }

    #[test]
    fn each_setting_is_applied_named_in_a_warning_or_refused() {
        let body = r#"{"AdvertiseAddr":"eth1","Spec":{"Orchestration":{"TaskHistoryRetentionLimit":0},
            "Raft":{"SnapshotInterval":5000,"ElectionTick":3},"CAConfig":{"NodeCertExpiry":7200000000000}}}"#;
        let (spec, record) = init(body).expect("is valid");
        let applied = (spec.task_history_limit, spec.snapshot_interval, spec.cert_expiry_ms);
        assert_eq!(applied, (0, 5000, 7_200_000));
        let warnings = record.warnings();
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(warnings[0].contains("AdvertiseAddr eth1 has no effect"), "{warnings:?}");
        assert!(warnings[1].contains("Spec.Raft.ElectionTick has no effect"), "{warnings:?}");
        for (body, word) in [
            (r#"{"Spec":{"CAConfig":{"ExternalCAs":[{"Protocol":"cfssl"}]}}}"#, "ExternalCAs"),
            (r#"{"Spec":{"Raft":{"SnapshotInterval":1}}}"#, "SnapshotInterval"),
            (r#"{"DataPathPort":4242}"#, "UDP port 4789"),
            (r#"{"ForceNewCluster":true}"#, "swarm recover"),
            (r#"{"Availability":"asleep"}"#, "Availability"),
        ] {
            let error = init(body).expect_err(body);
            assert!(error.message.contains(word), "{}", error.message);
        }
    }
}
