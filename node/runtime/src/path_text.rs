//! Paths in JSON records, for `#[serde(with = "path_text")]`: a text, or a list of bytes if the path is not valid
//! UTF-8.
//!
//! The kernel allows any bytes except NUL in a name, but serde refuses to write a path that is not valid UTF-8.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The stored form of one path.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Form {
    Text(String),
    Bytes(Vec<u8>),
}

/// A field that consists of paths.
pub(super) trait Paths {
    /// The type of the field, with each path replaced by a [`Form`].
    type Form: Serialize + for<'de> Deserialize<'de>;
    fn form(&self) -> Self::Form;
    fn from_form(form: Self::Form) -> Self;
}

impl Paths for PathBuf {
    type Form = Form;

    fn form(&self) -> Form {
        let bytes = || Form::Bytes(self.as_os_str().as_bytes().to_vec());
        self.to_str().map_or_else(bytes, |text| Form::Text(text.to_owned()))
    }

    fn from_form(form: Form) -> Self {
        match form {
            Form::Text(text) => Self::from(text),
            Form::Bytes(bytes) => Path::new(&OsString::from_vec(bytes)).to_owned(),
        }
    }
}

impl Paths for Option<PathBuf> {
    type Form = Option<Form>;

    fn form(&self) -> Option<Form> {
        self.as_ref().map(Paths::form)
    }

    fn from_form(form: Option<Form>) -> Self {
        form.map(Paths::from_form)
    }
}

impl Paths for Vec<PathBuf> {
    type Form = Vec<Form>;

    fn form(&self) -> Vec<Form> {
        self.iter().map(Paths::form).collect()
    }

    fn from_form(form: Vec<Form>) -> Self {
        form.into_iter().map(Paths::from_form).collect()
    }
}

pub(super) fn serialize<T: Paths, S: Serializer>(paths: &T, to: S) -> Result<S::Ok, S::Error> {
    paths.form().serialize(to)
}

pub(super) fn deserialize<'de, T: Paths, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::Form::deserialize(from).map(T::from_form)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Record {
        #[serde(with = "super")]
        one: PathBuf,
        #[serde(with = "super")]
        none: Option<PathBuf>,
        #[serde(with = "super")]
        some: Vec<PathBuf>,
    }

    #[test]
    fn a_path_of_any_bytes_is_read_as_it_was_written() {
        let odd = PathBuf::from(OsString::from_vec(b"/gr\xf6sse".to_vec()));
        let record = Record { one: "/größe".into(), none: None, some: vec![odd] };
        let text = serde_json::to_string(&record).unwrap();
        assert_eq!(text, r#"{"one":"/größe","none":null,"some":[[47,103,114,246,115,115,101]]}"#);
        assert_eq!(serde_json::from_str::<Record>(&text).unwrap(), record);
    }
}
