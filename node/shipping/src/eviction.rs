//! Keeps the spool within its limit. Blocking.
//!
//! The namespace that holds the most loses a file: the oldest one of its service that holds the most. A noisy
//! writer therefore displaces only its own lines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;

use swarm_model::ordering::OrderBy as _;
use swarm_runtime::logs::{LogFile, Spool};

use crate::source::Source;

/// The bytes of one service, and its files, each with the name of its source and its index there.
type Holding<'a> = (u64, Vec<(&'a LogFile, &'a String, usize)>);

pub(crate) fn trim(sources: &mut BTreeMap<String, Source>, spool: &Spool, limit: u64) {
    for (name, index) in victims(sources, spool, limit) {
        let Some(file) = sources.get_mut(&name).and_then(|it| it.held.get_mut(index)) else {
            continue;
        };
        let mark = spool.mark_lost(&name, file);
        fs::remove_file(std::mem::replace(file, mark).path).ok();
    }
}

fn victims(sources: &BTreeMap<String, Source>, spool: &Spool, limit: u64) -> Vec<(String, usize)> {
    let (mut groups, mut used) = (BTreeMap::<_, BTreeMap<_, Holding<'_>>>::new(), 0);
    for (name, source) in sources {
        let origin = source.origin.as_deref();
        for (index, file) in source.held.iter().enumerate() {
            if file.charge() > 0 && !source.has_in_ring(file.sequence) {
                let services = groups.entry(origin.map(|it| it.group())).or_default();
                let (bytes, files) = services.entry(origin.map(|it| &it.service)).or_default();
                files.push((file, name, index));
                *bytes += file.charge();
                used += file.charge();
            }
        }
    }
    let (room, mut victims) = (spool.room(limit, used), Vec::new());
    for (_, files) in groups.values_mut().flat_map(BTreeMap::values_mut).filter(|_| used > room) {
        files.order_by_key(|it| Reverse((it.0.modified, it.0.sequence)));
    }
    while used > room
        && let Some(services) =
            groups.values_mut().max_by_key(|all| all.values().map(|it| it.0).sum::<u64>())
        && let Some((bytes, files)) = services.values_mut().max_by_key(|it| it.0)
        && let Some((file, name, index)) = files.pop()
    {
        *bytes -= file.charge();
        used -= file.charge();
        victims.push((name.clone(), index));
    }
    victims
}
