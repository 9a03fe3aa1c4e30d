//! Makes the content of a release: renders the user's files for each kind of site, and keeps what they read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarm_manifest::compose::Host as _;
use swarm_manifest::tree::{Node, Value};
use swarm_manifest::yaml;
use swarm_model::ordering::IntoMap as _;
use swarm_model::view::View;

use super::content::{Content, Format, Override};
use super::inputs::{Inputs, Machine, Values};
use super::reader::{Reader, SAMPLE};
use super::rendered::Objects;

/// The files that the user names.
#[derive(Debug, Clone, Default)]
pub struct Sources {
    /// The files for all sites.
    pub entries: Vec<String>,
    /// The files for some sites.
    pub overrides: Vec<Override>,
    /// The active profiles of Compose files.
    pub profiles: BTreeSet<String>,
}

/// Recognises the language of a file.
pub fn format_of(text: &str) -> Format {
    let is_compose = |it: &Node| {
        let services = it.field("services").map(|it| &it.node.value);
        matches!(services, Some(Value::Fields(_))) || it.field("include").is_some()
    };
    match yaml::documents(text) {
        _ if swarm_kube::is_manifest(text) => Format::Kubernetes,
        Ok(documents) if documents.iter().any(is_compose) => Format::Compose,
        Err(_) if text.lines().any(|it| it.starts_with("services:")) => Format::Compose,
        Ok(_) | Err(_) => Format::Native,
    }
}

/// Reads all that `sites` need, and all that can be foreseen for later sites. `fleet` has the namespace and the
/// name. Also returns warnings.
///
/// # Errors
/// When no site can render the files, or one of the overrides.
pub fn collect(
    sources: &Sources,
    machine: &dyn Machine,
    fleet: &Values,
    sites: &[Values],
) -> Result<(Content, Vec<String>), String> {
    let Sources { entries, overrides, profiles } = sources.clone();
    let labels = sites.iter().flat_map(|it| it.labels.clone()).collect();
    let site = sites.first().map_or(SAMPLE, |it| &it.site).to_owned();
    let sample = Values { site, labels, ..fleet.clone() };
    let mut reader = Reader::new(machine, &sample);
    reader.is_sample = true;
    let format = format_of(&reader.text(Path::new(entries.first().ok_or("there are no files")?))?);
    let overrides = overrides.into_iter().enumerate().into_map();
    let content =
        Content { format, entries, overrides: overrides.clone(), profiles, ..Content::default() };
    content.chosen(&sample)?;
    let mut all = Collector { content, warnings: Vec::new(), proven: BTreeSet::new() };
    // For the entries alone and for each override, the mistake to report unless a site can use it.
    let mut mistakes = BTreeMap::new();
    mistakes.extend(all.add(&reader, &BTreeMap::new()).err().map(|why| (None, why)));
    for (at, it) in overrides.clone() {
        mistakes.extend(all.add(&reader, &[(at, it)].into()).err().map(|why| (Some(at), why)));
    }
    if !mistakes.is_empty() {
        drop(all.add(&reader, &overrides));
    }
    let mut seen = BTreeSet::new();
    for site in sites {
        let site = Values { site: site.site.clone(), labels: site.labels.clone(), ..fleet.clone() };
        if seen.insert(all.content.variant(&site)) {
            let chosen = all.content.chosen(&site)?;
            if let Err(why) = all.add(&Reader::new(machine, &site), &chosen) {
                mistakes.entry(None).and_modify(|it| *it = why);
            }
        }
    }
    if let Some((_, why)) = mistakes.into_iter().find(|(file, _)| !all.proven.contains(file)) {
        return Err(why);
    }
    // The parser always asks for the home directory, which would make equal releases of two users differ.
    let Inputs { files, variables, .. } = &mut all.content.inputs;
    let mut texts = files
        .values()
        .chain(variables.values())
        .flat_map(|it| swarm_file::encoding::text(it.as_slice()));
    if !texts.any(|it| it.contains("HOME") || it.contains('~')) {
        variables.remove("HOME");
    }
    Ok((Content::decode(&all.content.encode())?, all.warnings))
}

struct Collector {
    content: Content,
    warnings: Vec<String>,
    /// The overrides that were part of a valid result. `None` stands for the entries.
    proven: BTreeSet<Option<usize>>,
}

impl Collector {
    fn add(
        &mut self,
        reader: &Reader<'_>,
        overrides: &BTreeMap<usize, Override>,
    ) -> Result<(), String> {
        let (rendered, read) = (self.content.parse(reader, overrides), reader.read.take());
        let Content { inputs, images, ignored, .. } = &mut self.content;
        inputs.files.extend(read.files);
        inputs.folders.extend(read.folders);
        inputs.variables.extend(read.variables);
        let mut rendered = rendered?;
        rendered.visit_images(&mut |image| {
            let mut texts = inputs.files.values().chain(inputs.variables.values());
            let is_real = !reader.is_sample
                || !image.contains(SAMPLE)
                || texts.any(|it| String::from_utf8_lossy(it.as_slice()).contains(SAMPLE));
            images.extend(is_real.then(|| (image.clone(), String::new())));
        });
        ignored.append(&mut rendered.unknown);
        if let Objects::Kubernetes(objects) = rendered.objects {
            let request = swarm_kube::Request { objects, may_wait: true, ..Default::default() };
            let lines =
                |all: &[swarm_kube::Finding]| Vec::from_iter(all.iter().map(ToString::to_string));
            let changes = swarm_kube::translate(&request, &View::default());
            rendered.warnings = lines(&changes.map_err(|it| lines(&it).join("\n"))?.warnings);
        }
        rendered.warnings.retain(|it| !self.warnings.contains(it));
        self.warnings.append(&mut rendered.warnings);
        self.proven.extend(overrides.keys().copied().map(Some).chain([None]));
        Ok(())
    }
}
