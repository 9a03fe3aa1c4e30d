//! Answers the parsers' questions for one site, and records what they read.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use swarm_manifest::compose::project::Listing;
use swarm_manifest::compose::{Host, site_value};
use swarm_manifest::tree::{Fault, Node, Value};

use super::inputs::{Inputs, Machine, Values};

/// A part of the path that stands for the project directory.
pub const FOLDER: &str = "/<project>";
/// The number of such parts, so that `../data` does not become a path of the node.
const FOLDER_DEPTH: usize = 16;
/// Stands for the values of sites that do not exist yet. It is valid as a name, a count and a port.
pub(super) const SAMPLE: &str = "7919";

/// The project directory that parsers get in place of a real one.
pub fn project_folder() -> String {
    FOLDER.repeat(FOLDER_DEPTH)
}

/// The key of a path in [`Inputs`].
fn key(path: &Path) -> String {
    let text = path.to_string_lossy();
    let rest = text.trim_start_matches(FOLDER);
    let relative = match (text.len() - rest.len()) / FOLDER.len() {
        0 => rest.to_owned(),
        depth => "../".repeat(FOLDER_DEPTH.saturating_sub(depth)) + rest.trim_start_matches('/'),
    };
    let parts = Path::new(&relative).components().filter(|it| *it != Component::CurDir);
    parts.collect::<PathBuf>().display().to_string()
}

pub(super) struct Reader<'a> {
    machine: &'a dyn Machine,
    pub(super) values: &'a Values,
    /// Whether a missing label counts as [`SAMPLE`].
    pub(super) is_sample: bool,
    pub(super) read: RefCell<Inputs>,
    /// The optional parts that were asked for in vain, like `file .env`.
    pub(super) missed: RefCell<BTreeSet<String>>,
    /// The site's values that the files have used.
    used: RefCell<BTreeSet<String>>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(machine: &'a dyn Machine, values: &'a Values) -> Self {
        Self {
            machine,
            values,
            is_sample: false,
            read: RefCell::default(),
            missed: RefCell::default(),
            used: RefCell::default(),
        }
    }

    /// Keeps a site's values from leading to other files of the machine that deploys. Paths arrive without their
    /// `..`, so such a value ends all reading.
    fn confined(&self, path: &Path) -> Result<String, String> {
        let key = key(path);
        let escapes = |value: &&String| {
            value.split(['/', ':']).any(|part| matches!(part, "." | ".."))
                || key.starts_with('/')
                    && (value.starts_with('~') || key.starts_with(&self::key(Path::new(value))))
        };
        match self.used.borrow().iter().find(escapes) {
            Some(value) => {
                Err(format!("the site's value {value:?} could lead out of the project's folders"))
            }
            None => Ok(key),
        }
    }

    fn of_site(&self, field: &str) -> Option<String> {
        let value = match field.strip_prefix("labels.") {
            Some(key) => {
                self.values.labels.get(key).cloned().or(self.is_sample.then(|| SAMPLE.to_owned()))
            }
            None => (field == "name").then(|| self.values.site.clone()),
        };
        self.used.borrow_mut().extend(value.clone());
        value
    }

    pub(super) fn list(&self, path: &Path) -> Result<Listing, String> {
        let listing = self.machine.list(&self.confined(path)?)?;
        self.read.borrow_mut().folders.insert(key(path), listing.clone());
        Ok(listing)
    }

    /// Replaces `${site.…}` in each scalar. `$${site.…}` stands for that text itself.
    pub(super) fn fill(&self, node: &mut Node) -> Result<(), Fault> {
        match &mut node.value {
            Value::Nothing => Ok(()),
            Value::List(items) => items.iter_mut().try_for_each(|it| self.fill(it)),
            Value::Fields(fields) => fields.iter_mut().try_for_each(|it| self.fill(&mut it.node)),
            Value::Marked(_, inner) => self.fill(inner),
            Value::Word(text) | Value::Text(text) => {
                *text = self.filled(text).map_err(|reason| Fault::new(node.line, reason))?;
                Ok(())
            }
        }
    }

    fn filled(&self, mut rest: &str) -> Result<String, String> {
        let mut out = String::new();
        while let Some(start) = rest.find("${site.") {
            let (inside, behind) =
                rest[start + 2..].split_once('}').ok_or("\"${site.\" is not closed")?;
            out += &rest[..start];
            out += &match rest[..start].ends_with('$') {
                true => format!("{{{inside}}}"),
                false => site_value(inside, &|name| self.variable(name))?,
            };
            rest = behind;
        }
        Ok(out + rest)
    }
}

impl Host for Reader<'_> {
    fn text(&self, file: &Path) -> Result<String, String> {
        swarm_file::encoding::text(&self.bytes(file)?)
            .map_err(|why| format!("{}, {why}", key(file)))
    }

    fn bytes(&self, file: &Path) -> Result<Vec<u8>, String> {
        let bytes = self.machine.bytes(&self.confined(file)?)?;
        self.read.borrow_mut().files.insert(key(file), bytes.clone().into());
        Ok(bytes)
    }

    fn has(&self, file: &Path) -> bool {
        let exists = self.machine.has(&key(file));
        self.missed.borrow_mut().extend((!exists).then(|| format!("file {}", key(file))));
        exists
    }

    fn has_content(&self, _path: &Path) -> bool {
        false
    }

    fn variable(&self, name: &str) -> Option<String> {
        if let Some(field) = name.strip_prefix("site.") {
            return self.of_site(field);
        }
        let Some(value) = self.machine.variable(name) else {
            self.missed.borrow_mut().insert(format!("variable {name}"));
            return None;
        };
        self.read.borrow_mut().variables.insert(name.to_owned(), value.clone().into_bytes().into());
        Some(value)
    }
}
