//! Volumes with the files of ConfigMaps, Secrets and the downward API.

use swarm_model::access::identity::Projection;
use swarm_model::inputs::{DirectorySpec, ItemSpec, is_file_path};
use swarm_model::name::Name;

use super::draft::Pod;
use crate::cursor::Cursor;

/// Joins the parts of a path with single slashes.
fn cleaned(path: &str) -> String {
    Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | "."))).join("/")
}

/// Where the file `path` of a volume appears if its `subpath` is mounted at `target`.
pub(super) fn place(path: &str, subpath: &str, target: &str) -> Option<String> {
    match path.strip_prefix(subpath)? {
        rest if subpath.is_empty() => Some(format!("{target}/{rest}")),
        rest => (rest.is_empty() || rest.starts_with('/')).then(|| format!("{target}{rest}")),
    }
}

impl<'a> Pod<'a> {
    /// Adds the volume `key` to the inputs. `kind` is its type, such as `configMap`, and `at` points to its
    /// settings. Returns false if `target` is a token, which needs no other mount.
    pub(super) fn files(
        &mut self,
        key: &Name,
        kind: &str,
        at: &Cursor<'a>,
        target: &str,
        subpath: &str,
    ) -> bool {
        let sources = match kind {
            "projected" => at.get("sources").items().iter().flat_map(Cursor::fields).collect(),
            _ => vec![(kind, at.clone())],
        };
        let (mut files, is_known) = (Vec::new(), self.inputs.directories.contains_key(key));
        for (kind, source) in sources.iter().filter(|it| it.1.node.is_some()) {
            match self.projection(kind, source) {
                _ if !self.world.may_copy(target.len(), at) => break,
                Some(it) => {
                    let target = place(&cleaned(&it.target), subpath, target);
                    self.projections.extend(target.map(|target| Projection { target, ..it }));
                }
                None if is_known => {}
                None => files.extend(self.list(kind, source, &at.get("defaultMode"))),
            }
        }
        let directory = DirectorySpec { files: Some(files), ..DirectorySpec::default() };
        self.inputs.directories.entry(key.clone()).or_insert(directory);
        self.projections.last().is_none_or(|it| it.target != target)
    }

    fn list(&mut self, kind: &str, at: &Cursor<'a>, default: &Cursor<'a>) -> Vec<ItemSpec> {
        let of_group = if self.inputs.group.is_some() { 0o440 } else { 0 };
        let mode = |at: &Cursor<'_>| {
            let mode = at.count().or(default.count()).unwrap_or(0o644);
            if mode > 0o777 {
                at.refuse(format!(
                    "mode {mode} is above 0777: write an octal number with a leading 0"
                ));
            }
            mode | of_group
        };
        let kind = match kind {
            "configMap" => Some("ConfigMap"),
            "secret" => Some("Secret"),
            "downwardAPI" => None,
            // The table of fields refuses all other kinds of volumes.
            _ => return Vec::new(),
        };
        let items = at.get("items").items();
        if let (Some(kind), true) = (kind, items.is_empty()) {
            return vec![ItemSpec { mode: mode(default), ..self.item(kind, at, None) }];
        }
        let file = |item: &Cursor<'a>| {
            let (path, name) = (item.get("path"), cleaned(item.get("path").str()));
            if !is_file_path(&name) {
                path.refuse("must be a relative path without \"..\"");
                return None;
            }
            let value = match kind {
                Some(kind) => self.item(kind, at, Some(&item.get("key"))),
                None => self.downward(item, item)?,
            };
            Some(ItemSpec { name, mode: mode(&item.get("mode")), ..value })
        };
        items.iter().filter_map(file).collect()
    }
}
