//! Reads Compose files into one tree, together with the files that they include or extend.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::budget::{self, Budget, FILE_BYTES};
use super::diagnostic::{Fault, Notes, Place};
use super::dotenv;
use super::host::Host;
use super::item::{Field, Item, Value};
use super::merge::{merged, settled};
use super::paths::Folders;
use super::variables::{Variables, replace};
use crate::{file_name, yaml};

/// The file of variables in the same directory as a Compose file.
const DOT_ENV: &str = ".env";
/// The warning about unset variables.
const UNSET: &str = "these variables are not set, and count as empty";
/// Maximum length of a chain of files that include or extend each other.
const DEPTH_MAX: usize = 16;
/// The top-level keys to which an included file adds its objects.
const LISTS: [&str; 5] = ["services", "networks", "volumes", "configs", "secrets"];

/// Reads files and records their errors.
pub(super) struct Loader<'a, 'n> {
    pub(super) host: &'a dyn Host,
    pub(super) notes: &'n mut Notes,
    pub(super) budget: &'a Budget,
    /// Whether variables are replaced.
    pub(super) replaces: bool,
    /// A cache of the files that are loaded through `extends`, keyed by path. Their variables are already
    /// substituted.
    pub(super) extended: BTreeMap<PathBuf, Option<Item>>,
}

/// The context in which the values of a file are resolved.
#[derive(Clone)]
struct Context<'a> {
    variables: Variables<'a>,
    /// The project directory, against which relative paths are resolved.
    folder: PathBuf,
    /// The chain of files that include or extend the current file.
    ancestors: Vec<PathBuf>,
}

/// The services of a file that is loaded through `extends`.
struct Base {
    services: Item,
    folder: PathBuf,
    file: PathBuf,
}

impl<'a> Loader<'a, '_> {
    /// Loads several files into one tree. Each file is merged into the result of the files before it.
    pub(super) fn project(
        &mut self,
        files: &[PathBuf],
        folder: &Path,
        variables: &Variables<'a>,
    ) -> Item {
        let context = Context {
            variables: variables.clone(),
            folder: folder.to_owned(),
            ancestors: Vec::new(),
        };
        settled(self.files(files, &context))
    }

    fn files(&mut self, files: &[PathBuf], context: &Context<'a>) -> Item {
        let mut all = Item { place: Place::file(""), value: Value::Nothing };
        for file in files {
            let Some(item) = self.file(file, context) else { continue };
            if all.value == Value::Nothing {
                // If all files are empty, errors still have to name a file.
                all.place = item.place.clone();
            }
            let both = merged(all.clone(), item, &[]);
            all = self.notes.kept(both).unwrap_or(all);
        }
        all
    }

    /// Adds the variables of a file in `.env` format.
    pub(super) fn add_variables(&mut self, file: &Path, variables: &mut Variables<'a>) {
        let place = Place::file(&file.display().to_string());
        let Some(text) = self.text(&place, |host| host.text(file)) else { return };
        let found =
            dotenv::parse((&text, &place), &|name| variables.value(name), self.budget, self.notes);
        let found = found.map_err(|(line, reason)| Fault::new(&place.at(line), reason));
        variables.add(self.notes.kept(found).unwrap_or_default());
    }

    /// The variables of a project. They come from the environment and from `.env` in the project directory.
    pub(super) fn variables(&mut self, folder: &Path, known: &Variables<'a>) -> Variables<'a> {
        let mut variables = known.clone();
        let file = folder.join(DOT_ENV);
        if self.host.has(&file) {
            self.add_variables(&file, &mut variables);
        }
        variables
    }

    /// Counts `bytes` of expanded text; `None` beyond the limit. Only the first such place gets an error.
    fn spend(&mut self, place: &Place, bytes: usize) -> Option<()> {
        let Err(reason) = self.budget.spend(bytes) else { return Some(()) };
        if self.notes.faults.iter().all(|fault| fault.reason != reason) {
            self.notes.refuse(Fault::new(place, reason));
        }
        None
    }

    /// The content of a file.
    fn text(
        &mut self,
        place: &Place,
        read: impl FnOnce(&dyn Host) -> Result<String, String>,
    ) -> Option<String> {
        self.spend(place, FILE_BYTES)?;
        let text = read(self.host).map_err(Fault::unreadable);
        let text = self.notes.kept(text)?;
        self.spend(place, text.len()).map(|()| text)
    }

    /// The tree of a file, with the files that it includes and extends.
    fn file(&mut self, file: &Path, context: &Context<'a>) -> Option<Item> {
        let mut item = self.own(file, &context.variables, &context.folder)?;
        let mut context = context.clone();
        context.ancestors.push(file.to_owned());
        let included = take(&mut item, "include");
        for entry in included.iter().flat_map(Item::items) {
            let Some(other) = self.included(entry, &context) else { continue };
            let both = merged(other, item.clone(), &[]);
            item = self.notes.kept(both).unwrap_or(item);
        }
        self.extend(&mut item, file, &context);
        Some(item)
    }

    /// The tree of a single file, without includes. Its variables are replaced, and its paths are absolute.
    fn own(&mut self, file: &Path, variables: &Variables<'a>, folder: &Path) -> Option<Item> {
        let place = Place::file(&file_name::name(file));
        let text = self.text(&place, |host| host.declaration(file))?;
        let documents = yaml::documents(&text);
        let documents = documents.map_err(|fault| Fault::new(&place.at(fault.line), fault.reason));
        let mut all = Item { place: place.clone(), value: Value::Nothing };
        for document in self.notes.kept(documents)? {
            let item = Item::new(document, &place, &mut |place, text| {
                self.replaced(place, text, variables)
            });
            self.spend(&place, budget::size(&item))?;
            let is_object = matches!(item.value, Value::Fields(_) | Value::Nothing);
            if !is_object {
                self.notes.refuse(item.fault("a Compose file is an object with services"));
                return None;
            }
            all = self.notes.kept(merged(all, item, &[]))?;
        }
        // If variables are left for a later reader, that reader must not find any in the names of directories.
        let literal =
            |text: &str| if self.replaces { text.to_owned() } else { text.replace('$', "$$") };
        let home = self.host.variable("HOME").map(|home| literal(&home));
        Folders { own: literal(&folder.to_string_lossy()).into(), home }.complete(&mut all);
        Some(all)
    }

    /// The text of a scalar with its variables replaced; `None` if it has no variables.
    fn replaced(&mut self, place: &Place, text: &str, variables: &Variables<'_>) -> Option<String> {
        if !self.replaces || !text.contains('$') {
            return None;
        }
        let replaced = replace(text, &|name| variables.value(name));
        self.spend(place, 0)?;
        let replaced = self.notes.kept(replaced.map_err(|reason| Fault::new(place, reason)))?;
        for name in &replaced.unset {
            self.notes.warn_about(place, UNSET, name);
            self.notes.unset.insert((place.clone(), name.clone()));
        }
        Some(replaced.text)
    }

    /// Loads the files that one entry of the `include` list names, and returns their merged tree.
    fn included(&mut self, entry: &Item, context: &Context<'a>) -> Option<Item> {
        let paths = match entry.field("path") {
            Some(paths) => paths.texts(),
            None => entry.texts(),
        };
        let paths = self.notes.kept(paths.map_err(|fault| fault.within("include")))?;
        let own = Folders { own: context.folder.clone(), home: self.host.variable("HOME") };
        let mut files = Vec::with_capacity(paths.len());
        for path in &paths {
            let file = PathBuf::from(own.absolute(path));
            let reason = if path.contains("://") || path.starts_with("git@") {
                Some(format!("include: {path} is not a file: download it first"))
            } else if context.ancestors.contains(&file) || context.ancestors.len() > DEPTH_MAX {
                Some(format!("include: {path} includes itself"))
            } else {
                None
            };
            if let Some(reason) = reason {
                self.notes.refuse(entry.fault(reason));
                return None;
            }
            files.push(file);
        }
        let folder = match entry.field("project_directory").and_then(Item::scalar) {
            Some(folder) => PathBuf::from(own.absolute(folder)),
            None => files.first()?.parent()?.to_owned(),
        };
        let variables = match entry.field("env_file") {
            Some(given) => {
                let given = self.notes.kept(given.texts())?;
                let mut variables = context.variables.clone();
                for file in given.iter().filter(|file| *file != "/dev/null") {
                    self.add_variables(Path::new(&own.absolute(file)), &mut variables);
                }
                variables
            }
            None => self.variables(&folder, &context.variables),
        };
        let mut all = self
            .files(&files, &Context { variables, folder, ancestors: context.ancestors.clone() });
        if let Value::Fields(fields) = &mut all.value {
            fields.retain(|field| LISTS.contains(&field.name.as_str()));
        }
        Some(all)
    }

    /// Resolves `extends`: merges each service into a copy of its base service.
    fn extend(&mut self, item: &mut Item, file: &Path, context: &Context<'a>) {
        let Some(services) = item.field("services").cloned() else { return };
        let extends = |field: &Field| field.item.field("extends").is_some();
        if !services.fields().is_ok_and(|fields| fields.iter().any(extends)) {
            return;
        }
        let base = Base { services, folder: context.folder.clone(), file: file.to_owned() };
        let names = base.services.fields().unwrap_or_default().iter().map(|field| &field.name);
        let mut extended = BTreeMap::new();
        for name in names {
            let service = self.extended_service(name, &base, context, &mut Vec::new());
            extended.extend(service.map(|service| (name.clone(), service)));
        }
        if let Value::Fields(lists) = &mut item.value
            && let Some(list) = lists.iter_mut().find(|list| list.name == "services")
            && let Value::Fields(services) = &mut list.item.value
        {
            for service in services {
                if let Some(item) = extended.remove(&service.name) {
                    service.item = item;
                }
            }
        }
    }

    /// The service `name` of a file, merged with its base service. `ancestors` is the chain of services that
    /// extend the service `name`.
    fn extended_service(
        &mut self,
        name: &str,
        from: &Base,
        context: &Context<'a>,
        ancestors: &mut Vec<(PathBuf, String)>,
    ) -> Option<Item> {
        let service = from.services.field(name)?;
        self.spend(&service.place, budget::size(service))?;
        let mut service = service.clone();
        let Some(extends) = take(&mut service, "extends") else { return Some(service) };
        let here = (from.file.clone(), name.to_owned());
        if ancestors.contains(&here) || ancestors.len() > DEPTH_MAX {
            let chain: Vec<_> = ancestors.iter().map(|it| it.1.as_str()).chain([name]).collect();
            let reason = format!("service {name} extends itself: {}", chain.join(" → "));
            self.notes.refuse(extends.fault(reason));
            return None;
        }
        ancestors.push(here);
        let target = extends.field("service").unwrap_or(&extends).text().map(str::to_owned);
        let target = self.notes.kept(target.map_err(|fault| fault.within("extends")))?;
        let other = match extends.field("file").and_then(Item::scalar) {
            Some(file) => Some(self.base(file, &from.folder, &extends, context)?),
            None => None,
        };
        let base = other.as_ref().unwrap_or(from);
        if base.services.field(&target).is_none() {
            let file = base.file.display();
            self.notes.refuse(extends.fault(format!("extends: {file} has no service {target}")));
            return None;
        }
        let base = self.extended_service(&target, base, context, ancestors)?;
        let both = merged(base, service, &["services", name]);
        self.notes.kept(both)
    }

    /// Loads the services of a file that is named in `extends`.
    fn base(
        &mut self,
        file: &str,
        folder: &Path,
        extends: &Item,
        context: &Context<'a>,
    ) -> Option<Base> {
        let own = Folders { own: folder.to_owned(), home: self.host.variable("HOME") };
        let file = PathBuf::from(own.absolute(file));
        let folder = file.parent().unwrap_or(Path::new("/")).to_owned();
        if !self.extended.contains_key(&file) {
            if !self.host.has(&file) {
                let reason = format!("extends: the file {} does not exist", file.display());
                self.notes.refuse(extends.fault(reason));
            } else {
                let read = self.own(&file, &context.variables, &folder);
                self.extended.insert(file.clone(), read);
            }
        }
        let read = self.extended.get(&file)?.as_ref()?;
        let services = read
            .field("services")
            .cloned()
            .unwrap_or_else(|| Item { place: read.place.clone(), value: Value::Nothing });
        Some(Base { services, folder, file })
    }
}

/// Removes a key from an object and returns its value.
fn take(item: &mut Item, key: &str) -> Option<Item> {
    let Value::Fields(fields) = &mut item.value else { return None };
    let at = fields.iter().position(|field| field.name == key)?;
    Some(fields.remove(at).item)
}
