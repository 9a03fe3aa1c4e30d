//! Paths in Compose files. Paths are relative to the project directory. The exception is a file that is loaded
//! through `extends`: its paths are relative to its own directory.

use std::path::{Component, Path, PathBuf};

use super::diagnostic::Place;
use super::item::{Field, Item, Value};
use crate::docker::parse_propagation;

/// The end of a mount's source that was relative in its file. It survives merging, and `mounts` removes it.
pub(super) const WAS_RELATIVE: &str = "/.";

/// The directories against which paths are resolved.
#[derive(Debug, Clone)]
pub(super) struct Folders {
    /// The directory of the project or file.
    pub(super) own: PathBuf,
    /// The user's home directory, for paths that begin with `~`.
    pub(super) home: Option<String>,
}

impl Folders {
    /// The absolute path of `text`, without `.` and `..`.
    pub(super) fn absolute(&self, text: &str) -> String {
        let home = self.home.as_deref().filter(|_| text == "~" || text.starts_with("~/"));
        let path = match home {
            Some(home) => Path::new(home).join(text.trim_start_matches(['~', '/'])),
            None => self.own.join(text),
        };
        plain(&path)
    }

    /// Makes all paths in a file absolute.
    pub(super) fn complete(&self, file: &mut Item) {
        for (list, key) in [("configs", "file"), ("secrets", "file")] {
            for object in objects(file, list) {
                self.rewrite(&mut object.item, key);
            }
        }
        for volume in objects(file, "volumes") {
            if let Some(options) = field(&mut volume.item, "driver_opts") {
                let is_bind = options
                    .field("o")
                    .and_then(Item::scalar)
                    .is_some_and(|flags| flags.split(',').any(binds));
                if is_bind
                    && field(options, "device").and_then(|it| it.scalar()).is_some_and(is_path)
                {
                    self.rewrite_source(options, "device");
                }
            }
        }
        for service in objects(file, "services") {
            if let Some(build) = field(&mut service.item, "build") {
                each(build, |build| self.context(build));
            }
            self.rewrite(&mut service.item, "env_file");
            self.rewrite(&mut service.item, "label_file");
            if let Some(options) = field(&mut service.item, "security_opt") {
                each(options, |item| self.profile(item));
            }
            if let Some(mounts) = field(&mut service.item, "volumes") {
                each(mounts, |item| self.mount(item));
            }
        }
    }

    /// Resolves the paths in the value of `key`: a string, a list, or objects with a `path`.
    fn rewrite(&self, item: &mut Item, key: &str) {
        let Some(value) = field(item, key) else { return };
        each(value, |item| match &mut item.value {
            Value::Word(text) | Value::Text(text) => *text = self.absolute(text),
            _ => self.rewrite_path(item),
        });
    }

    fn rewrite_path(&self, item: &mut Item) {
        if let Some(Value::Word(text) | Value::Text(text)) =
            field(item, "path").map(|path| &mut path.value)
        {
            *text = self.absolute(text);
        }
    }

    /// Makes the context of a build absolute, unless it is a URL.
    fn context(&self, build: &mut Item) {
        if let Value::Word(text) | Value::Text(text) = &mut build.value {
            if !text.contains("://") && !text.starts_with("git@") {
                *text = self.absolute(text);
            }
        } else if let Some(context) = field(build, "context") {
            self.context(context);
        }
    }

    /// Makes the path in `seccomp=FILE` absolute.
    fn profile(&self, item: &mut Item) {
        if let Value::Word(text) | Value::Text(text) = &mut item.value
            && let Some((name, file)) = text.split_once(['=', ':'])
            && name == "seccomp"
            && !matches!(file, "unconfined" | "default" | "builtin")
        {
            *text = format!("seccomp={}", self.absolute(file));
        }
    }

    /// The absolute path of a mount's source, marked with [`WAS_RELATIVE`]. A socket has no data, and gets no
    /// mark.
    fn source(&self, text: &str) -> String {
        let is_relative = !text.starts_with('/') || text.ends_with(WAS_RELATIVE);
        let mark = if is_relative && !text.ends_with(".sock") { WAS_RELATIVE } else { "" };
        self.absolute(text) + mark
    }

    fn rewrite_source(&self, item: &mut Item, key: &str) {
        if let Some(Value::Word(text) | Value::Text(text)) =
            field(item, key).map(|it| &mut it.value)
        {
            *text = self.source(text);
        }
    }

    /// Makes the source of a mount absolute, if it is a path.
    fn mount(&self, item: &mut Item) {
        if item.field("type").and_then(Item::scalar) == Some("bind") {
            self.rewrite_source(item, "source");
        } else if let Value::Word(text) | Value::Text(text) = &mut item.value
            && let Some((source, rest)) = text.split_once(':').filter(|(path, _)| is_path(path))
        {
            let source = self.source(source);
            if source.contains(':') {
                let rest = rest.to_owned();
                *item = long_mount(&item.place, source, &rest);
            } else {
                *text = format!("{source}:{rest}");
            }
        }
    }
}

/// A bind mount in the long syntax, for a `source` whose colon the short syntax would read as a separator. `rest`
/// is `TARGET[:OPTIONS]`.
fn long_mount(place: &Place, source: String, rest: &str) -> Item {
    let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
    let field = |name: &str, value| Field {
        name: name.to_owned(),
        place: place.clone(),
        item: Item { place: place.clone(), value },
    };
    let flag = |name, is_set: bool| field(name, Value::Word(is_set.to_string()));
    let mut bind = vec![flag("create_host_path", !source.ends_with(".sock"))];
    let propagation = options.rsplit([',', ':']).find(|it| parse_propagation(it).is_ok());
    bind.extend(propagation.map(|it| field("propagation", Value::Text(it.to_owned()))));
    let fields = vec![
        field("type", Value::Text("bind".to_owned())),
        field("source", Value::Text(source)),
        field("target", Value::Text(target.to_owned())),
        flag("read_only", options.split([',', ':']).any(|it| it == "ro")),
        field("bind", Value::Fields(bind)),
    ];
    Item::object(place, fields)
}

/// Whether the source of a mount is a path and not the name of a volume.
pub(super) fn is_path(text: &str) -> bool {
    text.starts_with(['/', '.', '~'])
}

/// Whether the mount options of a volume, like `bind,ro`, ask for a plain bind mount.
pub(super) fn binds(options: &str) -> bool {
    let is_bind = |option: &str| matches!(option, "bind" | "rbind");
    options.split(',').any(is_bind)
        && options.split(',').all(|it| is_bind(it) || matches!(it, "ro" | "rw" | "defaults"))
}

/// A path without `.` and `..`.
fn plain(path: &Path) -> String {
    let mut out = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(out.pop()),
            Component::CurDir => {}
            other => out.push(other),
        }
    }
    out.to_string_lossy().into_owned()
}

fn objects<'a>(file: &'a mut Item, list: &str) -> &'a mut [Field] {
    match field(file, list).map(|item| &mut item.value) {
        Some(Value::Fields(fields)) => fields,
        Some(_) | None => &mut [],
    }
}

fn field<'a>(item: &'a mut Item, name: &str) -> Option<&'a mut Item> {
    match &mut item.value {
        Value::Fields(fields) => {
            fields.iter_mut().find(|field| field.name == name).map(|field| &mut field.item)
        }
        _ => None,
    }
}

/// Calls `change` for each item of a list, or for a single value.
fn each(item: &mut Item, change: impl Fn(&mut Item)) {
    match &mut item.value {
        Value::List(items) => items.iter_mut().for_each(change),
        Value::Marked(_, inner) => each(inner, change),
        _ => change(item),
    }
}
