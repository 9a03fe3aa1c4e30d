//! Reads the keys of an object in a Compose file. Unknown keys, refused keys and keys without effect are reported,
//! so that no key is dropped silently.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use swarm_model::ordering::IntoMap as _;
use swarm_model::similar;

use super::diagnostic::{Fault, Notes, Place};
use super::item::{Field, Item, Value};
use super::keys::{Effect, Key};
use super::scalar;
use crate::duration;

/// The prefix of extension keys, which hold the author's own data and YAML anchors.
const FOR_PEOPLE: &str = "x-";
/// Follows the path of a key in the warning that this version does not know the key.
pub const UNKNOWN: &str = " is unknown and has no effect";

/// An object of a file.
#[derive(Debug, Clone)]
pub(super) struct Section<'a> {
    fields: &'a [Field],
    place: &'a Place,
    /// The declared object that this section belongs to, like `service web`; empty at the top level of a file.
    owner: String,
    /// The key path from the declared object to this nested object, like `deploy.resources`. It is empty for the
    /// declared object itself.
    path: String,
}

impl<'a> Section<'a> {
    /// An object that is declared in a file, with its known keys.
    pub(super) fn new(item: &'a Item, owner: &str, keys: &[Key], notes: &mut Notes) -> Self {
        Self::at(item, owner.to_owned(), String::new(), keys, notes)
    }

    fn at(item: &'a Item, owner: String, path: String, keys: &[Key], notes: &mut Notes) -> Self {
        let fields = item.fields().map_err(|fault| fault.within(&path).within(&owner));
        let fields = notes.kept(fields).unwrap_or_default();
        let section = Self { fields, place: &item.place, owner, path };
        fields.iter().for_each(|field| section.check(field, keys, notes));
        section
    }

    /// Reports a key that is unknown, is refused or has no effect. A known key with an empty, `false` or `0` value
    /// is not reported.
    fn check(&self, field: &Field, keys: &[Key], notes: &mut Notes) {
        let Field { name, place, item } = field;
        if name.starts_with(FOR_PEOPLE) {
            return;
        }
        let shown = self.inner(name);
        match keys.iter().find(|(known, _)| known == name).map(|(_, effect)| effect) {
            Some(Effect::Same | Effect::Differs) => {}
            Some(_) if item.is_default() => {}
            Some(Effect::None(reason)) => {
                notes.warn(place, format!("{shown} has no effect: {reason}"));
            }
            Some(Effect::Refused(reason)) => {
                notes.refuse(self.fault(place, &format!("{shown} is not supported: {reason}")));
            }
            None => {
                let names: Vec<&str> = keys.iter().map(|(name, _)| *name).collect();
                match similar::meant(name, &names) {
                    Some(meant) => {
                        let reason = format!("there is no key {shown}: did you mean {meant}?");
                        notes.refuse(self.fault(place, &reason));
                    }
                    None => {
                        notes.warn(place, format!("{shown}{UNKNOWN}"));
                    }
                }
            }
        }
    }

    /// The path of a key in this object.
    fn inner(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// A mistake at `place` in this object.
    pub(super) fn fault(&self, place: &Place, reason: &str) -> Fault {
        Fault::new(place, reason).within(&self.owner)
    }

    /// The position of the object.
    pub(super) fn place(&self) -> &'a Place {
        self.place
    }

    /// The position of a key's value, or of the object if the key is missing or null.
    pub(super) fn place_of(&self, key: &str) -> &'a Place {
        self.item(key).map_or(self.place, |item| &item.place)
    }

    /// The position of a key's name, which may be on an earlier line than its value.
    pub(super) fn place_of_key(&self, key: &str) -> &'a Place {
        let field = self.fields.iter().find(|field| field.name == key);
        field.map_or(self.place, |field| &field.place)
    }

    /// The value of a key; `None` if the key is missing or null.
    pub(super) fn item(&self, key: &str) -> Option<&'a Item> {
        let field = self.fields.iter().find(|field| field.name == key)?;
        (field.item.value != Value::Nothing).then_some(&field.item)
    }

    /// Reads the value of a key. An invalid value is reported and treated as missing.
    pub(super) fn read<T>(
        &self,
        key: &str,
        notes: &mut Notes,
        read: impl FnOnce(&'a Item, &mut Notes) -> Result<T, Fault>,
    ) -> Option<T> {
        let item = self.item(key)?;
        let value = read(item, notes);
        notes.kept(value.map_err(|fault| fault.within(&self.inner(key)).within(&self.owner)))
    }

    /// The object under a key; an empty object if the key is missing.
    pub(super) fn section(&self, key: &str, keys: &[Key], notes: &mut Notes) -> Self {
        match self.item(key) {
            Some(item) => self.entry(key, item, keys, notes),
            None => {
                let (owner, path) = (self.owner.clone(), self.inner(key));
                Self { fields: &[], place: self.place, owner, path }
            }
        }
    }

    /// Whether the object has no keys.
    pub(super) fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// An item of the list under a key, as an object.
    pub(super) fn entry(&self, key: &str, item: &'a Item, keys: &[Key], notes: &mut Notes) -> Self {
        Self::at(item, self.owner.clone(), self.inner(key), keys, notes)
    }

    /// A string.
    pub(super) fn text(&self, key: &str, notes: &mut Notes) -> Option<String> {
        self.read(key, notes, |item, _| item.text().map(str::to_owned))
    }

    /// A string or a list of strings.
    pub(super) fn texts(&self, key: &str, notes: &mut Notes) -> Vec<String> {
        self.read(key, notes, |item, _| item.texts()).unwrap_or_default()
    }

    /// The bool under a key; `false` if the key is missing.
    pub(super) fn flag(&self, key: &str, notes: &mut Notes) -> bool {
        let item = self.item(key).filter(|item| item.scalar() != Some(""));
        item.and_then(|_| self.read(key, notes, |item, _| item.flag())).unwrap_or_default()
    }

    /// A whole number. An empty string, which may come from a variable, counts as missing.
    pub(super) fn number<T: FromStr>(&self, key: &str, notes: &mut Notes) -> Option<T> {
        self.item(key).filter(|item| item.scalar() != Some(""))?;
        self.read(key, notes, |item, _| item.number())
    }

    /// A string, parsed with `parse`. An empty string counts as missing.
    pub(super) fn parsed<T, E: ToString>(
        &self,
        key: &str,
        notes: &mut Notes,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Option<T> {
        self.item(key).filter(|item| item.scalar() != Some(""))?;
        self.read(key, notes, |item, _| {
            item.parsed(|text| parse(text).map_err(|error| error.to_string()))
        })
    }

    /// A duration in milliseconds.
    pub(super) fn millis(&self, key: &str, notes: &mut Notes) -> Option<u64> {
        self.parsed(key, notes, duration::parse).map(|span: Duration| duration::millis(span))
    }

    /// The string values of an object, or of a list of `NAME=VALUE`, by name. `None` stands for a name without a
    /// value.
    pub(super) fn pairs(&self, key: &str, notes: &mut Notes) -> BTreeMap<String, Option<String>> {
        self.read(key, notes, pairs).unwrap_or_default()
    }

    /// Like [`Self::pairs`], but a name without a value gets an empty string.
    pub(super) fn labels(&self, key: &str, notes: &mut Notes) -> BTreeMap<String, String> {
        let pairs = self.pairs(key, notes).into_iter();
        pairs.map(|(name, value)| (name, value.unwrap_or_default())).into_map()
    }
}

/// The string values of an object, or of a list of `NAME=VALUE`. Later items of a list replace earlier ones.
fn pairs(item: &Item, notes: &mut Notes) -> Result<BTreeMap<String, Option<String>>, Fault> {
    let mut pairs = BTreeMap::new();
    if let Value::List(items) = &item.value {
        for item in items {
            let text = item.text()?;
            let (name, value) = match text.split_once('=') {
                Some((name, value)) => (name, Some(value.to_owned())),
                None => (text, None),
            };
            if name.is_empty() || name.ends_with(char::is_whitespace) {
                return Err(item.fault(format!("\"{text}\" is not NAME=VALUE")));
            }
            pairs.insert(name.to_owned(), value);
        }
        return Ok(pairs);
    }
    for field in item.fields()? {
        let value = match field.item.value {
            Value::Nothing => None,
            _ => Some(scalar::text(&field.item, notes).map_err(|it| it.within(&field.name))?),
        };
        pairs.insert(field.name.clone(), value);
    }
    Ok(pairs)
}
