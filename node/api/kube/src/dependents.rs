//! Jobs that name a CronJob as their owner, like the Jobs that `kubectl create job --from` creates.

use crate::cursor::Cursor;
use crate::names::Key;

/// The CronJob that the object belongs to; `None` unless the object is a Job whose only owner is a CronJob.
pub(crate) fn owner(root: &Cursor<'_>) -> Option<Key> {
    let (key, references) = (root.key(), root.get("metadata.ownerReferences").items());
    let [reference] = &references[..] else { return None };
    let kind = reference.get("kind").text().filter(|it| *it == "CronJob" && key.kind == "Job")?;
    let name = reference.get("name").non_empty()?.to_owned();
    Some(Key { kind: kind.to_owned(), namespace: key.namespace.clone(), name })
}
