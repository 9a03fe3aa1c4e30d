//! Reads files that declare services, configs, secrets, volumes and networks, in JSON, YAML or TOML, with the
//! field names of the API.
//!
//! The parsers of all formats return the same tree, which `typed` converts to the API's types. Reading a file
//! needs no node. Names are resolved later by `POST /v1/apply`, which also compares the file with the cluster.

mod typos;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::IgnoredAny;
use swarm_model::config::{ConfigSpec, Data};
use swarm_model::kind::Kind;
use swarm_model::name::Name;
use swarm_model::network::NetworkSpec;
use swarm_model::object::ObjectSpec;
use swarm_model::secret::SecretSpec;
use swarm_model::service::ServiceSpec;
use swarm_model::volume::VolumeSpec;

use crate::tree::{Fault, Field, Node, Value};
use crate::{json, toml, typed, yaml};

/// Lists that may also be written as objects, with the names of their items as keys.
const BY_NAME: [&str; 4] = ["Configs", "Secrets", "Volumes", "Networks"];

/// The content of a file.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    configs: Option<Vec<ConfigEntry>>,
    secrets: Option<Vec<SecretEntry>>,
    volumes: Option<Vec<VolumeSpec>>,
    networks: Option<Vec<NetworkSpec>>,
    services: Option<Vec<ServiceSpec>>,
}

/// A config. Its content has one of three forms.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConfigEntry {
    name: Name,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// Base64, as in the API.
    data: Option<Data>,
    /// A path relative to the folder of the manifest.
    file: Option<PathBuf>,
    content: Option<String>,
}

/// A secret. Its content is in a separate file, so that the manifest can be shown, stored and shared.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SecretEntry {
    name: Name,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// A path relative to the folder of the manifest.
    file: Option<PathBuf>,
    /// `content` and `data` are parsed only so that they can be refused with a hint.
    content: Option<IgnoredAny>,
    data: Option<IgnoredAny>,
}

/// The objects of a file.
#[derive(Debug, Clone, Default)]
pub struct Declared {
    /// Its configs.
    pub configs: Vec<ConfigSpec>,
    /// Its secrets.
    pub secrets: Vec<SecretSpec>,
    /// Its volumes.
    pub volumes: Vec<VolumeSpec>,
    /// Its networks.
    pub networks: Vec<NetworkSpec>,
    /// Its services.
    pub services: Vec<ServiceSpec>,
}

/// Reads the content of a config or secret, or says why it cannot.
pub type Files<'a> = &'a dyn Fn(Kind, &Path) -> Result<Vec<u8>, String>;

/// Parses `text`. Without the `extension` of its file, the format is guessed.
///
/// # Errors
/// The first invalid line.
pub fn parse(text: &str, extension: Option<&str>, files: Files<'_>) -> Result<Declared, Fault> {
    of_tree(&tree(text, extension)?, files)
}

/// The first half of [`parse`]: the values of a file, with all of its objects in lists.
///
/// # Errors
/// The first invalid line.
pub fn tree(text: &str, extension: Option<&str>) -> Result<Node, Fault> {
    let tree = match extension.map(str::to_lowercase).as_deref() {
        _ if text.trim().is_empty() => Ok(Node { line: 1, value: Value::Nothing }),
        Some("json") => json::parse(text),
        Some("yaml" | "yml") => yaml::parse(text),
        Some("toml") => toml::parse(text),
        Some(_) | None => guess(text),
    };
    let tree = tree.map_err(|fault| typos::with_hint(text, fault))?;
    if tree.value == Value::Nothing {
        return Err(Fault::new(
            1,
            "the file is empty: it has to declare Services, Configs, Secrets, Volumes or Networks",
        ));
    }
    if let Some(field) = tree.field("Services")
        && matches!(field.node.value, Value::Fields(_))
    {
        let reason = "Services is an object, as in a Compose file: write it as a list (see `swarm apply --help`), \
                      or deploy a Compose file with `swarm stack deploy`";
        return Err(Fault::new(field.line, reason));
    }
    typos::refuse_inspect_output(&tree)?;
    listed(tree)
}

/// The second half of [`parse`].
///
/// # Errors
/// The first invalid line.
pub fn of_tree(tree: &Node, files: Files<'_>) -> Result<Declared, Fault> {
    typos::refuse_decimal_modes(tree)?;
    let manifest: Manifest = typed::read(tree)?;
    let Manifest { configs, secrets, volumes, networks, services } = manifest;
    let has_objects = configs.is_some() || secrets.is_some() || volumes.is_some();
    if !has_objects && networks.is_none() && services.is_none() {
        let reason = "the file has no list of Services, Configs, Secrets, Volumes or Networks: an empty list is \
                      written as []";
        return Err(Fault::new(tree.line, reason));
    }
    let mut declared = Declared::default();
    for (at, entry) in configs.into_iter().flatten().enumerate() {
        let read = entry.read(files);
        let line = item(tree, "Configs", at).line;
        declared.configs.push(read.map_err(|reason| Fault::new(line, reason))?);
    }
    for (at, entry) in secrets.into_iter().flatten().enumerate() {
        let read = entry.read(files);
        let line = item(tree, "Secrets", at).line;
        declared.secrets.push(read.map_err(|reason| Fault::new(line, reason))?);
    }
    declared.volumes = volumes.unwrap_or_default();
    declared.networks = networks.unwrap_or_default();
    declared.services = services.unwrap_or_default();
    check(tree, &declared)?;
    Ok(declared)
}

/// Converts objects that are keyed by name to lists. Compose files use the keyed form: `secrets: {db: {file:
/// db.txt}}`.
///
/// # Errors
/// The line of an entry whose value is not an object with fields.
fn listed(mut tree: Node) -> Result<Node, Fault> {
    if let Value::Fields(lists) = &mut tree.value {
        for list in lists {
            let is_known = BY_NAME.iter().any(|name| list.name.eq_ignore_ascii_case(name));
            if let (true, Value::Fields(objects)) = (is_known, &mut list.node.value) {
                let named = std::mem::take(objects).into_iter().map(|it| named(&list.name, it));
                list.node.value = Value::List(named.collect::<Result<_, _>>()?);
            }
        }
    }
    Ok(tree)
}

/// An item of `list`, with its key as the field `Name`.
fn named(list: &str, object: Field) -> Result<Node, Fault> {
    let Field { name, line, node } = object;
    let fields = match node.value {
        Value::Fields(fields) => fields,
        Value::Nothing => Vec::new(),
        Value::Word(_) | Value::Text(_) | Value::List(_) | Value::Marked(..) => {
            return Err(Fault::new(
                line,
                format!("{list}.{name}: it is not an object with fields"),
            ));
        }
    };
    let name = Node { line, value: Value::Text(name) };
    let name = Field { name: "Name".to_owned(), line, node: name };
    Ok(Node { line, value: Value::Fields([name].into_iter().chain(fields).collect()) })
}

/// Checks the rules that the types do not express.
fn check(tree: &Node, declared: &Declared) -> Result<(), Fault> {
    let mut names = BTreeSet::new();
    let mut once = |kind: Kind, name: &Name, line| match names.insert((kind, name.clone())) {
        true => Ok(()),
        false => Err(Fault::new(line, format!("there are two {kind}s called {name}"))),
    };
    let configs = declared.configs.iter().cloned().map(ObjectSpec::from).enumerate();
    let volumes = declared.volumes.iter().cloned().map(ObjectSpec::from).enumerate();
    let secrets = declared.secrets.iter().cloned().map(ObjectSpec::from).enumerate();
    let networks = declared.networks.iter().cloned().map(ObjectSpec::from).enumerate();
    for (at, spec) in configs.chain(secrets).chain(volumes).chain(networks) {
        let (kind, name) = (spec.kind(), spec.name());
        let node = item(tree, &format!("{kind:?}s"), at);
        spec.validate().map_err(|error| {
            Fault::new(node.line_of(&error.field), format!("{kind} {name}: {error}"))
        })?;
        once(kind, name, node.line)?;
    }
    for (at, spec) in declared.services.iter().enumerate() {
        let (node, name) = (item(tree, "Services", at), &spec.name);
        spec.clone().declared().map_err(|error| {
            Fault::new(node.line_of(&error.field), format!("service {name}: {error}"))
        })?;
        once(Kind::Service, name, node.line)?;
    }
    Ok(())
}

/// Parses a text whose format is not known from a file name.
fn guess(text: &str) -> Result<Node, Fault> {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let first = lines.find(|line| !line.starts_with('#')).unwrap_or_default();
    let sign = first.find(['=', ':']).map(|at| first.as_bytes()[at]);
    match (first.as_bytes().first(), sign) {
        (Some(b'{'), _) => json::parse(text),
        // A list in JSON, as `inspect` prints it.
        _ if first == "[" || first.starts_with("[{") => json::parse(text),
        (Some(b'['), _) | (_, Some(b'=')) => toml::parse(text),
        _ => yaml::parse(text),
    }
}

/// The item at position `at` of a list in the file.
fn item<'a>(tree: &'a Node, list: &str, at: usize) -> &'a Node {
    match tree.field(list).map(|field| &field.node.value) {
        Some(Value::List(items)) => items.get(at).unwrap_or(tree),
        Some(_) | None => tree,
    }
}

impl ConfigEntry {
    /// The config with its content.
    ///
    /// # Errors
    /// When the content is missing or given in more than one form, or the file cannot be read.
    fn read(self, files: Files<'_>) -> Result<ConfigSpec, String> {
        let Self { name, labels, data, file, content } = self;
        let data = match (data, file, content) {
            (Some(data), None, None) => data,
            (None, Some(file), None) => {
                let bytes = files(Kind::Config, &file);
                let hint = typos::of_path(&file);
                bytes.map_err(|failure| format!("config {name}: {failure}{hint}"))?.into()
            }
            (None, None, Some(content)) => content.into_bytes().into(),
            _ => {
                return Err(format!("config {name} needs one of File, Content and Data (base64)"));
            }
        };
        Ok(ConfigSpec::new(name, labels, data))
    }
}

impl SecretEntry {
    /// The secret with its content.
    ///
    /// # Errors
    /// When the content is given in the manifest itself, no file is given, or the file cannot be read.
    fn read(self, files: Files<'_>) -> Result<SecretSpec, String> {
        let Self { name, labels, file, content, data } = self;
        if content.is_some() || data.is_some() {
            return Err(format!(
                "secret {name}: its content does not belong in this file: write it to a separate file, and name \
                 that file with File"
            ));
        }
        let file = file.ok_or_else(|| format!("secret {name} needs a File with its content"))?;
        let data = files(Kind::Secret, &file);
        let hint = typos::of_path(&file);
        let data = data.map_err(|failure| format!("secret {name}: {failure}{hint}"))?;
        Ok(SecretSpec::new(name, labels, data.into()))
    }
}
