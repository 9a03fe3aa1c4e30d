//! Divides replicas among sites by weight, and covers for sites that are full or silent.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use swarm_model::name::Name;

use crate::error::Error;
use crate::hub::Hub;
use crate::records::{BySite, Division, FleetPhase, Shares, Site, Step};
use crate::rollout::Rollout;
use crate::silence::Silence;
use crate::spec::Split;
use crate::summary::Reports;

pub(crate) fn weight(split: &Split, name: &Name, site: &Site) -> Result<u32, Error> {
    let Some((label, value)) =
        split.weight_label.as_ref().and_then(|it| site.labels.get_key_value(it))
    else {
        return Ok(1);
    };
    value.parse().map_err(|_number| {
        Error::Invalid(format!(
            "the label {label} of site {name} is a weight, but {value:?} is no whole number"
        ))
    })
}

impl Split {
    /// The replicas of `service` on each of these sites, if all have room.
    pub fn preview(&self, service: &str, sites: &[(&Name, &Site)]) -> BySite {
        let weights =
            sites.iter().map(|(name, site)| (*name, weight(self, name, site).unwrap_or(1)));
        let total = self.replicas.get(service).copied().unwrap_or(0);
        apportion(total, &weights.collect::<Vec<_>>(), &BySite::new())
    }
}

/// The method of the largest remainder. A tie goes to the site that has the replica already.
fn apportion(total: u32, weights: &[(&Name, u32)], before: &BySite) -> BySite {
    let sum: u64 = weights.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let (mut quotas, mut left) = (Vec::new(), total);
    for (name, weight) in weights.iter().filter(|(_, weight)| *weight > 0) {
        let exact = u64::from(total) * u64::from(*weight);
        let whole = u32::try_from(exact / sum).expect("a quota is at most the total");
        let is_new = before.get(*name).is_none_or(|had| *had <= whole);
        quotas.push((Reverse(exact % sum), is_new, *name, whole));
        left -= whole;
    }
    quotas.sort_unstable();
    let shares = quotas
        .into_iter()
        .zip(0..)
        .map(|((.., name, whole), rank)| (name.clone(), whole + u32::from(rank < left)));
    shares.filter(|(_, share)| *share > 0).collect()
}

/// Like [`apportion`], within each site's room. What fits nowhere stays assigned, and runs once there is room.
fn divide(mut total: u32, weights: &[(&Name, u32)], room: &BySite, before: &BySite) -> BySite {
    let (mut full, mut open) = (BySite::new(), weights.to_vec());
    let mut shares = loop {
        if open.is_empty() {
            break apportion(total, weights, &BySite::new());
        }
        let (shares, count) = (apportion(total, &open, before), full.len());
        for (name, fit) in room.iter().filter(|(name, fit)| shares.get(*name) > Some(*fit)) {
            full.insert(name.clone(), *fit);
            total -= fit;
        }
        if full.len() == count {
            break shares;
        }
        open.retain(|(name, _)| !full.contains_key(*name));
    };
    for (name, fit) in full {
        *shares.entry(name).or_default() += fit;
    }
    shares
}

/// The shares that the fleet should have now.
pub(crate) fn shares(
    hub: &Hub,
    rollout: &Rollout<'_>,
    reports: &dyn Reports,
    silence: &mut Silence<'_>,
) -> Shares {
    let (split, release) = (&rollout.fleet.spec.split, rollout.fleet.release);
    let old = rollout.records.shares.as_deref().cloned().unwrap_or_default();
    let mut new = Shares { release, ..Shares::default() };
    let sites: Vec<_> = hub.sites().filter(|(name, site)| rollout.selects(name, site)).collect();
    if let Some(period) = split.failover_ms.map(Duration::from_millis) {
        let linked = sites.iter().filter(|(_, site)| !site.by_files).map(|(name, _)| *name);
        let silent = linked.clone().filter(|name| !reports.is_online(name)).count();
        let is_hub_cut_off = silent * 2 > linked.clone().count();
        let has_failed = |name: &&Name| {
            if old.failed_over.contains(*name) {
                !(reports.is_online(name)
                    && rollout.report(reports, name).is_some_and(|it| it.healthy))
            } else {
                !is_hub_cut_off && silence.has_lasted(name, period)
            }
        };
        new.failed_over = linked.filter(has_failed).cloned().collect();
    }
    let runs_nothing = |name: &Name| {
        rollout
            .progress(name)
            .is_some_and(|it| matches!(it.step, Step::Skipped | Step::Refused | Step::Failed))
            && rollout.report(reports, name).is_some_and(|report| report.running.is_none())
    };
    let weights = sites.iter().map(|(name, site)| (*name, weight(split, name, site).unwrap_or(1)));
    let weights: Vec<_> =
        weights.filter(|(name, weight)| *weight > 0 && !runs_nothing(name)).collect();
    let alive: Vec<_> =
        weights.iter().copied().filter(|(name, _)| !new.failed_over.contains(*name)).collect();
    for (service, total) in &split.replicas {
        let mut division = old.services.get(service).cloned().unwrap_or_default();
        // The room only shrinks during a release. Otherwise, replicas would move back and forth.
        division.room.retain(|name, _| old.release == release && hub.site(name).is_some());
        for (name, _) in &weights {
            let report = rollout.report(reports, name).filter(|report| report.number == release);
            let fit = report.and_then(|report| report.room.get(service).copied());
            if let Some(fit) = fit.filter(|fit| *fit < division.of(name)) {
                let room = division.room.entry((*name).clone()).or_insert(fit);
                *room = fit.min(*room);
            }
        }
        division.own = divide(*total, &weights, &division.room, &division.own);
        let own = |name| division.own.get(name).copied().unwrap_or(0);
        let free = division
            .room
            .iter()
            .map(|(name, fit)| (name.clone(), fit.saturating_sub(own(name))))
            .collect();
        division.extra =
            divide(new.failed_over.iter().map(own).sum(), &alive, &free, &division.extra);
        division.surplus = old
            .services
            .get(service)
            .map_or_else(BySite::new, |before| surplus(rollout, reports, before, &division, &new));
        division.surplus.retain(|name, _| hub.selects(rollout.id, name) && !runs_nothing(name));
        new.services.insert(service.clone(), division);
    }
    new
}

/// A share falls only after the site has passed the release, and only as far as other sites run the fleet.
fn surplus(
    rollout: &Rollout<'_>,
    reports: &dyn Reports,
    old: &Division,
    new: &Division,
    shares: &Shares,
) -> BySite {
    let is_done = |name| rollout.progress(name).is_some_and(|it| it.step == Step::Done);
    let runs =
        |name| rollout.report(reports, name).map_or(is_done(name), |it| it.running.is_some());
    let awaited = new.own.iter().filter(|it| !runs(it.0) && !shares.failed_over.contains(it.0));
    let (mut missing, mut all) = (awaited.map(|it| it.1).sum::<u32>(), BySite::new());
    for name in BTreeSet::from_iter(old.own.keys().chain(old.surplus.keys())) {
        let part = |shares: &BySite| shares.get(name).copied().unwrap_or(0);
        let had = part(&old.own).saturating_add(part(&old.surplus));
        let mut kept =
            new.room.get(name).map_or(had, |fit| had.min(*fit)).saturating_sub(part(&new.own));
        if is_done(name) || rollout.phase == FleetPhase::Complete {
            kept = if runs(name) { kept.min(missing) } else { 0 };
            missing -= kept;
        }
        all.extend((kept > 0).then(|| (name.clone(), kept)));
    }
    all
}
