//! The file `adoption.json` in the data directory: what an adoption has done, or was about to do.
//!
//! Each entry is durable before its step begins. The file has no settings and no secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_model::id::ObjectId;

use crate::exit::Failure;

/// The constraint that stops a global service of Docker. No node has this label.
pub(super) const HOLD: &str = "node.labels.swarm.adopted==true";

/// How far a container or service has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Step {
    /// The node may have a container of that name, which has never run.
    Prepared,
    /// Docker may have stopped it.
    Stopped,
    /// It may run on the node.
    Started,
    Done,
}

/// How Docker ran a container or service before the adoption.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub(super) enum Before {
    Container { runs: bool, revival: Option<Revival> },
    Replicated { replicas: u64 },
    Global { runs: bool },
}

/// A restart policy with which Docker's daemon starts a container again even after a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Revival {
    Always,
    /// With the maximum number of retries; 0 has no limit.
    OnFailure(u64),
}

impl Revival {
    pub(super) fn of(policy: &Value) -> Option<Self> {
        match policy["Name"].as_str()? {
            "always" => Some(Self::Always),
            "on-failure" => {
                Some(Self::OnFailure(policy["MaximumRetryCount"].as_u64().unwrap_or(0)))
            }
            _ => None,
        }
    }

    /// The policy itself, or the one for a container that has to stay stopped.
    pub(super) fn policy(self, runs: bool) -> Value {
        match (self, runs) {
            (Self::Always, true) => json!({ "Name": "always" }),
            (Self::OnFailure(count), true) => {
                json!({ "Name": "on-failure", "MaximumRetryCount": count })
            }
            (Self::Always, false) => json!({ "Name": "unless-stopped" }),
            (Self::OnFailure(_), false) => json!({ "Name": "no" }),
        }
    }

    fn option(self) -> String {
        match self {
            Self::Always => "always".to_owned(),
            Self::OnFailure(count) => format!("on-failure:{count}"),
        }
    }
}

impl Before {
    pub(super) fn runs(self) -> bool {
        match self {
            Self::Container { runs, .. } | Self::Global { runs } => runs,
            Self::Replicated { replicas } => replicas > 0,
        }
    }

    /// The commands that return `name` to this state.
    pub(super) fn commands(self, name: &str) -> Vec<String> {
        let mut commands = Vec::new();
        if let Self::Container { revival: Some(revival), .. } = self {
            commands.push(format!("docker update --restart {} {name}", revival.option()));
        }
        commands.extend(self.runs().then(|| match self {
            Self::Container { .. } => format!("docker start {name}"),
            Self::Replicated { replicas } => format!("docker service scale {name}={replicas}"),
            Self::Global { .. } => format!("docker service update --constraint-rm {HOLD} {name}"),
        }));
        commands
    }
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Progress {
    pub(super) step: Step,
    pub(super) before: Before,
}

impl Progress {
    /// Whether it is interrupted in the pause.
    pub(super) fn is_switching(self) -> bool {
        matches!(self.step, Step::Stopped | Step::Started)
    }
}

/// The complete copy of a volume.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Copied {
    /// The cluster's volume.
    pub(super) volume: ObjectId,
    /// The copy has all of Docker's writes before this time.
    pub(super) at: Duration,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Journal {
    #[serde(skip)]
    path: PathBuf,
    /// The node's id of each copied image, by Docker's id.
    pub(super) images: BTreeMap<String, String>,
    /// By Docker's name.
    pub(super) volumes: BTreeMap<String, Copied>,
    /// Docker's ids of the copied secrets.
    pub(super) secrets: BTreeSet<String>,
    /// The containers and services, by name.
    pub(super) workloads: BTreeMap<String, Progress>,
}

impl Journal {
    /// Reads the journal, which is empty before the first adoption.
    pub(super) fn open(data_dir: &Path) -> Result<Self, Failure> {
        let path = data_dir.join("adoption.json");
        match swarm_file::read(&path).and_then(|text| Ok(serde_json::from_slice::<Self>(&text)?)) {
            Ok(journal) => Ok(Self { path, ..journal }),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Ok(Self { path, ..Self::default() })
            }
            Err(error) => Err(Failure::failed(format!("cannot read {}: {error}", path.display()))),
        }
    }

    pub(super) fn save(&self) -> Result<(), Failure> {
        let text = json!(self).to_string();
        swarm_file::write(&self.path, text.as_bytes()).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", self.path.display()))
        })
    }

    pub(super) fn step(&self, name: &str) -> Option<Step> {
        self.workloads.get(name).map(|it| it.step)
    }

    /// Notes that `name` has come at least to `step`.
    pub(super) fn advance(&mut self, name: &str, before: Before, step: Step) {
        let step = self.step(name).map_or(step, |reached| reached.max(step));
        self.workloads.insert(name.to_owned(), Progress { step, before });
    }

    /// The commands that make Docker run again what the adoptions have stopped.
    pub(super) fn way_back(&self) -> Vec<String> {
        let stopped = self.workloads.iter().filter(|(_, it)| it.step >= Step::Stopped);
        stopped.flat_map(|(name, it)| it.before.commands(name)).collect()
    }
}
