//! Reads Kubernetes manifests from files and directories, and translates them into changes of the cluster.

use std::path::{Path, PathBuf};

use serde::de::{DeserializeOwned, IgnoredAny};
use swarm_kube::{Finding, OWNER_LABEL, Object, Request, State};
use swarm_model::balancer::BalancerSpec;
use swarm_model::config::ConfigSpec;
use swarm_model::kind::{Declaration, ObjectSpec};
use swarm_model::network::NetworkSpec;
use swarm_model::secret::SecretSpec;
use swarm_model::volume::VolumeSpec;
use swarm_native::types::{ApplyRequest, ServiceEntry};

use crate::client::Client;
use crate::commands::list_query;
use crate::commands::object::Entry;
use crate::commands::text_file;
use crate::exit::Failure;
use crate::output::{self, list::filters_json};

/// In a directory, only files with these extensions are read.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];
/// Maximum number of mistakes that are shown.
const MISTAKES_MAX: usize = 100;

/// The file at `path`, or the manifest files of the directory in the order of their names. Hidden files are
/// skipped.
///
/// # Errors
/// When a directory cannot be read.
pub(crate) fn files(path: &Path, is_recursive: bool) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let failed = |error| Failure::usage(format!("cannot read {}: {error}", path.display()));
    let entries = std::fs::read_dir(path).map_err(failed)?.map(|entry| Ok(entry?.path()));
    let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    entries.sort();
    let mut found = Vec::new();
    for entry in entries {
        let is_hidden = entry.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"."));
        let extension = entry.extension().unwrap_or_default();
        let is_read = match entry.is_dir() {
            true => is_recursive && !entry.is_symlink(),
            false => EXTENSIONS.iter().any(|it| extension.eq_ignore_ascii_case(it)),
        };
        if is_read && !is_hidden {
            found.extend(files(&entry, is_recursive)?);
        }
    }
    Ok(found)
}

/// The objects in the texts of files.
///
/// # Errors
/// The first mistake of each file. It is an error if none of the files has an object. If `namespace` is given, an
/// object in another namespace is also an error.
pub(crate) fn objects(
    texts: &[(PathBuf, String)],
    namespace: Option<&str>,
) -> Result<Vec<Object>, Failure> {
    let (mut objects, mut mistakes) = (Vec::new(), Vec::new());
    for (path, text) in texts {
        match swarm_kube::read(&text_file::name(path), text, namespace.unwrap_or("default")) {
            Ok(found) => objects.extend(found),
            Err(mistake) => mistakes.push(mistake),
        }
    }
    mistakes.extend(objects.iter().filter_map(|it: &Object| it.outside_of(namespace?)));
    if !mistakes.is_empty() {
        return Err(refused(&mistakes));
    }
    if objects.is_empty() {
        return Err(Failure::usage(
            "there are no objects: -f takes files, and directories with .yaml, .yml or .json files",
        ));
    }
    Ok(objects)
}

/// Fetches the cluster state that the translation needs.
///
/// # Errors
/// When no node responds.
pub(crate) async fn state(client: &Client) -> Result<State, Failure> {
    let own = filters_json(&[("label".to_owned(), OWNER_LABEL.to_owned())]);
    let (mut objects, all) = (Vec::new(), None);
    objects.extend(list::<ConfigSpec>(client, own.as_deref()).await?);
    objects.extend(list::<SecretSpec>(client, all).await?);
    objects.extend(list::<VolumeSpec>(client, all).await?);
    objects.extend(list::<NetworkSpec>(client, all).await?);
    objects.extend(list::<BalancerSpec>(client, all).await?);
    let services: Vec<ServiceEntry> = client.get("/v1/services", &[]).await?;
    let services = services.into_iter().map(|it| it.service).filter(|it| !it.removing);
    let nodes: Vec<IgnoredAny> = client.get("/v1/nodes", &[]).await?;
    Ok(State {
        objects,
        services: services.map(|it| (*it.spec).clone()).collect(),
        nodes: nodes.len(),
    })
}

async fn list<S>(client: &Client, filters: Option<&str>) -> Result<Vec<ObjectSpec>, Failure>
where
    S: Declaration + DeserializeOwned + Into<ObjectSpec>,
{
    let path = format!("/v1/{}s", S::KIND);
    let entries: Vec<Entry<S>> = client.get(&path, &list_query(filters, false)).await?;
    Ok(entries.into_iter().map(|entry| entry.spec.into()).collect())
}

/// Translates a Kubernetes request into a request for the native API, and prints the warnings.
///
/// # Errors
/// The mistakes in the objects, with their lines.
pub(crate) fn translate(request: &Request, state: &State) -> Result<ApplyRequest, Failure> {
    let changes = swarm_kube::translate(request, state).map_err(|mistakes| refused(&mistakes))?;
    changes.warnings.iter().for_each(|warning| output::warning(&warning.to_string()));
    Ok(ApplyRequest::new(changes.objects, changes.services, &changes.removed))
}

fn refused(mistakes: &[Finding]) -> Failure {
    let mut lines = mistakes.iter().take(MISTAKES_MAX).map(ToString::to_string);
    let mut failure = Failure::usage(lines.next().unwrap_or_default());
    failure.others.extend(lines);
    if mistakes.len() > MISTAKES_MAX {
        failure.others.push(format!("and {} more", mistakes.len() - MISTAKES_MAX));
    }
    failure
}
