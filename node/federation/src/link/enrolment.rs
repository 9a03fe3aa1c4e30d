//! How a hub turns a request to join into a site, whether it came over a connection or as a file.

use swarm_fleet::{Hub, LOCAL, Site, SiteAdmission, store};
use swarm_link::JoinRequest;
use swarm_model::name::Name;
use swarm_model::record::RecordEdit;
use swarm_net::ca::SealKey;

use super::records::{self, change, stored};
use super::streams::PATIENCE;
use super::tokens::{self, SiteTokenEntry};
use crate::error::Error;
use crate::federation::Federation;

/// A site's name is a label in DNS names.
pub(super) fn check_name(name: &Name) -> Result<(), Error> {
    let fault = if name.as_str() == LOCAL {
        "every hub has this name for itself"
    } else if name.as_str().contains(|it: char| it.is_uppercase() || "._".contains(it)) {
        "use lower-case letters, digits and `-`"
    } else {
        return Ok(());
    };
    Err(Error::Invalid(format!("a site cannot be named {name}: {fault}")))
}

pub(super) async fn enrol(
    fed: &Federation,
    request: &JoinRequest,
    by_files: bool,
) -> Result<(), Error> {
    check_name(&request.name)?;
    let forged = || {
        Error::Invalid(
            "the request to join is altered, or its token is not for this hub's key".to_owned(),
        )
    };
    let secret = request.open(&records::hub_key(fed).await?).ok_or_else(forged)?;
    change(fed, || attempt(fed, request, &secret, by_files)).await
}

async fn attempt(
    fed: &Federation,
    request: &JoinRequest,
    secret: &SealKey,
    by_files: bool,
) -> Result<(), Error> {
    let (name, record, key) = (&request.name, Site::key(&request.name), stored(request.key));
    let queue = &fed.memory().links.joins.0[usize::from(request.token.to_be_bytes()[0])];
    let waited = tokio::time::timeout(PATIENCE, queue.acquire()).await;
    let _turn =
        waited.ok().ok_or_else(|| Error::Unavailable("too many sites are joining".to_owned()))?;
    let (hub, now) = (fed.hub(), fed.host().now());
    if let Some(site) = hub.site(name).filter(|it| it.key == key) {
        let linked = || store::put(hub.records(), &record, &Site { by_files, ..site.clone() });
        return fed.edit(Vec::from_iter((site.by_files && !by_files).then(linked))).await;
    }
    let token_record = tokens::key(&tokens::id_text(request.token));
    let token =
        store::get::<SiteTokenEntry>(hub.records(), &token_record).filter(|it| it.expires_at > now);
    let Some(mut token) = token else {
        return Err(Error::Forbidden(
            "the token is used up, expired or revoked: run `swarm site token` on the hub"
                .to_owned(),
        ));
    };
    if let Some(only) = token.name.as_ref().filter(|it| *it != name) {
        return Err(Error::Forbidden(format!("the token is only for the name {only}")));
    }
    // Anybody with an enrolment file can wait under any name, which must not keep the right box out.
    let displaces = token.name.is_some()
        && !token.needs_approval
        && !hub.records().contains_key(Site::order_key(name).as_str());
    if hub.site(name).is_some_and(|it| !displaces || it.admission != SiteAdmission::Pending) {
        return Err(Error::Conflict(format!(
            "the hub already has a site {name}: choose another name, or run `swarm site rm {name}` on the hub"
        )));
    }
    if let Some(other) = hub.site_by_key(key.as_slice()) {
        return Err(Error::Conflict(format!("this cluster has already joined as {other}")));
    }
    let (cluster, mut edits) =
        (request.origin.as_ref().map(|it| it.cluster), claim_cluster(&hub, request)?);
    let admission =
        if token.needs_approval { SiteAdmission::Pending } else { SiteAdmission::Approved };
    let site = Site {
        key,
        labels: token.labels.clone(),
        admission,
        by_files,
        joined: now,
        cluster,
        ..Site::default()
    };
    let sealed = fed.host().seal(&record, secret.expose().to_vec()).await?;
    token.uses_left = token.uses_left.saturating_sub(1);
    let used = match token.uses_left {
        0 => store::remove(hub.records(), &token_record),
        _ => store::put(hub.records(), &token_record, &token),
    };
    edits.push(store::keep(hub.records(), &Site::order_key(name)));
    edits.extend([used, store::put_sealed(hub.records(), &record, &site, Some(sealed))]);
    fed.edit(edits).await?;
    tracing::info!(site = %name, token = token.id, "site joined");
    Ok(())
}

/// Refuses a copy of another site's cluster. A cluster that has left under another name takes its id along.
fn claim_cluster(hub: &Hub, request: &JoinRequest) -> Result<Vec<RecordEdit>, Error> {
    let Some(origin) = &request.origin else { return Ok(Vec::new()) };
    match hub.site_of_cluster(origin.cluster) {
        None => Ok(Vec::new()),
        Some((other, _)) if *other == request.name => Ok(Vec::new()),
        Some((other, site)) if origin.former.as_ref() == Some(other) => Ok(vec![store::put(
            hub.records(),
            &Site::key(other),
            &Site { cluster: None, ..site.clone() },
        )]),
        Some((other, _)) => Err(Error::Conflict(format!(
            "this is a copy of the cluster of site {other}, with the same keys and backups: make disk images \
             before `swarm init`, and see `swarm hub enrol`"
        ))),
    }
}
