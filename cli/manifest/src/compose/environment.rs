//! The environment of a service: its own variables, and those from `env_file`.

use std::collections::BTreeMap;
use std::path::Path;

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
        let own: BTreeMap<String, String> = own.collect();
        let mut all = BTreeMap::new();
        for file in service.item("env_file").map(Item::items).unwrap_or_default() {
            let found = self.variables_of(file, &own, &all);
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
        all.into_iter().filter_map(expand).collect()
    }

    /// The variables of an item of `env_file`. Their values may refer to other variables: `own` holds those of the
    /// service's `environment`, and `before` holds those of earlier items.
    fn variables_of(
        &self,
        item: &Item,
        own: &BTreeMap<String, String>,
        before: &BTreeMap<String, String>,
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
        budget.spend(FILE_BYTES).map_err(|reason| item.fault(reason))?;
        let text = self.host.text(file).map_err(|reason| item.fault(reason))?;
        budget.spend(text.len()).map_err(|reason| item.fault(reason))?;
        let values = |name: &str| {
            let known = || own.get(name).or_else(|| before.get(name)).map(|it| budget.copy(it));
            self.variables.value(name).or_else(known)
        };
        let found = match format {
            None | Some("") => dotenv::parse(&text, &values, budget),
            Some("raw") => dotenv::raw(&text, &values),
            Some(other) => return Err(item.fault(format!("the format {other} is unknown"))),
        };
        found.map_err(|(line, reason)| Fault::new(&Place::file(path).at(line), reason))
    }
}
