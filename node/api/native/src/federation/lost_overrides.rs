//! Warns when new labels take an override away from a site that keeps the fleet.

use swarm_federation::{Federation, hub};
use swarm_fleet::Hub;
use swarm_model::name::Name;

/// One warning for each override that selected the site in `before`, and does not now.
pub(super) async fn warnings(fed: &Federation, before: &Hub, name: &Name) -> Vec<String> {
    let (now, mut all) = (fed.hub(), Vec::new());
    let sites = before.site(name).zip(now.site(name));
    let Some((old, new)) = sites.filter(|(old, new)| old.labels != new.labels) else { return all };
    let fleets: Vec<_> = now.fleets().collect();
    for (id, fleet) in fleets {
        if before.selects(id, name)
            && now.selects(id, name)
            && let Some(release) = now.release(id, fleet.release)
            && let Ok(content) = Box::pin(hub::open(fed, id, &release.digest)).await
        {
            let [had, has] =
                [old, new].map(|it| content.chosen(&hub::values(id, name, it)).unwrap_or_default());
            all.extend(had.iter().filter(|it| !has.contains_key(it.0)).map(|(_, it)| {
                format!(
                    "the override {} of fleet {} no longer selects {name}: services that only this file has \
                     are removed there, and their volumes stay",
                    it.file, id.name
                )
            }));
        }
    }
    all
}
