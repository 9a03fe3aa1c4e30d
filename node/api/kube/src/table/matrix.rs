//! The support matrix of docs/reference/kubernetes.md.

use super::{Effect, TYPES};
use crate::kinds::KINDS;

/// The kinds and fields with their effects, as tables in Markdown.
pub fn matrix() -> String {
    let mut lines = vec!["| kind | `apiVersion` | here |".to_owned(), "|---|---|---|".to_owned()];
    for same in
        KINDS.chunk_by(|one, other| (one.effect, one.versions) == (other.effect, other.versions))
    {
        let names: Vec<&str> = same.iter().map(|kind| kind.name).collect();
        let (versions, effect) = (same[0].versions.replace(' ', ", "), describe(same[0].effect));
        lines.push(format!("| {} | {versions} | {effect} |", names.join(", ")));
    }
    lines.extend(["", "| in | fields | here |", "|---|---|---|"].map(str::to_owned));
    for (owner, fields) in TYPES.iter() {
        let mut rows: Vec<(Effect, Vec<&str>)> = vec![(Effect::Same, Vec::new())];
        for field in fields.iter().filter(|it| !["apiVersion", "kind", "status"].contains(&it.name))
        {
            match rows.iter_mut().find(|(effect, _)| *effect == field.effect) {
                Some((_, names)) => names.push(field.name),
                None => rows.push((field.effect, vec![field.name])),
            }
        }
        // `metadata` and `spec` are not listed, so a type that has only these fields gets no row.
        rows[0].1.retain(|name| !["metadata", "spec"].contains(name));
        for (effect, names) in rows.into_iter().filter(|(_, names)| !names.is_empty()) {
            lines.push(format!("| {owner} | `{}` | {} |", names.join("` `"), describe(effect)));
        }
    }
    lines.join("\n") + "\n"
}

fn describe(effect: Effect) -> String {
    match effect {
        Effect::Same => "honoured".to_owned(),
        Effect::Differs(remark) => remark.to_owned(),
        Effect::Ignored(reason) => format!("**warning**: {reason}"),
        Effect::Refused(reason) => format!("**refused**: {reason}"),
    }
}
