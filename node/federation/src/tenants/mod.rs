//! The hub's namespaces and offline keys on a site. Nothing here removes a namespace.

mod settings;

pub use settings::check_name;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use swarm_access::{Caller, FromHub};
use swarm_fleet::agent::AgentState;
use swarm_fleet::tenants::{Offer, Tenancy};
use swarm_fleet::{HubSettings, store};
use swarm_gate::federation::Host;
use swarm_model::access::hub::{HubRights, HubTerms, HubUser};
use swarm_model::command::Op;
use swarm_model::edit::Edit;
use swarm_model::id::RequestId;
use swarm_model::meta::Version;
use swarm_model::namespace::Namespace;
use swarm_model::record::RecordEdit;
use swarm_model::tenant::{NamespaceEdit, TrustRule};
use swarm_model::view::View;

/// The key of the record that has a [`Taken`] for each namespace.
const KEY: &str = "tenancy";
/// Maximum number of namespaces, and of keys, that a site takes from its hub.
const ENTRIES_MAX: usize = 256;

/// What the site has applied of an offer. All other allowances of the namespace are the site's own.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Taken {
    offer: Offer,
    /// Whether the hub still offers the namespace.
    is_current: bool,
}

/// The local state on which the result of [`follow`] depends.
#[derive(Default, PartialEq)]
pub(crate) struct Premises {
    /// Those of the terms and of all namespaces.
    versions: Vec<Version>,
    is_held: bool,
}

impl Premises {
    /// Returns whether anything has changed since the last call.
    pub(crate) fn advance(&mut self, view: &View, is_held: bool) -> bool {
        let terms = view.records.get(HubTerms::KEY).map(|it| it.version);
        let versions = view.namespaces.iter().map(|it| it.version).chain(terms).collect();
        std::mem::replace(self, Self { versions, is_held }) != *self
    }
}

fn taken(view: &View) -> BTreeMap<Namespace, Taken> {
    store::get(&view.records, KEY).unwrap_or_default()
}

/// Whether this cluster is a hub, and so its own site.
pub fn is_hub(view: &View) -> bool {
    view.records.contains_key(HubSettings::KEY)
}

fn terms(view: &View) -> Result<HubTerms, String> {
    let terms = HubTerms::of(view).ok_or("this cluster has no hub")?;
    if terms.rights == HubRights::View {
        return Err("this site lets its hub only read (--rights view)".to_owned());
    }
    Ok(terms)
}

/// The caller that applies the releases of one of the hub's namespaces, and the site's name for that namespace.
///
/// # Errors
/// The reason why the site takes no releases there.
pub fn place(view: &View, of_hub: &Namespace) -> Result<(Caller, Namespace), String> {
    let terms = terms(view)?;
    let name = terms.namespace(of_hub);
    let is_own = is_hub(view) && view.namespaces.get(&name).is_some();
    if !of_hub.is_default() && is_superseded(view, &terms, &name) == Some(true) {
        return Err(settings::conflict(view, &name));
    }
    if name.is_default() || is_own || terms.mark(view, &name).is_some() {
        return Ok((Caller::Hub(FromHub::Release(name.clone()).into()), name));
    }
    Err(refusal(view, &name))
}

/// Whether the hub now means a later tenant by `name` than the one that this site has.
fn is_superseded(view: &View, terms: &HubTerms, name: &Namespace) -> Option<bool> {
    let number = terms.mark(view, name)?.tenant?;
    let tenancy = store::get::<AgentState>(&view.records, AgentState::KEY)?.target.tenancy?;
    Some(serde_json::from_str::<Offer>(tenancy.namespaces.get(name)?).ok()?.number != number)
}

/// The caller for a release whose author may not create roles, and so must not use stronger service accounts.
pub(crate) fn editor(namespace: &Namespace) -> Caller {
    Caller::Hub(FromHub::EditorsRelease(namespace.clone()).into())
}

fn refusal(view: &View, name: &Namespace) -> String {
    if !is_hub(view) && settings::exists(view, name) && !taken(view).contains_key(name) {
        return settings::conflict(view, name);
    }
    format!(
        "the namespace {name} does not reach this site: see `swarm namespace update {name} --sites`"
    )
}

/// Like [`place`], for a new release. Creates the tenant for the hub's `default` if that is needed.
///
/// # Errors
/// Also if the hub no longer offers the namespace.
pub async fn prepare(host: &Host, of_hub: &Namespace) -> Result<(Caller, Namespace), String> {
    let view = host.view();
    let terms = terms(&view)?;
    let name = terms.namespace(of_hub);
    if name != *of_hub && terms.mark(&view, &name).is_none_or(|it| it.tenant.is_none()) {
        commit(host, settings::edit(&view, &terms, &settings::for_default(&view, name), None)?)
            .await?;
    } else if !of_hub.is_default() && !taken(&view).get(&name).is_some_and(|it| it.is_current) {
        place(&view, of_hub)?;
        return Err(refusal(&view, &name));
    }
    place(&host.view(), of_hub)
}

/// Applies what the site's terms permit of `tenancy`, and returns a message for each part that was refused.
pub async fn accept(host: &Host, tenancy: &Tenancy) -> Vec<String> {
    follow(host, tenancy, false).await
}

/// Like [`accept`]. A site that is held changes no namespace, but still revokes keys.
pub(crate) async fn follow(host: &Host, tenancy: &Tenancy, is_held: bool) -> Vec<String> {
    let (view, mut notes) = (host.view(), Vec::new());
    let Some(terms) = HubTerms::of(&view) else { return notes };
    let mut edits = keys(&view, &terms, tenancy);
    if terms.required_key.is_some() && !tenancy.keys.is_empty() {
        notes.push("a site with --require-key takes no offline grants".to_owned());
    }
    if tenancy.omitted > 0 || tenancy.keys.len().max(tenancy.namespaces.len()) > ENTRIES_MAX {
        notes.push(
            "too many namespaces or offline keys select this site, so some are missing".to_owned(),
        );
    }
    if terms.rights != HubRights::View && !is_held {
        notes.extend(Box::pin(prepare(host, &Namespace::default())).await.err());
        let new = Box::pin(namespaces(host, &terms, tenancy, &mut notes)).await;
        edits.extend((new != taken(&view)).then(|| store::put(&view.records, KEY, &new)));
    }
    if !edits.is_empty() {
        edits.push(store::keep(&view.records, HubTerms::KEY));
        notes.extend(host.edit(edits).await.err().map(|error| error.to_string()));
    }
    notes
}

/// The edits with which a site that leaves its hub revokes the offline keys.
pub(crate) fn forget_keys(view: &View) -> Vec<RecordEdit> {
    HubTerms::of(view).map(|it| keys(view, &it, &Tenancy::default())).unwrap_or_default()
}

/// The edits that leave the site with the keys of `tenancy`.
fn keys(view: &View, terms: &HubTerms, tenancy: &Tenancy) -> Vec<RecordEdit> {
    let (records, key) = (&view.records, |digest: &str| [HubUser::PREFIX, digest].concat());
    let permitted = tenancy.keys.iter().filter(|_| terms.required_key.is_none()).take(ENTRIES_MAX);
    let wanted: Vec<(&String, HubUser)> = permitted
        .filter_map(|(digest, it)| Some((digest, serde_json::from_str(it).ok()?)))
        .collect();
    let revoked =
        store::under(records, HubUser::PREFIX).filter(|old| wanted.iter().all(|it| it.0 != old.0));
    let changed =
        wanted.iter().filter(|(digest, it)| HubUser::with_key(view, digest).as_ref() != Some(it));
    revoked
        .map(|(digest, _)| store::remove(records, &key(digest)))
        .chain(changed.map(|(digest, it)| store::put(records, &key(digest), it)))
        .collect()
}

async fn namespaces(
    host: &Host,
    terms: &HubTerms,
    tenancy: &Tenancy,
    notes: &mut Vec<String>,
) -> BTreeMap<Namespace, Taken> {
    let view = host.view();
    let mut done = taken(&view);
    done.retain(|name, it| {
        it.is_current = false;
        terms.mark(&view, name).is_some_and(|mark| mark.tenant == Some(it.offer.number))
    });
    // A namespace that is no longer offered must follow reduced rights, too.
    let mut wanted: Vec<_> = done.values().cloned().collect();
    for (name, text) in tenancy.namespaces.iter().take(ENTRIES_MAX) {
        match serde_json::from_str::<Offer>(text) {
            Ok(mut offer) => {
                offer.spec.name = name.clone();
                // An older member would refuse the whole change, which may also revoke a key.
                if !view.all_run("0.13.0") {
                    let rules = std::mem::take(&mut offer.spec.trust).into_iter();
                    offer.spec.trust.extend(rules.map(|it| TrustRule { signatures: None, ..it }));
                }
                wanted.retain(|it| {
                    it.offer.spec.name != offer.spec.name || it.offer.number != offer.number
                });
                wanted.push(Taken { offer, is_current: true });
            }
            Err(error) => {
                notes.push(format!("namespace {name} needs a newer version on this site: {error}"))
            }
        }
    }
    for mut next in wanted.into_iter().take(ENTRIES_MAX) {
        let name = next.offer.spec.name.clone();
        let applied = async {
            if is_hub(&view) {
                return Ok(());
            }
            check_name(&name)?;
            let view = host.view();
            notes.extend(settings::limit(&view, terms, &mut next.offer.spec));
            let before = done.get(&name).map(|it| &it.offer);
            let edit = settings::edit(&view, terms, &next.offer, before)?;
            // A quota can stop tasks, and settings have no signature.
            if let Some(before) = before.filter(|_| terms.required_key.is_some() && edit.is_some())
            {
                next.offer = before.clone();
                notes.push(format!(
                    "namespace {name} keeps its settings, since this site has --require-key"
                ));
                return Ok(());
            }
            commit(host, edit).await
        };
        match applied.await {
            Ok(()) => drop(done.insert(name, next)),
            Err(note) => notes.push(note),
        }
    }
    done
}

async fn commit(host: &Host, edit: Option<NamespaceEdit>) -> Result<(), String> {
    let Some(edit) = edit else { return Ok(()) };
    let (backend, op) =
        (host.backend(), Op::EditAll { edits: vec![Edit::Namespace(Box::new(edit))] });
    let (actor, request) =
        (Caller::Anonymous.actor(host.node_id()), RequestId::from_raw(backend.draw_id()));
    backend.propose(actor, request, op).await.map_err(|error| error.to_string())?;
    backend.read_barrier().await.map(drop).map_err(|error| error.to_string())
}
