//! Reads a pasted file with the parsers of the command line. They get no file and no variable of the node.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use swarm_fleet::render::{self, Inputs, Machine, Objects, ProjectMount, Sources};
use swarm_manifest::compose::project::Listing;
use swarm_manifest::tree::{Node, Value};
use swarm_manifest::weight::Weight;
use swarm_manifest::{native, yaml};
use swarm_model::config::Data;
use swarm_model::name::Name;

use crate::types::{ApplyRequest, ManifestFile, ManifestRequest, StackSource};

/// The name of the file in messages.
pub(crate) const FILE: &str = "the file";
const MISTAKES_MAX: usize = 100;

/// A file to deploy.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PastedFile {
    /// A Compose file, Kubernetes manifests, or a file for `swarm apply`.
    text: String,
    /// The stack of a Compose file, by default its `name`. For other files, the set.
    #[serde(default)]
    pub(crate) name: Option<Name>,
    /// The variables of a Compose file.
    #[serde(default)]
    variables: BTreeMap<String, String>,
    /// The text of its `.env` file. Variables take precedence.
    #[serde(default)]
    env: Option<String>,
    /// Further files of its project, by path.
    #[serde(default)]
    files: BTreeMap<String, String>,
    /// The release of the stack that has all other files, and the secrets.
    #[serde(default)]
    pub(crate) release: Option<u64>,
}

/// The language of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileFormat {
    Compose,
    Kubernetes,
    Native,
}

pub(crate) enum Content {
    Stack(Name, Box<render::Content>),
    Objects(Box<ApplyRequest>),
    Manifests(ManifestRequest),
}

/// The request as a client would send it. Only reading its JSON turns released labels into their fields.
pub(crate) fn as_sent(declared: native::Declared) -> Result<ApplyRequest, String> {
    let json = serde_json::to_vec(&ApplyRequest::from(declared));
    json.and_then(|it| crate::json::from_slice(&it)).map_err(|error| error.to_string())
}

/// The weight that a request would have as a body.
pub(crate) fn weight(request: &ApplyRequest) -> Weight {
    Weight::of_json(&serde_json::to_vec(request).unwrap_or_default())
}

fn absent(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().display();
    format!(
        "{name}: a pasted file cannot read other files: deploy it from its directory with `swarm`"
    )
}

/// The pasted texts, over the files of an earlier release.
struct Project(Inputs);

impl Machine for Project {
    fn bytes(&self, file: &str) -> Result<Vec<u8>, String> {
        self.0.bytes(file).map_err(|_missing| absent(Path::new(file)))
    }

    fn has(&self, file: &str) -> bool {
        self.0.has(file)
    }

    fn list(&self, path: &str) -> Result<Listing, String> {
        if self.0.folders.contains_key(path) || self.0.unsent.contains_key(path) {
            return self.0.list(path);
        }
        let below = self.0.files.keys().filter_map(|it| Path::new(it).strip_prefix(path).ok());
        Ok(below.map(|it| (it.display().to_string(), Default::default())).collect())
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.0.variable(name)
    }

    fn pack(&self, path: &str) -> Result<Option<String>, String> {
        let image = self.0.pack(path)?;
        if image.is_none() && self.list(path)?.is_empty() {
            return Err(absent(Path::new(path)));
        }
        Ok(image)
    }

    fn has_content(&self, path: &str) -> bool {
        self.0.has_content(path)
    }
}

/// The inputs of a release without those that are the content of a secret.
fn without_secrets(name: &Name, mut content: render::Content) -> Result<Inputs, String> {
    let in_place = |it: &ProjectMount| {
        (!content.inputs.files.keys().any(|file| Path::new(file).starts_with(&it.bind.path)))
            .then(|| it.bind.clone())
    };
    let objects = content.clone().render_stack(name, &in_place, false)?.objects;
    if let Objects::Native(declared) = objects {
        let is_public = |data: &Data| declared.secrets.iter().all(|it| it.data != *data);
        content.inputs.files.retain(|_, data| is_public(data));
        content.inputs.variables.retain(|_, data| is_public(data));
    }
    Ok(content.inputs)
}

/// A release as texts that, pasted with its number, give the same objects.
pub(crate) fn source(name: &Name, content: render::Content) -> Result<StackSource, String> {
    let first = content.entries.first().cloned().unwrap_or_default();
    let Inputs { files, variables, .. } = without_secrets(name, content)?;
    let texts =
        |all: BTreeMap<String, Data>| {
            BTreeMap::from_iter(all.into_iter().filter_map(|(name, it)| {
                Some((name, swarm_file::encoding::text(it.as_slice()).ok()?))
            }))
        };
    let mut files = texts(files);
    let (text, env) =
        (files.remove(&first).unwrap_or_default(), files.remove(".env").unwrap_or_default());
    Ok(StackSource { text, env, variables: texts(variables), files })
}

impl PastedFile {
    /// Recognises and parses the file, and fills in a missing name. An error has a line for each mistake.
    pub(crate) fn read(
        &mut self,
        earlier: Option<render::Content>,
    ) -> (FileFormat, Result<Content, String>) {
        self.text = self.text.trim_start_matches('\u{feff}').to_owned();
        if swarm_kube::is_manifest(&self.text) {
            let files = vec![ManifestFile { name: FILE.to_owned(), text: self.text.clone() }];
            let request = ManifestRequest { files, ..ManifestRequest::default() };
            return (FileFormat::Kubernetes, Ok(Content::Manifests(request)));
        }
        let documents = yaml::documents(&self.text).unwrap_or_default();
        let has_services = |it: &Node| {
            it.field("services").is_some_and(|it| matches!(it.node.value, Value::Fields(_)))
        };
        if earlier.is_some() || documents.iter().any(has_services) {
            let own =
                documents.into_iter().find_map(|it| it.field("name")?.node.text()?.parse().ok());
            self.name = self.name.take().or(own);
            return (FileFormat::Compose, self.compose(earlier.unwrap_or_default()));
        }
        let declared = native::parse(&self.text, None, &|_, file| Err(absent(file)));
        let content = declared.map(|it| Content::Objects(Box::new(it.into())));
        let is_compose =
            documents.is_empty() && self.text.lines().any(|it| it.starts_with("services:"));
        let format =
            if is_compose && content.is_err() { FileFormat::Compose } else { FileFormat::Native };
        (format, content.map_err(|it| format!("{FILE}, line {}: {}", it.line, it.reason)))
    }

    fn compose(&self, earlier: render::Content) -> Result<Content, String> {
        let stack = self.name.as_ref().ok_or("a Compose file needs the name of its stack")?;
        let render::Content { mut entries, mut profiles, mut inputs, directory, .. } = earlier;
        entries.extend(entries.is_empty().then(|| FILE.to_owned()));
        let env = self.env.as_ref().filter(|it| !it.is_empty() || inputs.has(".env"));
        let data = |text: &String| Data::from(text.clone().into_bytes());
        for (path, text) in self
            .files
            .iter()
            .map(|(path, text)| (&**path, text))
            .chain(env.map(|it| (".env", it)))
            .chain([(&*entries[0], &self.text)])
        {
            // A file that was not edited keeps its encoding.
            let old = inputs.files.get(path).map(|it| swarm_file::encoding::text(it.as_slice()));
            if old.is_none_or(|it| it.as_ref() != Ok(text)) {
                inputs.files.insert(path.to_owned(), data(text));
            }
        }
        inputs
            .variables
            .extend(self.variables.iter().map(|(name, value)| (name.clone(), data(value))));
        let named = self.variables.get("COMPOSE_PROFILES").into_iter().flat_map(|it| it.split(','));
        profiles.extend(named.map(str::to_owned));

        let first = format!("{}, line", entries[0]);
        let sources = Sources { entries, profiles, ..Sources::default() };
        let collected = render::Content::of_stack(stack, sources, directory, &Project(inputs));
        let shown = |all: String| {
            Vec::from_iter(all.lines().take(MISTAKES_MAX))
                .join("\n")
                .replace(&first, &format!("{FILE}, line"))
        };
        let (content, rendered) = collected.map_err(shown)?;
        // A project's directory has built the image before.
        if let Some(build) =
            rendered.builds.iter().find(|it| it.is_needed && content.directory.is_none())
        {
            let line = self
                .text
                .lines()
                .position(|it| it.contains("build:") && !it.trim_start().starts_with('#'));
            let place = line.map(|at| format!("{FILE}, line {}: ", at + 1)).unwrap_or_default();
            return Err(format!(
                "{place}service {}: a pasted file cannot build: name an image",
                build.service
            ));
        }
        Ok(Content::Stack(stack.clone(), Box::new(content)))
    }
}
