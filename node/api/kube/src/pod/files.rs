//! Volumes with the files of ConfigMaps, Secrets and the downward API.

use swarm_model::access::identity::Projection;
use swarm_model::mount::{MountSource, TmpfsSource};
use swarm_model::units::Bytes;

use super::draft::Pod;
use super::volumes::joined;
use crate::cursor::Cursor;
use crate::data::{Content, contents};
use crate::finding::missing_key;
use crate::names::Names as _;

/// A file in a volume.
struct File {
    path: String,
    /// Plain content is stored in a new config. The config's name is the workload's name with this suffix.
    source: String,
    content: Content,
    mode: Option<u32>,
}

impl<'a> Pod<'a> {
    /// Adds a volume's files to the task. `kind` is the volume's type, such as `configMap`, and `at` points to its
    /// settings. Returns an empty directory to mount at `target`, so that the image's files are hidden. Returns
    /// `None` if `target` is a single file.
    pub(super) fn files(
        &mut self,
        kind: &str,
        at: &Cursor<'a>,
        target: &str,
        subpath: &str,
    ) -> Option<MountSource> {
        let sources = match kind {
            "projected" => at.get("sources").items().iter().flat_map(Cursor::fields).collect(),
            _ => vec![(kind, at.clone())],
        };
        let default = at.get("defaultMode").count().unwrap_or(0o644);
        let mut is_directory = true;
        let mut place = |path: &str| {
            let rest = match path.strip_prefix(subpath) {
                Some(rest) if subpath.is_empty() => format!("/{rest}"),
                Some(rest) if rest.is_empty() || rest.starts_with('/') => rest.to_owned(),
                Some(_) | None => return None,
            };
            is_directory &= !rest.is_empty();
            Some(format!("{target}{rest}"))
        };
        let mut files = Vec::new();
        for (kind, at) in &sources {
            match self.projection(kind, at) {
                Some(it) => self.projections.extend(
                    place(&joined(&[&it.target])).map(|target| Projection { target, ..it }),
                ),
                None => files.extend(self.list(kind, at)),
            }
        }
        for file in files {
            let Some(target) = place(&file.path) else { continue };
            if !self.world.may_copy(target.len(), at) {
                break;
            }
            let mode = file.mode.unwrap_or(default);
            if mode > 0o777 {
                at.refuse(format!(
                    "mode {mode} is above 0777: write an octal number with a leading 0"
                ));
            }
            self.add_file(target, &file.source, file.content, mode);
        }
        let empty =
            TmpfsSource { size: Some(Bytes(1 << 20)), mode: Some(0o755), ..TmpfsSource::default() };
        is_directory.then_some(MountSource::Tmpfs(empty))
    }

    fn list(&self, kind: &str, at: &Cursor<'a>) -> Vec<File> {
        let items = at.get("items").items();
        let file = |item: &Cursor<'_>, source: String, content| File {
            path: joined(&[item.get("path").str()]),
            source,
            content,
            mode: item.get("mode").count(),
        };
        let kind = match kind {
            "configMap" => "ConfigMap",
            "secret" => "Secret",
            "downwardAPI" => {
                let of = |item: &Cursor<'a>| {
                    let text = self.downward(item, item, true)?;
                    let source = format!("pod.{:08x}", crate::names::hash(&text) >> 32);
                    Some(file(item, source, Content::Plain(text.into_bytes())))
                };
                return items.iter().filter_map(of).collect();
            }
            // The table of fields refuses all other kinds of volumes.
            _ => return Vec::new(),
        };
        let name = at.get("secretName").given().unwrap_or_else(|| at.get("name"));
        if name.non_empty().is_none() {
            at.refuse(format!("needs the name of a {kind}"));
        }
        let is_optional = at.get("optional").is_true();
        let Some(found) = self.world.find(kind, &name, is_optional) else { return Vec::new() };
        let source = |key: &str| {
            if kind == "Secret" { "empty".to_owned() } else { format!("{}.{key}", name.str()) }
        };
        let contents = contents(self.world.view, &found);
        if items.is_empty() {
            let whole = |(key, content): (&str, _)| File {
                path: key.to_owned(),
                source: source(key),
                content,
                mode: None,
            };
            return contents
                .into_iter()
                .take_while(|it| self.world.may_copy(it.0.len() + it.1.size(), at))
                .map(whole)
                .collect();
        }
        let chosen = |item: &Cursor<'_>| {
            let key = item.get("key");
            let content = contents.get(key.str());
            if content.is_none() && !is_optional {
                key.refuse(missing_key(&found.key().title(), key.str()));
            }
            Some(file(
                item,
                source(key.str()),
                content.filter(|it| self.world.may_copy(it.size(), at))?.clone(),
            ))
        };
        items.iter().filter_map(chosen).collect()
    }
}
