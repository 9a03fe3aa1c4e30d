//! `swarm update`: changes the settings of the cluster.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use swarm_gate::autolock::request::AutolockRequest;
use swarm_manifest::duration;
use swarm_model::access::OidcSpec;
use swarm_model::cluster::{Cluster, ClusterSpec, DefaultNetwork, WorkerChanges};
use swarm_model::config::Data;
use swarm_model::timing::Timing;
use swarm_model::unknown_variant::UnknownVariant;
use swarm_native::types::{PortInfo, Written};

use crate::client::Client;
use crate::commands::autolock::{self, AutolockOptions};
use crate::commands::guard::Guard;
use crate::commands::routing_options::RoutingOptions;
use crate::commands::text_file;
use crate::exit::{Exit, Failure};
use crate::output;

/// Change the settings of the cluster
///
/// Changes settings that were made with `swarm init`. Voters are the managers that commit every change. There is
/// an odd number of voters, and the cluster works as long as more than half of the voters are available.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarm update --max-voters 3\n  \
    swarm update --acme-email ops@example.org\n  \
    swarm update --api-listen on\n  \
    swarm update --autolock tpm,peers\n  \
    swarm update --default-network isolated\n  \
    swarm update --task-history-limit 2 --cert-expiry 720h")]
pub(crate) struct Update {
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    autolock: AutolockOptions,
    #[command(flatten)]
    guard: Guard,
}

#[derive(Debug, Args)]
struct Changes {
    /// Maximum number of managers that vote: 1, 3, 5 or 7
    #[arg(long, value_name = "N")]
    max_voters: Option<u32>,
    /// Whether services and configs can be changed on workers, too: allow or refuse
    #[arg(long, value_name = "WORD")]
    worker_changes: Option<WorkerChanges>,
    /// How long nodes wait for their leader: auto (by measured round trips), lan, wan or satellite
    #[arg(long, value_name = "WORD", value_parser = pinned_timing)]
    timing: Option<PinnedTiming>,
    /// Network of new services without --network: host (that of their node) or isolated (one of their own)
    #[arg(long, value_name = "WORD")]
    default_network: Option<DefaultNetwork>,
    /// Whether managers serve the APIs to remote users, on the cluster port's number over TCP: on or off
    #[arg(long, value_name = "WORD", value_parser = switch)]
    api_listen: Option<bool>,
    #[command(flatten)]
    oidc: OidcChanges,
    #[command(flatten)]
    routing: RoutingOptions,
    /// Number of ended tasks kept in each slot
    #[arg(long, value_name = "N")]
    task_history_limit: Option<u32>,
    /// Number of log entries between two snapshots
    #[arg(long, value_name = "N")]
    snapshot_interval: Option<u64>,
    /// Validity of node certificates, at least 1h; takes effect at their next renewal
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    cert_expiry: Option<Duration>,
}

#[derive(Debug, Default, PartialEq, Eq, Args)]
struct OidcChanges {
    /// URL of the OpenID Connect provider for `swarm login`, or off; a change ends all logins
    #[arg(long = "oidc-issuer", value_name = "URL")]
    issuer: Option<String>,
    /// Id of the cluster's client at the provider
    #[arg(long = "oidc-client", value_name = "ID")]
    client: Option<String>,
    /// File with the client's secret, if the provider needs one; - reads stdin, and "" removes the secret
    #[arg(long = "oidc-client-secret-file", value_name = "FILE")]
    client_secret: Option<String>,
    /// PEM file with the provider's CA; "" trusts the CAs of the managers' machines
    #[arg(long = "oidc-ca", value_name = "FILE")]
    authorities: Option<String>,
    /// Claim that lists the user's groups, or a path like realm_access.roles [default: groups]
    #[arg(long = "oidc-groups-claim", value_name = "NAME")]
    groups_claim: Option<String>,
}

impl OidcChanges {
    fn applied(&self, old: Option<&OidcSpec>) -> Result<Option<Box<OidcSpec>>, Failure> {
        if self.issuer.as_deref() == Some("off") || old.is_none() && *self == Self::default() {
            return Ok(None);
        }
        if old.is_none() && (self.issuer.is_none() || self.client.is_none()) {
            return Err(Failure::usage(
                "an identity provider needs both --oidc-issuer and --oidc-client",
            ));
        }
        let old = old.cloned().unwrap_or_default();
        Ok(Some(Box::new(OidcSpec {
            issuer: self.issuer.clone().unwrap_or(old.issuer),
            client: self.client.clone().unwrap_or(old.client),
            authorities: match self.authorities.as_deref() {
                None => old.authorities,
                Some("") => String::new(),
                Some(file) => text_file::read(file.as_ref())?,
            },
            groups_claim: self.groups_claim.clone().or(old.groups_claim),
            client_secret: match self.client_secret.as_deref() {
                None => None,
                Some("") => Some(Data::default()),
                Some(file) => Some(Vec::from(text_file::read(file.as_ref())?.trim()).into()),
            },
        })))
    }
}

/// The value of `--timing`; `None` stands for `auto`.
#[derive(Debug, Clone, Copy)]
struct PinnedTiming(Option<Timing>);

pub(crate) fn switch(text: &str) -> Result<bool, UnknownVariant> {
    match text {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err(UnknownVariant { given: text.to_owned(), allowed: "on, off" }),
    }
}

fn pinned_timing(text: &str) -> Result<PinnedTiming, UnknownVariant> {
    if text == "auto" {
        return Ok(PinnedTiming(None));
    }
    let step = text.parse::<Timing>().map(|step| PinnedTiming(Some(step)));
    step.map_err(|error| UnknownVariant { allowed: "auto, lan, wan, satellite", ..error })
}

impl Update {
    /// Changes the settings and shows the id of the cluster.
    ///
    /// # Errors
    /// When a value is invalid, there is nothing to change, or another user changed the settings meanwhile.
    pub(crate) async fn run(self, client: &Client) -> Result<(), Failure> {
        let cluster: Cluster = client.get("/v1/cluster", &[]).await?;
        let Some(request) = self.autolock.request() else {
            return self.store(client, cluster).await;
        };
        if self.changes.merged(&cluster.spec)? != cluster.spec {
            // A refusal of autolock must not leave half of the command done.
            autolock::send(client, &AutolockRequest { dry_run: true, ..request.clone() }).await?;
            self.store(client, cluster).await?;
        } else if self.guard.is_set() {
            return Err(Failure::usage("--if-revision does not apply to --autolock"));
        }
        autolock::change(client, request, false).await
    }

    async fn store(&self, client: &Client, cluster: Cluster) -> Result<(), Failure> {
        let spec = self.changes.applied(&cluster.spec)?;
        let (body, mut version) = (body(&cluster.spec, &spec), cluster.meta.version);
        let written: Written = loop {
            let seen = version.to_string();
            let query = self.guard.query(&[("version", &seen)]);
            let failure = match client.post("/v1/cluster/update", &query, &body).await {
                Err(failure) if failure.exit == Exit::Conflict => failure,
                result => break result?,
            };
            // The leader's own changes, such as new keys, raise the version but leave the settings.
            let now: Cluster = client.get("/v1/cluster", &[]).await?;
            if now.spec != cluster.spec || now.meta.version == version {
                return Err(failure);
            }
            version = now.meta.version;
        };
        output::line(&written.id)?;
        if self.changes.api_listen == Some(true) {
            let port: PortInfo = client.get("/v1/port", &[]).await?;
            output::note(&format!("the APIs are served on {} (TCP)", port.managers.join(", ")));
        }
        if spec.oidc.is_some() && !spec.api_listen {
            output::warning(
                "nobody can log in until the port is open: run `swarm update --api-listen on`",
            );
        } else if spec.oidc.is_some()
            && (spec.oidc != cluster.spec.oidc || !cluster.spec.api_listen)
        {
            output::note(&format!(
                "users log in with: {}",
                super::login::command_line(client).await?
            ));
        }
        Ok(())
    }
}

/// The request that changes `old` to `spec`. It omits the newer settings that do not change: an older node refuses
/// them, and a newer node keeps their values.
fn body(old: &ClusterSpec, spec: &ClusterSpec) -> Value {
    let (mut body, old) = (json!(spec), json!(old));
    if let Some(fields) = body.as_object_mut() {
        let is_newer = |name: &str| matches!(name, "Timing" | "DefaultNetwork" | "ApiListen");
        fields.retain(|name, value| !is_newer(name) || *value != old[name.as_str()]);
        for name in ["Oidc", "Routing"].into_iter().filter(|name| old.get(name).is_some()) {
            fields.entry(name).or_insert(Value::Null);
        }
    }
    body
}

impl Changes {
    /// The settings after applying the options.
    fn merged(&self, old: &ClusterSpec) -> Result<ClusterSpec, Failure> {
        Ok(ClusterSpec {
            task_history_limit: self.task_history_limit.unwrap_or(old.task_history_limit),
            snapshot_interval: self.snapshot_interval.unwrap_or(old.snapshot_interval),
            cert_expiry_ms: self.cert_expiry.map_or(old.cert_expiry_ms, duration::millis),
            max_voters: self.max_voters.unwrap_or(old.max_voters),
            worker_changes: self.worker_changes.unwrap_or(old.worker_changes),
            timing: self.timing.map_or(old.timing, |pinned| pinned.0),
            default_network: self.default_network.unwrap_or(old.default_network),
            api_listen: self.api_listen.unwrap_or(old.api_listen),
            oidc: self.oidc.applied(old.oidc.as_deref())?,
            routing: self.routing.applied(old.routing.as_deref())?,
        })
    }

    /// Like `merged`, but refuses settings that are unchanged or invalid.
    fn applied(&self, old: &ClusterSpec) -> Result<ClusterSpec, Failure> {
        let spec = self.merged(old)?;
        if spec == *old {
            let message = "nothing to change: the cluster already has these settings; `swarm update \
                --help` shows all options";
            return Err(Failure::usage(message));
        }
        spec.validate().map_err(|error| Failure::usage(error.to_string()))?;
        Ok(spec)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    #[derive(Debug, clap::Parser)]
    struct Line {
        #[command(flatten)]
        changes: Changes,
    }

    fn applied(line: &str) -> Result<ClusterSpec, Failure> {
        let line = Line::try_parse_from(line.split(' ')).expect(line);
        line.changes.applied(&ClusterSpec::default())
    }

    #[test]
    fn a_request_has_the_newer_settings_only_if_they_change() {
        let newer = |line: &str| {
            let body = body(&ClusterSpec::default(), &applied(line).expect(line));
            ["Timing", "DefaultNetwork"].map(|name| body.get(name).is_some())
        };
        assert_eq!(newer("update --max-voters 3"), [false, false]);
        assert_eq!(newer("update --timing wan --default-network isolated"), [true, true]);
        let set = applied("update --timing wan --default-network isolated --api-listen on")
            .expect("valid");
        assert_eq!(body(&set, &ClusterSpec::default()), json!(ClusterSpec::default()));
    }

    #[test]
    fn absent_options_change_nothing_and_invalid_ones_are_refused() {
        let changed =
            ClusterSpec { max_voters: 3, cert_expiry_ms: 7_200_000, ..Default::default() };
        assert_eq!(applied("update --max-voters 3 --cert-expiry 2h"), Ok(changed));
        let refusing = ClusterSpec { worker_changes: WorkerChanges::Refuse, ..Default::default() };
        assert_eq!(applied("update --worker-changes refuse"), Ok(refusing));
        let pinned = ClusterSpec { timing: Some(Timing::Wan), ..Default::default() };
        assert_eq!(applied("update --timing wan"), Ok(pinned));
        for line in
            ["update", "update --timing auto", "update --max-voters 5", "update --max-voters 4"]
        {
            assert_eq!(applied(line).map_err(|failure| failure.exit.code()), Err(2), "{line}");
        }
    }
}
