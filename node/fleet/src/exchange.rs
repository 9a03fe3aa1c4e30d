//! The messages between a site's agent and its hub. The site opens both kinds of stream.
//!
//! Later versions only append variants, and both ends skip a control message that they cannot decode. Targets and
//! summaries are JSON inside, so that they can get fields, and an old site still reads the order to upgrade.

use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer, Serialize, Serializer, ser};
use serde_json::Value;
use swarm_manifest::weight::Weight;
use swarm_model::config::Data;
use swarm_model::labels::Labels;

use crate::spec::FleetId;
use crate::summary::{FleetReport, Summary};
use crate::target::{Order, Target};

/// The largest message from a site.
pub const UP_BYTES_MAX: usize = 32 << 10;
/// The most values in a summary: twice what fits into [`SUMMARY_BYTES_MAX`](crate::SUMMARY_BYTES_MAX).
const SUMMARY_VALUES_MAX: usize = 2048;
/// The largest message from a hub.
pub const DOWN_BYTES_MAX: usize = 4 << 20;

/// What a site sends on its control stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Up {
    /// The site's status: the first message, and then after each change.
    Summary(#[serde(serialize_with = "to_json", deserialize_with = "summary")] Box<Summary>),
    /// Asks for a [`Down::Pong`] with this number.
    Ping(u64),
}

/// What a hub sends on a control stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Down {
    /// The newest target: the first message, and then after each change.
    Target(#[serde(serialize_with = "to_json", deserialize_with = "target")] Box<Target>),
    /// The answer to [`Up::Ping`].
    Pong(u64),
}

/// The only request of a release stream.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fetch {
    /// The fleet.
    pub fleet: FleetId,
    /// The digest in the site's order.
    pub digest: String,
    /// The labels in the site's target. The hub answers only while they are current.
    pub labels: Labels,
}

/// The answer to a [`Fetch`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Fetched {
    /// The encoded content, with only the files that this site reads.
    Content(Data),
    /// Why the site cannot use this release.
    Refused(String),
    /// Why the site should ask again later.
    Unavailable(String),
}

fn to_json<S: Serializer>(value: &impl Serialize, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&serde_json::to_string(value).map_err(ser::Error::custom)?)
}

fn target<'de, D: Deserializer<'de>>(from: D) -> Result<Box<Target>, D::Error> {
    from_json(String::deserialize(from)?.as_bytes()).map_err(de::Error::custom)
}

fn summary<'de, D: Deserializer<'de>>(from: D) -> Result<Box<Summary>, D::Error> {
    let text = String::deserialize(from)?;
    if Weight::of_json(text.as_bytes()).values > SUMMARY_VALUES_MAX {
        return Err(de::Error::custom("a summary has too many values"));
    }
    from_json(text.as_bytes()).map_err(de::Error::custom)
}

fn from_json<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    let known = |_newer| serde_json::from_slice(&without_unknown_fleets(text)?);
    serde_json::from_slice(text).or_else(known)
}

/// Leaves out the orders of a target, or the reports of a summary, that only a later version can read.
fn without_unknown_fleets(text: &[u8]) -> serde_json::Result<Vec<u8>> {
    fn reads<T: DeserializeOwned>(value: &Value) -> bool {
        serde_json::from_slice::<T>(value.to_string().as_bytes()).is_ok()
    }
    let mut all: Value = serde_json::from_slice(text)?;
    match all.get_mut("Fleets") {
        Some(Value::Object(orders)) => orders.retain(|_, it| reads::<Order>(it)),
        Some(Value::Array(reports)) => reports.retain(reads::<FleetReport>),
        _ => {}
    }
    serde_json::to_vec(&all)
}
