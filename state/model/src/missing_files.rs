//! Finds paths like `{{.Configs}}/app.conf` that match none of a service's configs or secrets. Such paths occur in
//! the service's *texts*: the strings in which templates are expanded, such as the command.

use std::collections::BTreeSet;

use crate::kind::Kind;
use crate::normalization::texts;
use crate::service::ServiceSpec;
use crate::template::written;

const CONFIGS: &str = "{{.Configs}}";
const SECRETS: &str = "{{.Secrets}}";
/// Characters that end a path, for example in a shell command.
const ENDS: &[char] =
    &[' ', '\t', '\n', '\'', '"', '`', ',', ';', ':', '|', '&', '<', '>', '(', ')', '{', '}'];
/// A path with one of these characters is only known when the task runs.
const UNKNOWN: &[char] = &['*', '?', '[', '$', '\\'];

impl ServiceSpec {
    /// The paths below `{{.Configs}}` and `{{.Secrets}}` in the service's texts.
    pub fn file_paths(&self) -> BTreeSet<(Kind, String)> {
        let mut template = self.task_template.clone();
        let mut paths = BTreeSet::new();
        for text in texts(&mut template) {
            let text = written(text);
            for (kind, field) in [(Kind::Config, CONFIGS), (Kind::Secret, SECRETS)] {
                let rests = text.split(field).skip(1);
                let found = rests.filter_map(|rest| rest.split(ENDS).next());
                paths.extend(found.map(|path| (kind, format!("{field}{path}"))));
            }
        }
        paths
    }

    /// The paths of [`Self::file_paths`] that match no config or secret of the service. Each path comes with the
    /// kind of object that is missing.
    pub fn missing_files(&self) -> BTreeSet<(Kind, String)> {
        let program = self.task_template.runtime.program();
        let configs: Vec<_> = program.configs.iter().map(|it| it.target.as_str()).collect();
        let secrets: Vec<_> = program.secrets.iter().map(|it| it.target.as_str()).collect();
        let mut paths = self.file_paths();
        paths.retain(|(_, path)| match path.strip_prefix(CONFIGS) {
            Some(path) => !has(&configs, path),
            None => !has(&secrets, path.trim_start_matches(SECRETS)),
        });
        paths
    }
}

/// Whether `path` is one of `files`, or a directory that contains any of `files`. Also true for a path that is
/// only known when the task runs.
fn has(files: &[&str], path: &str) -> bool {
    if path.contains(UNKNOWN) {
        return true;
    }
    let path = path.trim_matches('/');
    files.iter().any(|file| {
        let behind = file.trim_start_matches('/').strip_prefix(path);
        behind.is_some_and(|rest| path.is_empty() || rest.is_empty() || rest.starts_with('/'))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::fuzz::sample;
    use crate::kind::Kind;
    use crate::service::ServiceMode;

    #[test]
    fn a_path_without_a_file_is_found() {
        // The service's only config is the file `etc/app`.
        let mut spec = sample::service(ServiceMode::Global {});
        for (command, missing) in [
            ("web --config={{.Configs}}/etc/app", &[][..]),
            ("cat {{.Configs}}/etc/app; ls {{.Configs}} {{.Configs}}/etc/", &[][..]),
            ("cat {{.Configs}}/etc/*.conf {{.Configs}}/$NAME", &[][..]),
            ("cat '{{ .Configs }}/etc/apps' {{.Configs}}/app", &["/app", "/etc/apps"][..]),
        ] {
            spec.task_template.runtime.program_mut().command = vec![command.to_owned()];
            let found = spec.clone().declared().expect("a valid spec").missing_files();
            let path = |path: &&str| (Kind::Config, format!("{{{{.Configs}}}}{path}"));
            let want: BTreeSet<_> = missing.iter().map(path).collect();
            assert_eq!(found, want, "{command}");
        }
        spec.task_template.runtime.program_mut().command = vec!["{{.Secrets}}/key".to_owned()];
        let found = spec.declared().expect("a valid spec").missing_files();
        assert_eq!(found, [(Kind::Secret, "{{.Secrets}}/key".to_owned())].into());
    }
}
