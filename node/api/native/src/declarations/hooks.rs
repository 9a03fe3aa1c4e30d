//! Runs Helm's hooks before and after a change of manifests. A record counts the finished steps, so a repeated
//! request continues where the last one has ended, and no hook runs twice.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_control::declare::Set;
use swarm_federation::deploys::Deploys;
use swarm_fleet::render::digest;
use swarm_fleet::store;
use swarm_kube::Object;
use swarm_kube::hook::{self, Hook};
use swarm_model::job::RunPhase;
use swarm_model::ordering::OrderBy as _;
use swarm_model::resource::ResourceKey;
use swarm_model::view::View;
use tokio::time::{sleep, timeout};

use super::manifests::{Removal, translate};
use crate::budget::parked;
use crate::declarations::options::{Occasion, Options};
use crate::errors::ApiError;
use crate::serving::consistency::Read;
use crate::serving::request::Write;
use crate::state::Api;
use crate::types::{ApplyAnswer, ObjectChange};

const PAUSE: Duration = Duration::from_millis(200);
/// A site's own rollback waits this long for a hook, as Helm does by default.
const RESTORE_PATIENCE: Duration = Duration::from_secs(300);
/// The most records of a namespace. The oldest gives way.
const RECORDS_MAX: usize = 1000;

/// How far the hooks of one change are.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Progress {
    /// Identifies the change.
    change: String,
    /// `install`, `upgrade`, `rollback` or `delete`; empty if no hook is due.
    event: String,
    /// The number of hooks that have succeeded.
    done: usize,
    /// Whether the object of the next hook is that of this change.
    has_begun: bool,
    /// Whether the other objects were changed.
    is_applied: bool,
    /// The ConfigMaps and Secrets that hooks have changed.
    changed: BTreeSet<ResourceKey>,
}

struct Hooks<'a> {
    api: &'a Api,
    options: &'a Options,
    write: Write,
    key: String,
    known: Deploys,
    progress: Progress,
    warnings: Vec<String>,
}

fn short(value: &serde_json::Value) -> String {
    digest(value.to_string().as_bytes())[..12].to_owned()
}

fn records(api: &Api) -> Deploys {
    api.federation.deploys(&api.backend.selection().namespace().unwrap_or_default(), "hooks/")
}

/// Like [`translate`], with the hooks among `objects`.
pub(crate) async fn apply(
    api: &Api,
    options: &Options,
    write: Write,
    mut objects: Vec<Object>,
    removal: Removal,
) -> Result<(ApplyAnswer, Read), ApiError> {
    let mut weight = swarm_manifest::weight::Weight::default();
    objects.iter().for_each(|it| weight += it.weight());
    Box::pin(crate::budget::adopt(weight)).await?;
    let mut all = Hook::take_all(&mut objects);
    all.retain(|it| !hook::is_test(&it.object) && options.occasion != Occasion::Repair);
    // Equal files make an upgrade if a tag has moved, or a site has other labels.
    let (is_adjustment, plan) =
        (options.occasion == Occasion::Adjustment, Options { is_dry: true, ..options.clone() });
    let mut has_moved = false;
    if !all.is_empty() && (options.pull || is_adjustment) {
        let planned =
            Box::pin(translate(api, &plan, write.clone(), objects.clone(), removal)).await;
        has_moved = !planned
            .is_ok_and(|(it, _)| it.objects.iter().all(|it| it.change == ObjectChange::Unchanged));
    }
    if all.is_empty() || is_adjustment && !has_moved {
        return Box::pin(translate(api, options, write, objects, removal)).await;
    }
    all.order_by_key(|it| (it.weight, it.runs(), it.object.key.name.clone()));
    let view = Read::new(api, None).await?.view;
    let mut hooks = Hooks::load(api, options, write, &view, (&objects, &all), has_moved);
    let due = |when| {
        let event = format!("{when}-{}", hooks.progress.event);
        // Helm leaves such configuration as it is, but a site needs its whole previous release.
        let returns = |it: &Hook| event == "pre-rollback" && it.configures();
        Vec::from_iter(all.iter().filter(|it| it.is_for(&event) || returns(it)))
    };
    let (before, after) = (due("pre"), due("post"));

    // No migration may run for a change that is refused afterwards. The change may need what hooks create.
    let inputs = before
        .iter()
        .filter(|it| !it.runs() && removal != Removal::Named)
        .map(|it| it.object.clone());
    let is_new = |it: &Object| {
        view.resources.get(&it.key).is_none() && objects.iter().all(|own| own.key != it.key)
    };
    let whole = objects.iter().cloned().chain(inputs.filter(is_new)).collect();

    let (mut planned, read) =
        Box::pin(translate(api, &plan, hooks.write.clone(), whole, removal)).await?;
    if options.is_dry {
        let open = before.iter().chain(&after).skip(hooks.progress.done).filter(|it| it.runs());
        planned.warnings.extend(open.map(|it| format!("the hook {} would run", title(it))));
        return Ok((planned, read));
    }

    api.federation.manager()?;
    super::release_rules::check_writer(api)?;
    Box::pin(hooks.run_all(&before, 0)).await?;
    let changed = hooks.progress.changed.iter().filter(|_| !hooks.progress.is_applied);
    let options = &Options { changed: changed.cloned().collect(), ..options.clone() };
    let (mut done, read) =
        Box::pin(translate(api, options, hooks.next_write(), objects, removal)).await?;
    if !std::mem::replace(&mut hooks.progress.is_applied, true) {
        hooks.save().await?;
    }
    Box::pin(hooks.run_all(&after, before.len())).await?;
    done.warnings.append(&mut hooks.warnings);
    Ok((done, read))
}

fn title(hook: &Hook) -> String {
    format!("{}/{}", hook.object.key.kind, hook.object.key.name)
}

impl<'a> Hooks<'a> {
    fn load(
        api: &'a Api,
        options: &'a Options,
        write: Write,
        view: &View,
        (objects, hooks): (&[Object], &[Hook]),
        has_moved: bool,
    ) -> Self {
        let subject = match &options.set {
            Some(Set::Named(name) | Set::Stack(name)) => serde_json::json!(name),
            None => BTreeSet::from_iter(hooks.iter().map(|it| it.object.key.to_string()))
                .into_iter()
                .collect(),
        };
        let files = || {
            short(
                &objects
                    .iter()
                    .chain(hooks.iter().map(|it| &it.object))
                    .map(swarm_kube::typed)
                    .collect(),
            )
        };
        let change = format!(
            "{:?} {}",
            options.occasion,
            options.release.map_or_else(files, |it| it.to_string())
        );

        // What holds data outlasts an installation.
        let members = super::sets::resources(&api.backend, view, options.set.as_ref());
        let keys = objects
            .iter()
            .map(|it| &it.key)
            .chain(&members)
            .filter(|it| !hook::holds_data(&it.kind));
        let is_installed =
            keys.clone().filter_map(|it| view.resources.get(it)).any(|it| !hook::is_kept(&it.spec));
        let event = match (options.occasion, is_installed) {
            (Occasion::Removal, true) => "delete",
            (Occasion::Removal, false) | (Occasion::Repair, _) => "",
            (Occasion::Rollback | Occasion::Restore, _) => "rollback",
            (Occasion::Deploy | Occasion::Adjustment, true) => "upgrade",
            (Occasion::Deploy | Occasion::Adjustment, false) => "install",
        };

        let known = records(api);
        let key = format!("{}{}", known.prefix, short(&subject));
        let is_undone =
            options.release.is_none() && keys.count() > 0 && matches!(event, "install" | "delete");
        let same = store::get(&known.records, &key).filter(|it: &Progress| {
            it.change == change && !(it.is_applied && (is_undone || has_moved))
        });
        let progress =
            same.unwrap_or(Progress { change, event: event.to_owned(), ..Progress::default() });
        Self { api, options, write, key, known, progress, warnings: Vec::new() }
    }

    async fn save(&mut self) -> Result<(), ApiError> {
        let all = &self.known.records;
        let oldest =
            all.iter().filter(|_| all.len() > RECORDS_MAX).min_by_key(|(_, it)| it.version);
        let mut edits = Vec::from_iter(oldest.map(|(key, _)| store::remove(all, key)));
        edits.push(store::put(all, &self.key, &self.progress));
        match self.api.federation.edit(edits).await {
            Err(error) if error.is_outdated() => {
                Err(ApiError::too_many("another request runs these hooks: try again".to_owned()))
            }
            done => Ok(done.map(|()| self.known = records(self.api))?),
        }
    }

    /// Only the first change can have the revision of a plan.
    fn next_write(&mut self) -> Write {
        Write { if_revision: self.write.if_revision.take(), ..self.api.own_write() }
    }

    /// Creates or removes the object of a hook. It belongs to no set.
    async fn change(&mut self, hook: &Hook, removal: Removal) -> Result<(), ApiError> {
        let options = Options { pull: self.options.pull, ..Options::default() };
        let (write, object) = (self.next_write(), hook.object.clone());
        let (done, _) =
            Box::pin(translate(self.api, &options, write, vec![object], removal)).await?;
        self.api.view_at(done.revision).await;
        self.warnings.extend(done.warnings.into_iter().filter(|_| removal != Removal::Named));
        Ok(())
    }

    /// Runs the hooks of one event, which follow `earlier` others.
    async fn run_all(&mut self, hooks: &[&Hook], earlier: usize) -> Result<(), ApiError> {
        let open = hooks.get(self.progress.done.saturating_sub(earlier)..).unwrap_or_default();
        for hook in open {
            // Nothing may keep a site from its previous release.
            if self.options.occasion == Occasion::Restore {
                drop(timeout(RESTORE_PATIENCE, Box::pin(self.run(hook))).await);
            } else {
                Box::pin(self.run(hook)).await?;
            }
            (self.progress.done, self.progress.has_begun) = (self.progress.done + 1, false);
            self.save().await?;
        }
        for hook in hooks.iter().rev().filter(|_| !open.is_empty()) {
            if hook.is_removed(true) && self.is_stored(hook) == Some(true) {
                self.change(hook, Removal::Named).await?;
            }
        }
        Ok(())
    }

    /// Whether the object with the hook's name is that of a hook. `None` if there is none.
    fn is_stored(&self, hook: &Hook) -> Option<bool> {
        self.api.backend.view().resources.get(&hook.object.key).map(|it| hook::was_hook(&it.spec))
    }

    async fn run(&mut self, hook: &Hook) -> Result<(), ApiError> {
        let (key, api, title) = (&hook.object.key, self.api, title(hook));
        if self.is_stored(hook) == Some(false) && self.options.release.is_some() {
            return Err(ApiError::conflict(format!(
                "the hook {title} would replace an object that is no hook"
            )));
        }
        if hook.runs() && !self.progress.has_begun {
            if self.is_stored(hook).is_some() {
                self.change(hook, Removal::Named).await?;
            }
            let remains = || api.backend.view().services_owned_by(Some(key)).next().is_some();
            if remains() {
                let removal = async {
                    while remains() {
                        sleep(PAUSE).await;
                    }
                };
                parked(removal).await?;
            }
            self.progress.has_begun = true;
            self.save().await?;
        }
        if hook.configures() && self.is_stored(hook).is_some() {
            let (plan, objects) = (Options::dry_run(), vec![hook.object.clone()]);
            let (planned, _) =
                Box::pin(translate(api, &plan, api.own_write(), objects, Removal::Pruned)).await?;
            if planned.objects.iter().any(|it| it.change != ObjectChange::Unchanged) {
                self.progress.changed.insert(key.clone());
                self.save().await?;
            }
        }
        self.change(hook, Removal::Pruned).await?;

        if !hook.runs() {
            return Ok(());
        }
        let Some(why) = parked(failure_of_run(api, key)).await? else { return Ok(()) };
        self.progress.has_begun = false;
        self.save().await?;
        if hook.is_removed(false) {
            self.change(hook, Removal::Named).await?;
        }
        Err(ApiError::conflict(format!("the hook {title} has failed: {why}")))
    }
}

/// Waits for the end of a hook's run, and returns why it has failed.
async fn failure_of_run(api: &Api, key: &ResourceKey) -> Option<String> {
    loop {
        let view = api.backend.view();
        let run = view.services_owned_by(Some(key)).find_map(|it| view.newest_run(it.id).cloned());
        match run.as_ref().map(|it| &it.phase) {
            Some(RunPhase::Complete) => return None,
            Some(RunPhase::Active) => sleep(PAUSE).await,
            Some(RunPhase::Failed { reason }) => return Some(reason.clone()),
            Some(other) => return Some(format!("it was {}", other.word())),
            None => {
                return Some("it was removed, or its restartPolicy lets it never end".to_owned());
            }
        }
    }
}
