//! The variables and the labels of a service: its own, and those from `env_file` and `label_file`.

use std::collections::BTreeMap;
use std::path::Path;

use swarm_model::ordering::IntoMap as _;

use super::budget::FILE_BYTES;
use super::diagnostic::{Fault, Notes, Place};
use super::dotenv;
use super::item::{Item, Value};
use super::objects::Scope;
use super::section::Section;
use crate::docker::templates::{UNEXPANDED, expanded, is_unexpanded};

impl Scope<'_> {
    /// The variables of a service. `environment` takes precedence over `env_file`.
    pub(super) fn environment(
        &self,
        service: &Section<'_>,
        notes: &mut Notes,
    ) -> BTreeMap<String, String> {
        let own = service.pairs("environment", notes).into_iter().filter_map(|(name, value)| {
            let value = value.or_else(|| self.variables.value(&name))?;
            Some((name, value))
        });
        let own: BTreeMap<String, String> = own.into_map();
        let mut all = BTreeMap::new();
        for file in service.item("env_file").map(Item::items).unwrap_or_default() {
            let found = self.variables_of(file, &own, &all, notes);
            let fault = |fault: Fault| fault.within("env_file");
            all.extend(notes.kept(found.map_err(fault)).unwrap_or_default());
        }
        all.extend(own);
        let place = service.place_of("environment");
        let expand = |(name, text): (String, String)| {
            if is_unexpanded(&text) {
                notes.warn(place, format!("{name}: {UNEXPANDED}"));
            }
            let value = expanded(&text).map_err(|reason| Fault::new(place, reason).within(&name));
            notes.kept(value).map(|value| (name, value))
        };
        all.into_iter().filter_map(expand).into_map()
    }

    /// The variables of an item of `env_file`. Their values may refer to other variables: `own` holds those of the
    /// service's `environment`, and `before` holds those of earlier items.
    fn variables_of(
        &self,
        item: &Item,
        own: &BTreeMap<String, String>,
        before: &BTreeMap<String, String>,
        notes: &mut Notes,
    ) -> Result<Vec<(String, String)>, Fault> {
        let (path, is_required, format) = match &item.value {
            Value::Fields(_) => {
                let path = item.field("path").ok_or_else(|| item.fault("path is missing"))?;
                let is_required = item.field("required").map_or(Ok(true), Item::flag)?;
                (path.text()?, is_required, item.field("format").and_then(Item::scalar))
            }
            _ => (item.text()?, true, None),
        };
        let file = Path::new(path);
        if !is_required && !self.host.has(file) {
            return Ok(Vec::new());
        }
        let budget = self.variables.budget;
        let text = self.counted_text(file).map_err(|reason| item.fault(reason))?;
        let values = |name: &str| {
            let known = || own.get(name).or_else(|| before.get(name)).map(|it| budget.copy(it));
            self.variables.value(name).or_else(known)
        };
        let found = match format {
            None | Some("") => dotenv::parse((&text, &Place::file(path)), &values, budget, notes),
            Some("raw") => dotenv::raw(&text, &values),
            Some(other) => return Err(item.fault(format!("the format {other} is unknown"))),
        };
        found.map_err(|(line, reason)| Fault::new(&Place::file(path).at(line), reason))
    }

    /// The labels of a service's containers. `labels` takes precedence over `label_file`.
    pub(super) fn container_labels(
        &self,
        service: &Section<'_>,
        notes: &mut Notes,
    ) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        for file in service.item("label_file").map(Item::items).unwrap_or_default() {
            let found =
                self.labels_of(file, &all, notes).map_err(|fault| fault.within("label_file"));
            all.extend(notes.kept(found).unwrap_or_default());
        }
        all.extend(service.labels("labels", notes));
        self.labels(all)
    }

    /// The labels of an item of `label_file`. As in Docker Compose, their values may refer to other labels of such
    /// files, but not to variables. `before` holds the labels of earlier items.
    fn labels_of(
        &self,
        item: &Item,
        before: &BTreeMap<String, String>,
        notes: &mut Notes,
    ) -> Result<Vec<(String, String)>, Fault> {
        let (path, budget) = (item.text()?, self.variables.budget);
        let text = self.counted_text(Path::new(path)).map_err(|reason| item.fault(reason))?;
        let values = |name: &str| before.get(name).map(|it| budget.copy(it));
        dotenv::parse((&text, &Place::file(path)), &values, budget, notes)
            .map_err(|(line, reason)| Fault::new(&Place::file(path).at(line), reason))
    }

    /// The text of a file, which counts towards the limit of the stack's size.
    fn counted_text(&self, file: &Path) -> Result<String, String> {
        let budget = self.variables.budget;
        budget.spend(FILE_BYTES)?;
        let text = self.host.text(file)?;
        budget.spend(text.len())?;
        Ok(text)
    }
}
