//! The hub's part in replacing keys. A former manager has its cluster's key, so `ca --rotate` replaces that too.

use std::time::Duration;

use futures::FutureExt as _;
use swarm_fleet::{Hub, HubSettings, Site, SiteAdmission, store};
use swarm_link::greeting::{Notice, Reply};
use swarm_link::{ClusterKey, lineage};
use swarm_model::name::Name;
use swarm_model::record::RecordEdit;
use tokio::time::sleep;

use super::presence::Presence;
use super::records::{Keys, Membership, authority, hub_key, stored};
use super::{peers, tokens};
use crate::error::Error;
use crate::federation::Federation;

/// Bounds the writes that a site can cause by asking for new keys.
const PAUSE: Duration = Duration::from_secs(3);
const RETRY: Duration = Duration::from_secs(30);

/// Replaces the hub's key after each replacement of its CA. Runs on the hub's leader.
pub(crate) async fn run(fed: Federation) {
    let mut views = fed.host().views();
    loop {
        let current = authority(&fed.host().view());
        let is_due = fed.hub().settings().is_some_and(|it| it.authority != current);
        if is_due && let Err(error) = rekey_hub(&fed, current).boxed().await {
            tracing::warn!(%error, "cannot replace the hub's key");
            sleep(PAUSE).await;
        } else if views.changed().await.is_err() {
            return;
        }
    }
}

/// Gives a new key to the site that has asked for one on the link `id`. Never returns: success ends the link.
pub(super) async fn rekey_site(fed: &Federation, name: &Name, id: u64) {
    sleep(PAUSE).await;
    loop {
        let hub = fed.hub();
        if let Some(link) = fed.memory().links.table.admitted(name).filter(|it| it.id == id)
            && let Some(site) = hub.site(name).filter(|it| it.key == stored(link.key))
            && site.admission == SiteAdmission::Approved
            && let Ok(edit) = with_new_key(fed, &hub, name, site.clone(), &link).await
            && let Err(error) = fed.edit(vec![edit]).await
        {
            tracing::warn!(site = %name, %error, "cannot store the site's new key");
        }
        sleep(RETRY).await;
    }
}

/// Asks the site for a new key, and returns the edit that stores `site` with it.
pub(super) async fn with_new_key(
    fed: &Federation,
    hub: &Hub,
    name: &Name,
    site: Site,
    link: &Presence,
) -> Result<RecordEdit, Error> {
    let Some(Reply::Rekeyed { key, secret }) = peers::ask(fed, name, link, Notice::Rekey).await
    else {
        return Err(Error::Unavailable(format!("site {name} does not answer: try again")));
    };
    if hub.site_by_key(key.as_bytes()).is_some() {
        return Err(Error::Conflict(format!("site {name} has offered a key that is in use")));
    }
    let record = Site::key(name);
    let sealed = fed.host().seal(&record, secret.to_vec()).await?;
    Ok(store::put_sealed(hub.records(), &record, &Site { key: stored(key), ..site }, Some(sealed)))
}

/// Tokens follow from the hub's key, and end with it.
async fn rekey_hub(fed: &Federation, authority: u64) -> Result<(), Error> {
    let (hub, local) = (&fed.hub(), Membership::required(&fed.host().view())?);
    let name = &local.name.clone();
    let site = hub.site(name).cloned().unwrap_or_default();
    let (old, new, own) =
        (hub_key(fed).await?, Keys::new(ClusterKey::generate()), Keys::new(ClusterKey::generate()));
    let (public, records, record) = (new.current.public(), hub.records(), Site::key(name));
    let settings = hub.settings().cloned().unwrap_or_default();
    let lineage = lineage::extend(settings.lineage.as_slice(), &old, public)
        .ok_or_else(|| Error::Conflict("the hub's key was replaced too often".to_owned()))?;
    let settings =
        HubSettings { key: stored(public), lineage: lineage.into(), authority, ..settings };
    let membership = Membership { hub: public, ..local };
    let site = Site { key: stored(own.current.public()), ..site };
    let secret = fed.host().seal(&record, own.current.secret().expose().to_vec()).await?;
    let sealed = (new.seal(fed, HubSettings::KEY).await?, own.seal(fed, Membership::KEY).await?);
    let mut edits = tokens::revoke_all(hub);
    edits.push(store::put_sealed(records, HubSettings::KEY, &settings, sealed.0));
    edits.push(store::put_sealed(records, Membership::KEY, &membership, sealed.1));
    edits.push(store::put_sealed(records, &record, &site, Some(secret)));
    fed.edit(edits).await
}
