//! The records of a site's agent. Any manager may store a hold or a bundle's target; the leader follows.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_fleet::agent::{AgentState, Hold, Source};
use swarm_fleet::render::{Content, digest};
use swarm_fleet::{FleetId, Target, store};
use swarm_model::access::hub::HubTerms;
use swarm_model::config::Data;
use swarm_model::labels::Labels;
use swarm_model::record::RecordEdit;
use swarm_model::units;
use swarm_model::view::View;

use super::applier::Home;
use crate::error::Error;
use crate::federation::Federation;
use crate::link::Membership;

/// The key of the hub that the other records are about.
const HUB: &str = "agent/hub";
const HOMES: &str = "agent/home/";
const COPIES: &str = "agent/copy/";
const TRIES: usize = 8;

/// The site's part of a release. The sealed part of the record is the content.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ReleaseCopy {
    /// The name that the site had when the hub cut the content.
    pub(super) site: String,
    exports: Vec<String>,
}

pub(super) fn no_site() -> Error {
    Error::NotFound("this cluster has no hub: see `swarm hub join`".to_owned())
}

/// Whether the records are about the present hub. Another hub counts anew, and owns nothing yet.
fn is_current(view: &View) -> bool {
    HubTerms::of(view).is_some_and(|it| store::get(&view.records, HUB) == Some(it.hub))
}

/// The stored state. It is empty unless the cluster is a site.
pub(crate) fn load(view: &View) -> AgentState {
    store::get(&view.records, AgentState::KEY).filter(|_| is_current(view)).unwrap_or_default()
}

/// Stores `state`, and removes the contents that it does not need.
pub(super) fn save(view: &View, state: &AgentState) -> Vec<RecordEdit> {
    let records = &view.records;
    let mut edits =
        vec![store::put(records, AgentState::KEY, state), store::keep(records, HubTerms::KEY)];
    let mut needed = BTreeSet::new();
    if is_current(view) {
        needed
            .extend(state.needed().map(|(id, it)| copy_key(id, &it.digest, &state.target.labels)));
        for (id, fleet) in &state.fleets {
            let applied = fleet.running.iter().chain(fleet.current());
            needed.extend(applied.map(|it| copy_key(id, &it.order.digest, &it.labels)));
        }
    } else {
        edits.push(store::put(
            records,
            HUB,
            &HubTerms::of(view).map(|it| it.hub).unwrap_or_default(),
        ));
        edits.extend(
            store::under(records, HOMES)
                .map(|(id, _)| store::remove(records, &[HOMES, id].concat())),
        );
    }
    let copies = store::under(records, COPIES).map(|(rest, _)| [COPIES, rest].concat());
    edits
        .extend(copies.filter(|key| !needed.contains(key)).map(|key| store::remove(records, &key)));
    edits
}

/// The key of the [`Home`] that the agent has created for a fleet.
pub(super) fn home_key(id: &FleetId) -> String {
    format!("{HOMES}{id}")
}

/// The stack or set that the agent has created for a fleet.
pub(crate) fn home(view: &View, id: &FleetId) -> Option<Home> {
    store::get(&view.records, &home_key(id))
}

pub(super) fn copy_key(id: &FleetId, content: &str, labels: &Labels) -> String {
    format!("{COPIES}{id}/{}", digest(serde_json::json!([content, labels]).to_string().as_bytes()))
}

/// Stores a content. An existing one is never replaced, because its signature is checked only once.
pub(super) async fn keep(fed: &Federation, key: &str, content: &Data) -> Result<(), Error> {
    let view = fed.host().view();
    if view.records.contains_key(key) {
        return Ok(());
    }
    let site = Membership::of(&view).ok_or_else(no_site)?.name.to_string();
    let exports = Content::decode(content.as_slice()).unwrap_or_default().exports;
    let sealed = fed.host().seal(key, content.as_slice().to_vec()).await?;
    let edit = store::put_sealed(&view.records, key, &ReleaseCopy { site, exports }, Some(sealed));
    let done = fed.edit(vec![edit]).await;
    if fed.host().view().records.contains_key(key) { Ok(()) } else { done }
}

/// The services that the applied release of a fleet exports. A signature covers them.
pub(crate) fn exports(view: &View, state: &AgentState, id: &FleetId) -> Vec<String> {
    let current = state.fleets.get(id).and_then(|it| it.current());
    let copy = current
        .and_then(|it| store::get(&view.records, &copy_key(id, &it.order.digest, &it.labels)));
    copy.map(|it: ReleaseCopy| it.exports).unwrap_or_default()
}

async fn update(
    fed: &Federation,
    change: &(dyn Fn(&mut AgentState) -> Result<(), Error> + Sync),
) -> Result<(), Error> {
    fed.manager()?;
    let mut tries = 1..TRIES;
    loop {
        let view = fed.host().view();
        HubTerms::of(&view).ok_or_else(no_site)?;
        let mut state = load(&view);
        change(&mut state)?;
        match fed.edit(save(&view, &state)).await {
            Err(error) if error.is_outdated() && tries.next().is_some() => {}
            done => return done,
        }
    }
}

/// Stops updates and corrections for `span`. Zero ends a hold.
///
/// # Errors
/// When the cluster is no site, or has no quorum.
pub async fn hold(fed: &Federation, span: Duration) -> Result<(), Error> {
    let hold = Hold { until: fed.host().now().after(span), span_ms: units::millis(span) };
    let change = |state: &mut AgentState| {
        state.hold = (!span.is_zero()).then_some(hold);
        Ok(())
    };
    update(fed, &change).await
}

/// Checks that the target of a bundle is no replay.
///
/// # Errors
/// When the site has a newer target.
pub fn check(fed: &Federation, target: &Target) -> Result<(), Error> {
    Ok(load(&fed.host().view()).check(target, Source::Bundle)?)
}

/// Stores the target of a bundle, with the encoded contents of its orders. Safe to repeat.
///
/// # Errors
/// When the site has a newer target, or no quorum.
pub async fn accept(
    fed: &Federation,
    target: Target,
    contents: Vec<(FleetId, Data)>,
) -> Result<(), Error> {
    let change = |state: &mut AgentState| {
        state.check(&target, Source::Bundle)?;
        (state.target, state.source) = (target.clone(), Source::Bundle);
        Ok(())
    };
    // A content that no stored target needs would be removed again.
    update(fed, &change).await?;
    for (id, content) in &contents {
        let Some(order) = target.fleets.get(id) else { continue };
        keep(fed, &copy_key(id, &order.digest, &target.labels), content).await?;
    }
    Ok(())
}
