//! What the operators of a hub do to one site: approve, pick a copy, change, remove.

use serde::{Deserialize, Serialize};
use swarm_fleet::{FleetId, Hub, LOCAL, Reports as _, Site, SiteAdmission, Stage, ops, store};
use swarm_model::labels::Labels;
use swarm_model::name::Name;

use super::presence::Presence;
use super::records::change;
use super::rotation::with_new_key;
use crate::error::Error;
use crate::federation::Federation;

/// The approval of a site.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SiteApproval {
    /// The copy of a cloned site that keeps the name. An approval without it fails, and lists the copies.
    pub copy: Option<String>,
    /// Another name for a box that runs `swarm hub enrol`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<Name>,
}

/// A change of a site. Absent fields stay.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase", default)]
pub struct SiteChange {
    /// The labels to set.
    #[cfg_attr(feature = "schema", schema(value_type = std::collections::BTreeMap<String, String>))]
    pub labels_add: Labels,
    /// The labels to remove first.
    pub labels_remove: Vec<String>,
    /// The limit of downloads in bytes a second; 0 for none.
    pub transfer_rate: Option<u64>,
    /// When the site downloads, like `22:00-06:00`, or `always`.
    pub transfer_window: Option<String>,
    /// 1 confirms that the site loses the fleets that no longer select it.
    pub confirm: Option<usize>,
    /// The fleets that stay at the release which the site runs now.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hold: Vec<FleetId>,
    /// The fleets that follow their releases again.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unhold: Vec<FleetId>,
    /// Pending removals, with their signatures.
    pub removals: Vec<SiteRemoval>,
}

/// The pending removal of a fleet from one site.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SiteRemoval {
    /// The fleet.
    pub fleet: FleetId,
    /// Its newest release.
    pub release: u64,
    /// The signature for a site that requires a key.
    pub signature: Option<String>,
}

/// The result of a [`SiteChange`].
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub struct SiteChanged {
    /// The removals that the site has yet to confirm.
    pub removals: Vec<SiteRemoval>,
    /// The parts of the change that had no effect.
    pub warnings: Vec<String>,
}

pub(super) fn find(hub: &Hub, name: &Name) -> Result<Site, Error> {
    hub.site(name)
        .cloned()
        .ok_or_else(|| Error::NotFound(format!("site {name} does not exist: see `swarm site ls`")))
}

/// Lets a site get releases and secrets. The picked copy of a cloned site gets a new key, which the others lack.
///
/// # Errors
/// When the site does not exist, or is cloned and `copy` names none of its links.
pub async fn approve(fed: &Federation, name: &Name, copy: Option<&str>) -> Result<(), Error> {
    change(fed, || async {
        let (hub, record) = (fed.hub(), Site::key(name));
        let mut site = find(&hub, name)?;
        let edit = match (std::mem::replace(&mut site.admission, SiteAdmission::Approved), copy) {
            (SiteAdmission::Approved, None) => return Ok(()),
            (SiteAdmission::Pending, None) => store::put(hub.records(), &record, &site),
            (SiteAdmission::Approved | SiteAdmission::Pending, Some(_)) => {
                return Err(Error::Conflict(format!(
                    "site {name} is not cloned: leave out --copy"
                )));
            }
            (SiteAdmission::Cloned, _) => {
                let link = pick(name, fed.memory().links.table.all(name), copy)?;
                with_new_key(fed, &hub, name, site, &link).await?
            }
        };
        fed.edit(vec![edit]).await
    })
    .await
}

fn pick(name: &Name, links: Vec<Presence>, copy: Option<&str>) -> Result<Presence, Error> {
    let advice = if links.is_empty() {
        "No copy is connected now"
    } else {
        "Pick the copy that keeps the name:"
    };
    let mut message = format!("site {name} was cloned, and gets no releases. {advice}");
    for link in links {
        let id = format!("{:012x}", link.id);
        if copy == Some(&id) {
            return Ok(link);
        }
        let Presence { hostname, address, .. } = link;
        message += &format!(
            "\n  swarm site approve {name} --copy {id}    # from {address}, host {hostname}"
        );
    }
    Err(Error::Conflict(message))
}

/// Changes a site's labels or limits.
///
/// # Errors
/// When the site does not exist, a value is invalid, or the site would lose a fleet without confirmation.
pub async fn update(
    fed: &Federation,
    name: &Name,
    wanted: &SiteChange,
) -> Result<SiteChanged, Error> {
    let warnings = change(fed, || async {
        let (hub, mut warnings) = (fed.hub(), Vec::new());
        let mut site = find(&hub, name)?;
        for key in &wanted.labels_remove {
            if site.labels.remove(key).is_none() {
                warnings.push(format!("label {key} was not set"));
            }
        }
        site.labels.extend(wanted.labels_add.clone());
        for id in &wanted.unhold {
            warnings.extend(
                site.holds.remove(id).is_none().then(|| format!("fleet {} was not held", id.name)),
            );
        }
        for id in &wanted.hold {
            let reports = crate::hub::reports(fed);
            let report = reports.summary(name).and_then(|it| it.fleet(id));
            if report.is_some_and(|it| matches!(it.stage, Stage::Applying | Stage::Soaking)) {
                return Err(Error::Conflict(format!(
                    "site {name} is trying a release: hold it afterwards"
                )));
            }
            let running =
                report.and_then(|it| it.running).filter(|it| hub.release(id, *it).is_some());
            let none = || {
                Error::Conflict(format!("site {name} runs no release that fleet {} has", id.name))
            };
            site.holds.insert(id.clone(), running.ok_or_else(none)?);
        }
        site.transfer.rate = wanted.transfer_rate.or(site.transfer.rate).filter(|it| *it > 0);
        match wanted.transfer_window.as_deref() {
            Some("always") => site.transfer.window = None,
            Some(window) => site.transfer.window = Some(window.parse()?),
            None => {}
        }
        let mut edits = ops::update_site(&hub, name, &site)?.confirmed(wanted.confirm)?;
        for SiteRemoval { fleet, signature, .. } in &wanted.removals {
            // A site that needs no signature may have finished already.
            if let (Some(signature), Some(_pending)) = (signature, hub.removal(fleet, name)) {
                edits.extend(ops::sign_removal(&hub, fleet, name, signature.clone())?.edits);
            }
        }
        fed.edit(edits).await.map(|()| warnings)
    })
    .await?;
    let hub = fed.hub();
    let removals = hub.fleets().filter_map(|(id, fleet)| {
        let signature = hub.removal(id, name)?.signature.clone();
        Some(SiteRemoval { fleet: id.clone(), release: fleet.release, signature })
    });
    Ok(SiteChanged { removals: removals.collect(), warnings })
}

/// Forgets a site and ends its link. Its services keep running.
///
/// # Errors
/// When the site does not exist, or is the hub itself.
pub async fn remove(fed: &Federation, name: &Name) -> Result<Option<String>, Error> {
    change(fed, || async {
        let hub = fed.hub();
        find(&hub, name)?;
        if name.as_str() == LOCAL {
            return Err(Error::Conflict(
                "site local is the hub itself: see `swarm hub leave`".to_owned(),
            ));
        }
        let mut edits = ops::remove_site(&hub, name)?.confirmed(None)?;
        if let Some(order) = super::succession::order_for(&hub, name) {
            edits.push(store::remove(hub.records(), &order));
            edits.extend(super::tokens::revoke_for(&fed.host().view(), name));
        }
        // The box may have read its order, which has a token.
        if let Some(ordered) = store::get(hub.records(), &Site::order_key(name)) {
            edits.extend(super::tokens::revoke_for(&fed.host().view(), &ordered));
        }
        let nodes: Vec<swarm_model::id::NodeId> =
            store::get(hub.records(), &Site::unlock_key(name)).unwrap_or_default();
        let warning = format!(
            "the hub no longer unlocks {name}: its nodes need the unlock key after a restart"
        );
        fed.edit(edits).await.map(|()| (!nodes.is_empty()).then_some(warning))
    })
    .await
}
