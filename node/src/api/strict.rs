//! Strict parsing of JSON that people write: an unknown field is an error, and so is an array in place of an
//! object.

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::Value;

/// Parses `text`.
///
/// # Errors
/// The position of the error, or the unknown fields.
pub fn from_json<T: DeserializeOwned>(text: &[u8]) -> serde_json::Result<T> {
    // Windows programs put a byte order mark in front of a file.
    let text = text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text);
    let mut reader = serde_json::Deserializer::from_slice(text);
    let mut unknown = Vec::new();
    // A `?` stands for the variant of an enum, such as `Process`.
    let mut note = |path: serde_ignored::Path<'_>| unknown.push(path.to_string().replace(".?", ""));
    let read = serde_ignored::deserialize(&mut reader, &mut note)?;
    reader.end()?;
    match &*unknown {
        [] => T::deserialize(Named(serde_json::from_slice(text)?)).map(|_same| read),
        [one] => Err(serde_json::Error::custom(format!("there is no field {one}"))),
        several => {
            Err(serde_json::Error::custom(format!("there are no fields {}", several.join(", "))))
        }
    }
}

/// A value whose structs must be objects. Serde's derived deserializers also accept an array with the fields by
/// position: they would accept `[]` as a struct with default values.
struct Named(Value);

impl Named {
    fn visit_fields<'de, V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        match self.0 {
            Value::Array(_) => Err(serde_json::Error::invalid_type(Unexpected::Seq, &visitor)),
            _ => self.deserialize_any(visitor),
        }
    }
}

impl<'de> IntoDeserializer<'de, serde_json::Error> for Named {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Named {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        match self.0 {
            Value::Array(items) => {
                visitor.visit_seq(SeqDeserializer::new(items.into_iter().map(Self)))
            }
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| (name, Self(value)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
            scalar => scalar.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        self.visit_fields(visitor)
    }

    /// This also applies to the fields of an enum's variant.
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        self.visit_fields(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        match self.0 {
            Value::Object(fields) => {
                let fields = fields.into_iter().map(|(name, value)| (name, Self(value)));
                visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(fields)))
            }
            word => word.deserialize_enum(name, variants, visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> serde_json::Result<V::Value> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> serde_json::Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::service::{ServiceMode, ServiceSpec};

    #[test]
    fn misspelt_fields_are_named_at_any_depth() {
        let spec = |priority: &str, env: &str| {
            format!(
                r#"{{"Name": "web", "{priority}": 3, "Mode": {{"Replicated": {{"Replicas": 1}}}}, "TaskTemplate":
                {{"Runtime": {{"Process": {{"Command": ["/bin/web"], "{env}": {{"A": "b"}}}}}}}}}}"#
            )
        };
        let read = |text: String| from_json::<ServiceSpec>(text.as_bytes());
        assert_eq!(read(spec("Priority", "Env")).expect("is right").priority.0, 3);
        let one = read(spec("Priorty", "Env")).expect_err("misspelt").to_string();
        assert_eq!(one, "there is no field Priorty");
        let both = read(spec("Priorty", "Envs")).expect_err("misspelt").to_string();
        assert_eq!(both, "there are no fields Priorty, TaskTemplate.Runtime.Envs");
        assert!(read(spec("Priority", "Env") + "x").is_err(), "more than one value");
        assert!(
            read("\u{feff}".to_owned() + &spec("Priority", "Env")).is_ok(),
            "a byte order mark is ignored"
        );
    }

    #[test]
    fn an_array_in_place_of_an_object_is_refused_everywhere() {
        let read =
            |text: &str| from_json::<ServiceSpec>(text.as_bytes()).map_err(|it| it.to_string());
        let spec = |mode: &str, process: &str| {
            format!(
                r#"{{"Name": "web", "Mode": {{"Replicated": {mode}}}, "TaskTemplate":
                {{"Runtime": {{"Process": {process}}}}}}}"#
            )
        };
        let (mode, process) = (r#"{"Replicas": 1}"#, r#"{"Command": ["/bin/web"]}"#);
        assert_eq!(
            read(&spec(mode, process)).map(|spec| spec.name.to_string()),
            Ok("web".to_owned())
        );
        for (text, expected) in [
            (spec("[1]", process), "struct variant ServiceMode::Replicated"),
            (spec(mode, r#"[["/bin/web"]]"#), "struct Program"),
        ] {
            let refused = read(&text).expect_err(&text);
            assert!(refused.contains(expected), "{refused}");
        }
        let nothing = from_json::<crate::api::types::LeaveRequest>(b"[]").expect_err("no object");
        assert!(nothing.to_string().contains("expected struct LeaveRequest"), "{nothing}");
    }

    #[test]
    fn written_specs_are_read_back() {
        use swarm_model::fuzz::sample;
        let modes = [
            ServiceMode::Replicated { replicas: 3 },
            ServiceMode::Global {},
            ServiceMode::GlobalJob {},
        ];
        for spec in modes.map(sample::service).into_iter().chain([sample::job()]) {
            let text = serde_json::to_vec(&spec).expect("is json");
            assert_eq!(from_json::<ServiceSpec>(&text).expect("is right"), spec);
        }
    }
}
