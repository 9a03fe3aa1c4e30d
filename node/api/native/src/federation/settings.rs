//! The settings of a site as the release of a fleet. Each is applied by the operation behind its command.
//!
//! A record has, for each applied setting, its declaration and a digest of its result. The first tells what
//! a release changes, and the second what was changed on the site.

use std::collections::BTreeMap;

use axum::extract::Path;
use serde::{Deserialize, Serialize};
use serde_json::json;
use swarm_data::defaults;
use swarm_federation::site::{Drift, Occasion, SETTINGS};
use swarm_fleet::render::digest;
use swarm_fleet::store;
use swarm_gate::autolock::request::AutolockRequest;
use swarm_manifest::tree::Node;
use swarm_model::alert::AlertEdit;
use swarm_model::backup::{BackupEdit, BackupPolicy, BackupSubject, CLUSTER};
use swarm_model::command::Op;
use swarm_model::id::ObjectId;
use swarm_model::log_sink::LogSinkEdit;
use swarm_model::name::Name;
use swarm_model::tenant::TrustRules;

use crate::data::{backup_policy, backups};
use crate::errors::ApiError;
use crate::images::image_trust;
use crate::monitoring::{channels, log_sinks};
use crate::state::Api;
use crate::types::{BackupSettings, ChannelRequest, LogSinkRequest};

/// What a file declares.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
struct Declared {
    backups: Option<BackupSettings>,
    autolock: Option<String>,
    alert_channels: Vec<ChannelRequest>,
    log_sinks: Vec<LogSinkRequest>,
    trust: Option<TrustRules>,
}

/// One setting.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Setting {
    /// For the cluster, and as the default for all data.
    Backups(Box<BackupSettings>),
    Autolock(String),
    Channel(ChannelRequest),
    Sink(Name, LogSinkRequest),
    /// For the namespace `default`.
    Trust(TrustRules),
}

/// The settings in a rendered file, by their titles.
pub(super) fn read(tree: &Node) -> Result<BTreeMap<String, Setting>, String> {
    let read =
        swarm_manifest::typed::read(tree).map_err(|it| format!("line {}: {}", it.line, it.reason));
    let Declared { backups, autolock, alert_channels, log_sinks, trust } = read?;
    let mut all = BTreeMap::new();
    all.extend(backups.map(|it| ("backups".to_owned(), Setting::Backups(Box::new(it)))));
    all.extend(autolock.map(|it| ("autolock".to_owned(), Setting::Autolock(it))));
    all.extend(
        alert_channels
            .into_iter()
            .map(|it| (format!("alert channel {}", it.name), Setting::Channel(it))),
    );
    for sink in log_sinks {
        let name = sink.name.clone().ok_or("a log sink needs a Name")?;
        all.insert(format!("log sink {name}"), Setting::Sink(name, sink));
    }
    let trust = trust.as_ref().map(image_trust::canonical).transpose().map_err(|it| it.message)?;
    all.extend(trust.map(|it| ("trust".to_owned(), Setting::Trust(it))));
    Ok(all)
}

impl Setting {
    /// A digest of what the site has now.
    fn state(&self, api: &Api) -> String {
        let policy = |id| {
            api.backend.backup_plan(id).map(|it| {
                (
                    BackupPolicy { subject: BackupSubject::Object, ..it.policy.clone() },
                    it.sealed.clone(),
                )
            })
        };
        let state = match self {
            Self::Backups(_) => json!([CLUSTER, defaults::id(None)].map(policy)),
            Self::Autolock(_) => json!(api.backend.autolock().methods),
            Self::Channel(new) => {
                json!(api.backend.alert_table().channel(None, new.name.as_str()).map(|it| it.id))
            }
            Self::Sink(name, _) => {
                json!(log_sinks::find(api, name.as_str()).ok().map(|(_, it)| it.meta.version))
            }
            Self::Trust(_) => json!(api.backend.trust(&Default::default())),
        };
        digest(state.to_string().as_bytes())
    }

    async fn set(
        self,
        api: &Api,
        before: Option<&Self>,
        occasion: Occasion,
    ) -> Result<(), ApiError> {
        match self {
            Self::Backups(mut all) => {
                crate::data::backup_settings::complete(&mut all);
                let own = BackupSettings {
                    mode: None,
                    pre: None,
                    restore_after_ms: None,
                    ..(*all).clone()
                };
                Box::pin(set_cluster_backups(api, own, occasion)).await?;
                Box::pin(backup_policy::set(api, Some(Path("*".to_owned())), api.own_write(), *all))
                    .await
                    .map(drop)
            }
            Self::Autolock(methods) => {
                let request =
                    AutolockRequest { methods: Some(methods), ..AutolockRequest::default() };
                Box::pin(crate::cluster::autolock::change(api, api.own_write(), request))
                    .await
                    .map(drop)
            }
            Self::Channel(new) => {
                Self::Channel(new.clone()).unset(api).await?;
                Box::pin(channels::store(api, &api.own_write(), None, new)).await.map(drop)
            }
            Self::Sink(name, mut new) => {
                // An update keeps what it leaves out, and the sink keeps its place in the logs.
                if let Some(Self::Sink(_, old)) = before {
                    old.headers
                        .keys()
                        .for_each(|it| _ = new.headers.entry(it.clone()).or_default());
                }
                new.selector.get_or_insert_default();
                new.authorities.get_or_insert_default();
                let (id, old) = log_sinks::find(api, name.as_str()).ok().unzip();
                let id = id.unwrap_or_else(|| ObjectId::from_raw(api.backend.draw_id()));
                Box::pin(log_sinks::store(api, &api.own_write(), id, old, new)).await.map(drop)
            }
            Self::Trust(rules) => {
                Box::pin(crate::access::namespaces::set_default_trust(api, rules)).await
            }
        }
    }

    /// Removes a channel or a sink. What protects a site is turned off only by a release that says so.
    async fn unset(&self, api: &Api) -> Result<(), ApiError> {
        let op = match self {
            Self::Channel(old) => {
                let exists = api.backend.alert_table().channel(None, old.name.as_str()).is_some();
                exists.then(|| Op::Alerts(Box::new(AlertEdit::RemoveChannel(old.name.clone()))))
            }
            Self::Sink(name, _) => log_sinks::find(api, name.as_str()).ok().map(|(id, old)| {
                Op::EditLogSink(Box::new(LogSinkEdit {
                    id,
                    version: Some(old.meta.version),
                    settings: None,
                }))
            }),
            Self::Backups(_) | Self::Autolock(_) | Self::Trust(_) => None,
        };
        let Some(op) = op else { return Ok(()) };
        Box::pin(api.propose(&api.own_write(), op)).await.map(drop)
    }
}

/// A release tests new settings with a backup, which also makes the site replaceable. If that fails, the former
/// settings return, because no earlier release may have them.
async fn set_cluster_backups(
    api: &Api,
    new: BackupSettings,
    occasion: Occasion,
) -> Result<(), ApiError> {
    let (former, is_on) = (api.backend.backup_plan(CLUSTER), new.target.as_deref() != Some(""));
    Box::pin(backup_policy::set(api, None, api.own_write(), new)).await?;
    api.barrier().await.ok();
    if occasion == Occasion::Deploy
        && is_on
        && let Err(error) = Box::pin(backups::run_now(api, CLUSTER, Default::default())).await
    {
        let version = api.backend.backup_plan(CLUSTER).map(|it| it.version);
        let settings = former.map(|it| (it.policy.clone(), it.sealed.clone()));
        let op = Op::Backups(CLUSTER, Box::new(BackupEdit::Set { version, settings }));
        return Box::pin(api.propose(&api.own_write(), op)).await.and(Err(error));
    }
    Ok(())
}

/// Compares the site with the settings of `fleet`, and applies them unless `is_dry` is set.
pub(super) async fn apply(
    api: &Api,
    fleet: &Name,
    wanted: BTreeMap<String, Setting>,
    occasion: Occasion,
    is_dry: bool,
) -> Result<Drift, ApiError> {
    if !api.backend.rights().is_admin() {
        return Err(ApiError::forbidden(
            "the site's settings need `swarm hub update --rights admin`",
        ));
    }
    let mut ledger = Ledger::load(api, fleet).await?;
    ledger.check_free(api, &wanted)?;
    let differs = |(title, new): &(&String, &Setting)| {
        ledger
            .applied
            .get(*title)
            .is_none_or(|(old, state)| json!(old) != json!(new) || *state != new.state(api))
    };
    let changed = Vec::from_iter(wanted.iter().filter(differs));
    let drift = changed.first().map_or(Drift::None, |(title, _)| {
        Drift::Changed(format!("{title} differs from the release"))
    });
    // No task stops with new rules, so the soak would not show their effect.
    if let Some((_, Setting::Trust(rules))) = changed.iter().find(|it| it.0 == "trust")
        && matches!(occasion, Occasion::Deploy | Occasion::Rollback)
    {
        Box::pin(image_trust::check_rules(&api.backend, &Default::default(), rules)).await?;
    }
    if is_dry {
        return Ok(drift);
    }

    for (title, (old, _)) in
        ledger.applied.clone().into_iter().filter(|(it, _)| !wanted.contains_key(it))
    {
        old.unset(api).await?;
        ledger.applied.remove(&title);
        ledger.save(api).await?;
    }
    for (title, new) in changed {
        let about =
            |error: ApiError| ApiError { message: format!("{title}: {}", error.message), ..error };
        new.clone()
            .set(api, ledger.applied.get(title).map(|(old, _)| old), occasion)
            .await
            .map_err(about)?;
        api.barrier().await.ok();

        ledger.applied.insert(title.clone(), (new.clone(), new.state(api)));
        ledger.save(api).await?;
    }
    Ok(drift)
}

/// The record of one fleet. Its readable part has only the titles.
struct Ledger {
    key: String,
    /// With the digest of each result.
    applied: BTreeMap<String, (Setting, String)>,
}

impl Ledger {
    async fn load(api: &Api, fleet: &Name) -> Result<Self, swarm_federation::Error> {
        let all = api.federation.deploys(&Default::default(), SETTINGS);
        let (key, mut applied) = (format!("{}{fleet}", all.prefix), BTreeMap::new());
        if let Some(sealed) = all.records.get(key.as_str()).and_then(|it| it.sealed.as_ref()) {
            applied = serde_json::from_slice(api.federation.open(&key, sealed).await?.as_slice())
                .unwrap_or_default();
        }
        Ok(Self { key, applied })
    }

    /// Two fleets with one setting would undo each other's work for ever.
    fn check_free(&self, api: &Api, wanted: &BTreeMap<String, Setting>) -> Result<(), ApiError> {
        let all = api.federation.deploys(&Default::default(), SETTINGS);
        for (key, record) in all.records.iter().filter(|(key, _)| ***key != self.key) {
            let titles: Vec<String> = store::decode(record).unwrap_or_default();
            if let Some(title) = titles.iter().find(|it| wanted.contains_key(*it)) {
                return Err(ApiError::conflict(format!(
                    "the fleet {} already sets {title}",
                    &key[all.prefix.len()..]
                )));
            }
        }
        Ok(())
    }

    async fn save(&self, api: &Api) -> Result<(), swarm_federation::Error> {
        let sealed =
            api.federation.seal(&self.key, json!(self.applied).to_string().into_bytes()).await?;
        let (all, titles) = (
            api.federation.deploys(&Default::default(), SETTINGS),
            Vec::from_iter(self.applied.keys()),
        );
        api.federation
            .edit(vec![store::put_sealed(&all.records, &self.key, &titles, Some(sealed))])
            .await
    }
}
