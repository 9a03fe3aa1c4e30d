//! Renders Compose files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use swarm_manifest::compose::project::Project;
use swarm_manifest::compose::{self, Stack, UNKNOWN};
use swarm_manifest::native::Declared;
use swarm_model::config::Data;
use swarm_model::name::Name;

use super::inputs::digest;
use super::reader::{FOLDER, Reader, project_folder};
use super::rendered::{Objects, Rendered};

pub(super) fn render(
    reader: &Reader<'_>,
    files: &[&str],
    profiles: &BTreeSet<String>,
) -> Result<Rendered, String> {
    let name: Name = reader.values.fleet.parse().map_err(|error| format!("{error}"))?;
    let (root, files) = (project_folder(), Vec::from_iter(files.iter().map(PathBuf::from)));
    let (folder, plain) =
        (Path::new(&root), |text: String| text.replace(&root, ".").replace(FOLDER, ""));
    let request = compose::Request { stack: &name, files: &files, folder, profiles };
    let stack = compose::translate(&request, reader).map_err(|it| plain(it.to_string()))?;
    if let Some(build) = stack.builds.iter().find(|it| it.is_needed) {
        return Err(format!(
            "service {}: sites do not build: run `swarm build` on the hub, and name that image",
            build.service
        ));
    }
    forget_build_secrets(reader, &stack);
    let Stack { configs, secrets, volumes, networks, services, warnings, .. } = stack;
    let mut declared = Declared { configs, secrets, volumes, networks, services };
    let project =
        Project { stack: &name, folder, host: reader, list: &|it| reader.list(it), digest };
    let of_mounts =
        project.embed(&mut declared, &|it| it.path.starts_with(FOLDER)).map_err(plain)?;
    let unknown = warnings.iter().filter_map(|it| it.reason.strip_suffix(UNKNOWN));
    let texts = warnings.iter().map(ToString::to_string).chain(of_mounts).map(plain);
    Ok(Rendered {
        prefix: format!("{name}_"),
        unknown: unknown.map(str::to_owned).collect(),
        ..Rendered::new(Objects::Native(declared), texts.collect())
    })
}

/// The parser also reads the secrets of builds, which no site needs.
fn forget_build_secrets(reader: &Reader<'_>, stack: &Stack) {
    let is_needed = |data: &Data| {
        let mut of_builds = stack.builds.iter().flat_map(|it| &it.secrets);
        let mut variables =
            stack.services.iter().flat_map(|it| it.task_template.runtime.program().env.values());
        !of_builds
            .any(|(_, secret)| secret.as_ref().is_ok_and(|it| it.as_slice() == data.as_slice()))
            || stack.secrets.iter().any(|it| it.data == *data)
            || variables.any(|it| it.contains(&*String::from_utf8_lossy(data.as_slice())))
    };
    let mut read = reader.read.borrow_mut();
    read.files.retain(|_, data| is_needed(data));
    read.variables.retain(|_, data| is_needed(data));
}
