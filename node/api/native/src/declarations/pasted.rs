//! Reads a pasted file with the parsers of the command line. They get no file and no variable of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_fleet::render::{FOLDER, project_folder};
use swarm_manifest::compose::{self, External, Host, Stack};
use swarm_manifest::tree::{Node, Value};
use swarm_manifest::{native, yaml};
use swarm_model::kind::Kind;
use swarm_model::mount::MountSource;
use swarm_model::name::Name;
use swarm_model::view::View;

use crate::types::{ApplyRequest, ManifestFile, ManifestRequest};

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
    /// With the warnings of the parser.
    Objects(Box<ApplyRequest>, Vec<String>),
    Manifests(ManifestRequest),
}

/// The request as a client would send it. Only reading its JSON turns released labels into their fields.
pub(crate) fn as_sent(declared: native::Declared) -> Result<ApplyRequest, String> {
    let json = serde_json::to_vec(&ApplyRequest::from(declared));
    json.and_then(|it| crate::json::from_slice(&it)).map_err(|error| error.to_string())
}

fn absent(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().display();
    format!(
        "{name}: a pasted file cannot read other files: deploy it from its directory with `swarm`"
    )
}

impl Host for PastedFile {
    fn text(&self, file: &Path) -> Result<String, String> {
        if file == Path::new(FILE) { Ok(self.text.clone()) } else { Err(absent(file)) }
    }

    fn bytes(&self, file: &Path) -> Result<Vec<u8>, String> {
        Err(absent(file))
    }

    fn has(&self, _file: &Path) -> bool {
        false
    }

    fn has_content(&self, _path: &Path) -> bool {
        false
    }

    fn variable(&self, name: &str) -> Option<String> {
        self.variables.get(name).cloned()
    }
}

impl PastedFile {
    /// Recognises and parses the file, and fills in a missing name. An error has a line for each mistake.
    pub(crate) fn read(&mut self, view: &View) -> (FileFormat, Result<Content, String>) {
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
        if documents.iter().any(has_services) {
            let own =
                documents.into_iter().find_map(|it| it.field("name")?.node.text()?.parse().ok());
            self.name = self.name.take().or(own);
            let joined = |all: Vec<String>| all.join("\n").replace(&project_folder(), ".");
            return (FileFormat::Compose, self.compose(view).map_err(joined));
        }
        let declared = native::parse(&self.text, None, &|_, file| Err(absent(file)));
        let content = declared.map(|it| Content::Objects(Box::new(it.into()), Vec::new()));
        let is_compose =
            documents.is_empty() && self.text.lines().any(|it| it.starts_with("services:"));
        let format =
            if is_compose && content.is_err() { FileFormat::Compose } else { FileFormat::Native };
        (format, content.map_err(|it| format!("{FILE}, line {}: {}", it.line, it.reason)))
    }

    fn compose(&self, view: &View) -> Result<Content, Vec<String>> {
        let stack = self
            .name
            .as_ref()
            .ok_or_else(|| vec!["a Compose file needs the name of its stack".to_owned()])?;
        let profiles =
            self.variables.get("COMPOSE_PROFILES").into_iter().flat_map(|it| it.split(','));
        let profiles: BTreeSet<_> = profiles.map(str::to_owned).collect();
        let (files, folder) = ([PathBuf::from(FILE)], PathBuf::from(project_folder()));
        let request =
            compose::Request { stack, files: &files, folder: &folder, profiles: &profiles };
        let stack = compose::translate(&request, self).map_err(|it| {
            it.faults.iter().take(MISTAKES_MAX).map(ToString::to_string).collect::<Vec<_>>()
        })?;
        let mut mistakes: Vec<_> = self.needs_of_directory(&stack).take(MISTAKES_MAX).collect();
        let mut warnings: Vec<_> = stack.warnings.iter().map(ToString::to_string).collect();
        for external @ External { kind, name, .. } in &stack.externals {
            if view.object_named(*kind, name).is_none() {
                let list = if *kind == Kind::Volume { &mut warnings } else { &mut mistakes };
                list.push(external.missing());
            }
        }
        let Stack { configs, secrets, volumes, networks, services, .. } = stack;
        let request = as_sent(native::Declared { configs, secrets, volumes, networks, services })
            .map_err(|it| vec![it])?;
        if mistakes.is_empty() {
            Ok(Content::Objects(Box::new(request), warnings))
        } else {
            Err(mistakes)
        }
    }

    /// The mistakes for builds and relative mounts.
    fn needs_of_directory(&self, stack: &Stack) -> impl Iterator<Item = String> {
        let mistake = |word: &str, why: String| {
            let line = self
                .text
                .lines()
                .position(|it| it.contains(word) && !it.trim_start().starts_with('#'));
            line.map(|at| format!("{FILE}, line {}: ", at + 1)).unwrap_or_default() + &why
        };
        let builds = stack.builds.iter().filter(|it| it.is_needed).map(move |it| {
            mistake(
                "build:",
                format!("service {}: a pasted file cannot build: name an image", it.service),
            )
        });
        let mounts =
            stack.services.iter().flat_map(|it| &it.task_template.runtime.program().mounts);
        let relative = mounts
            .filter(|it| matches!(&it.source, MountSource::Bind(it) if it.path.contains(FOLDER)));
        builds.chain(relative.map(move |it| {
            let why =
                "a pasted file has no directory: mount a volume, a config or an absolute path";
            mistake(&format!(":{}", it.target), format!("{}: {why}", it.target))
        }))
    }
}
