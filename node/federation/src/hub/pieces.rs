//! Stores a content that is too large for one record. It is cut where its bytes say, so the releases of a fleet
//! share the pieces that have not changed. The content's own record lists them.

use std::collections::BTreeSet;

use fastcdc::v2020::FastCDC;
use swarm_file::blocking::Blocking;
use swarm_fleet::render::{CONTENT_BYTES_MAX, Content, WHOLE_BYTES_MAX, digest};
use swarm_fleet::{FleetId, Release, store};
use swarm_model::record::{Record, RecordEdit};

use crate::error::Error;
use crate::federation::Federation;

const PREFIX: &str = "piece-";
/// The average bytes of a piece.
const PIECE: usize = 256 << 10;

fn listed(record: &Record) -> Vec<String> {
    store::decode(record).unwrap_or_default()
}

/// Stores the pieces that are missing. Returns the edits that make them the content with the key `key`.
///
/// # Errors
/// When there is no quorum. The next release reuses or removes the stored pieces.
pub async fn write(
    fed: &Federation,
    id: &FleetId,
    key: &str,
    content: Content,
) -> Result<Vec<RecordEdit>, Error> {
    let plain = Blocking::Threads.run(move || content.encode()).await;
    if plain.len() > WHOLE_BYTES_MAX {
        return Err(Error::Invalid(format!("a release may have {WHOLE_BYTES_MAX} bytes")));
    }
    if plain.len() <= CONTENT_BYTES_MAX {
        let sealed = fed.seal(key, plain).await?;
        return Ok(vec![store::put_sealed(fed.hub().records(), key, &(), Some(sealed))]);
    }

    let cut = move || {
        let places = FastCDC::new(&plain, PIECE / 4, PIECE, PIECE * 2)
            .map(|it| it.offset..it.offset + it.length);
        let named =
            places.map(|place| (format!("{PREFIX}{}", digest(&plain[place.clone()])), place));
        (Vec::from_iter(named), plain)
    };
    let (pieces, plain) = Blocking::Threads.run(cut).await;

    let (mut names, mut edits) = (Vec::new(), Vec::new());
    for (name, place) in pieces {
        let own = Release::content_key(id, &name);
        let mut hub = fed.hub();
        while !hub.records().contains_key(own.as_str()) {
            let sealed = fed.seal(&own, plain[place.clone()].to_vec()).await?;
            fed.edit(vec![store::put_sealed(hub.records(), &own, &(), Some(sealed))]).await?;
            hub = fed.hub();
        }
        edits.push(store::keep(hub.records(), &own));
        names.push(name);
    }
    let sealed = fed.seal(key, b" ".to_vec()).await?;
    edits.push(store::put_sealed(fed.hub().records(), key, &names, Some(sealed)));
    Ok(edits)
}

/// The bytes of a content, whether it has pieces or not. `None` if the hub no longer has it.
pub(super) async fn read(
    fed: &Federation,
    id: &FleetId,
    digest: &str,
) -> Result<Option<Vec<u8>>, Error> {
    let (hub, mut plain) = (fed.hub(), Vec::new());
    let names = hub.records().get(Release::content_key(id, digest).as_str()).map(|it| listed(it));
    let mut names = names.unwrap_or_default();
    names.extend(names.is_empty().then(|| digest.to_owned()));
    for name in names {
        let Some(sealed) = hub.content(id, &name) else { return Ok(None) };
        plain.extend_from_slice(
            fed.open(&Release::content_key(id, &name), sealed).await?.as_slice(),
        );
    }
    Ok(Some(plain))
}

/// Removes the pieces that no content lists. After a failure, the next release does so.
pub async fn sweep(fed: &Federation, id: &FleetId) {
    let (hub, prefix) = (fed.hub(), Release::content_key(id, ""));
    let all = || store::under(hub.records(), &prefix);
    let used = BTreeSet::from_iter(all().flat_map(|(_, record)| listed(record)));
    let unused = all().filter(|(name, _)| name.starts_with(PREFIX) && !used.contains(*name));
    let mut edits = Vec::from_iter(
        unused.map(|(name, _)| store::remove(hub.records(), &Release::content_key(id, name))),
    );
    // A release that comes first may list them.
    let next = hub.fleet(id).map_or(1, |it| it.release + 1);
    edits.extend((!edits.is_empty()).then(|| store::keep(hub.records(), &Release::key(id, next))));
    fed.edit(edits).await.ok();
}
