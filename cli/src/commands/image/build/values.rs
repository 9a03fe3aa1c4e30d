//! The values of the options of `swarm image build`.

use std::net::IpAddr;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use swarm_build::{SECRET_MAX, Secret};

use crate::commands::{shell_variable, text_file};
use crate::exit::Failure;

/// The source of a secret. If only the id is given, the secret is read from the environment variable with that
/// name. If there is no such variable, the secret is read from the file with that name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct SecretSource {
    id: String,
    file: Option<String>,
    variable: Option<String>,
}

/// Parses `id=ID,src=FILE` or `id=ID,env=NAME`.
pub(super) fn secret(text: &str) -> Result<SecretSource, String> {
    let (mut source, mut is_variable) = (SecretSource::default(), false);
    for field in text.split(',') {
        match field.split_once('=').unwrap_or((field, "")) {
            ("id", id) => source.id = id.to_owned(),
            ("src" | "source", file) => source.file = Some(file.to_owned()),
            ("env", name) => source.variable = Some(name.to_owned()),
            ("type", kind @ ("env" | "file")) => is_variable = kind == "env",
            _ => return Err("write id=ID,src=FILE or id=ID,env=NAME".to_owned()),
        }
    }
    if is_variable && source.variable.is_none() {
        source.variable = source.file.take().or_else(|| Some(source.id.clone()));
    }
    if source.id.is_empty() { Err("id=ID is missing".to_owned()) } else { Ok(source) }
}

impl SecretSource {
    /// The id and the content of the secret.
    pub(super) fn read(&self) -> Result<(String, Secret), Failure> {
        let Self { id, file, variable } = self;
        let value = std::env::var_os(variable.as_ref().unwrap_or(id));
        let content = match (file, variable, value) {
            (None, _, Some(value)) | (_, Some(_), Some(value)) => value.into_vec(),
            (_, Some(name), None) => {
                return Err(Failure::usage(format!("secret {id}: the variable {name} is not set")));
            }
            (file, None, _) => text_file::bytes(Path::new(file.as_ref().unwrap_or(id)))?,
        };
        if content.len() > SECRET_MAX {
            return Err(Failure::usage(format!("secret {id} is larger than 500 KiB")));
        }
        Ok((id.clone(), Secret(content)))
    }
}

/// The name and value of `--build-arg`; `None` for a bare name that is not set in the environment.
pub(super) fn argument(text: &str) -> Option<(String, String)> {
    match text.split_once('=') {
        Some((name, value)) => Some((name.to_owned(), value.to_owned())),
        None => Some((text.to_owned(), shell_variable::read(text)?)),
    }
}

/// Parses `NAME:ADDRESS` or `NAME=ADDRESS`.
pub(super) fn host(text: &str) -> Result<(String, IpAddr), String> {
    let (name, address) = text.split_once(['=', ':']).unwrap_or_default();
    let address = address.trim_matches(['[', ']']).parse().ok().filter(|_| !name.is_empty());
    address
        .map(|address| (name.to_owned(), address))
        .ok_or_else(|| "write it like db:10.0.0.5".to_owned())
}

/// The source of a named context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Context {
    Directory(PathBuf),
    Image(String),
}

/// Parses `NAME=DIR` or `NAME=docker-image://IMAGE`.
pub(super) fn context(text: &str) -> Result<(String, Context), String> {
    let parts =
        text.split_once('=').filter(|(name, source)| !name.is_empty() && !source.is_empty());
    let (name, source) = parts.ok_or("write NAME=DIR or NAME=docker-image://IMAGE")?;
    let context = match source.strip_prefix("docker-image://") {
        Some(image) => Context::Image(image.to_owned()),
        None if source == "-" => return Err("only the main context can be stdin".to_owned()),
        None => Context::Directory(source.into()),
    };
    Ok((name.to_owned(), context))
}
