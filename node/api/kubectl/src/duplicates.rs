//! Finds the fields that occur twice in JSON, of which a parser keeps only the last. Pure.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::custom::Path;
use crate::invalid::CAUSES_MAX;

/// A message for each repeated field. A body that is no JSON has none.
pub(crate) fn find(body: &[u8]) -> Vec<String> {
    let mut found = Vec::new();
    let search = Search { path: &Path::Root, found: &mut found };
    let read = search.deserialize(&mut serde_json::Deserializer::from_slice(body));
    read.map(|()| found).unwrap_or_default()
}

struct Search<'a> {
    path: &'a Path<'a>,
    found: &'a mut Vec<String>,
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, source: D) -> Result<(), D::Error> {
        source.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let mut names = BTreeSet::new();
        while let Some(Name(name)) = fields.next_key()? {
            let path = Path::Field(self.path, &name);
            if names.contains(&name) && self.found.len() < CAUSES_MAX {
                self.found.push(format!("duplicate field \"{:.256}\"", path.to_string()));
            }
            fields.next_value_seed(Search { path: &path, found: &mut *self.found })?;
            names.insert(name);
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        for at in 0.. {
            let path = Path::Index(self.path, at);
            if items.next_element_seed(Search { path: &path, found: &mut *self.found })?.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_name_is_found_at_any_depth_however_it_is_spelt() {
        let body = br#"{"a": [1.5, {"b": null, "c": {"b": -1}, "\u0062": true}], "a": "x"}"#;
        assert_eq!(find(body), [r#"duplicate field "a[1].b""#, r#"duplicate field "a""#]);
        assert!(find(b"a: 1").is_empty());
    }
}
