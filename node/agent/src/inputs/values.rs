//! Computes the variables and files of a task from the tables of its sources. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use swarm_model::inputs::{
    EnvironmentSpec, ItemSpec, SourceSpec, VALUES_BYTES_MAX, expand, is_file_path, is_variable,
};
use swarm_model::ordering::IntoMap as _;

/// The values of the sources that exist, with the secrets decrypted.
pub(super) type Tables = BTreeMap<SourceSpec, BTreeMap<String, Bytes>>;

/// Contents and permission bits, by path.
pub(super) type Files = BTreeMap<String, (Bytes, u32)>;

/// Maximum number of files in one directory.
const FILES_MAX: usize = 4096;

const TOO_LONG: &str = "its variables and arguments have more than 2 MiB";

type Resolved = BTreeMap<String, Vec<u8>>;

/// What a container's template says about its variables.
#[derive(Debug, Default)]
pub(super) struct Declared {
    pub(super) spec: EnvironmentSpec,
    /// The variables that the runtime already has.
    pub(super) env: BTreeMap<String, String>,
    /// The words of its command that have a `$`.
    pub(super) words: Vec<String>,
}

/// The names and values that an item stands for.
fn entries(item: &ItemSpec, tables: &Tables) -> Result<Vec<(String, Bytes)>, String> {
    let Some(source) = &item.source else {
        return Ok(vec![(item.name.clone(), item.text.clone().into())]);
    };
    let SourceSpec { kind, name } = source;
    let missing = match (tables.get(source), &item.key) {
        (Some(table), None) => {
            let count = if item.name.len() > 255 { 0 } else { table.len() };
            return Ok(table
                .iter()
                .take(count)
                .map(|(key, it)| (format!("{}{key}", item.name), it.clone()))
                .collect());
        }
        (Some(table), Some(key)) => match table.get(key) {
            Some(value) => return Ok(vec![(item.name.clone(), value.clone())]),
            None => format!("couldn't find key {key} in {kind} {name}"),
        },
        (None, _) => format!("{} \"{name}\" not found", kind.to_ascii_lowercase()),
    };
    if item.optional { Ok(Vec::new()) } else { Err(missing) }
}

/// The files of a directory.
pub(super) fn files(items: &[ItemSpec], tables: &Tables) -> Result<Files, String> {
    let (mut files, mut count) = (Files::new(), 0);
    for item in items {
        let entries = entries(item, tables)?;
        count += entries.len();
        if count > FILES_MAX {
            return Err(format!("a volume has more than {FILES_MAX} files"));
        }
        files.extend(
            entries
                .into_iter()
                .filter(|it| is_file_path(&it.0))
                .map(|it| (it.0, (it.1, item.mode))),
        );
    }
    Ok(files)
}

impl Declared {
    /// All variables, and the content of the file [`swarm_model::inputs::VALUES`]. `given` are the variables of
    /// the node, which the others may refer to.
    pub(super) fn resolve(
        &self,
        tables: &Tables,
        given: &[(String, String)],
    ) -> Result<(Resolved, Vec<u8>), String> {
        let mut all =
            given.iter().map(|(name, it)| (name.clone(), it.clone().into_bytes())).into_map();
        all.extend(self.env.iter().map(|(name, it)| (name.clone(), it.clone().into_bytes())));
        let mut file = Vec::new();
        let mut add = |name: &str, value: &[u8]| {
            file.extend([name.as_bytes(), b"\0", value, b"\0"].concat());
            match value.contains(&0) {
                true => Err(format!("the value of {name} has a NUL byte")),
                false if file.len() > VALUES_BYTES_MAX => Err(TOO_LONG.to_owned()),
                false => Ok(()),
            }
        };
        for (at, item) in self.spec.defaults.iter().chain(&self.spec.variables).enumerate() {
            for (name, value) in entries(item, tables)? {
                if !is_variable(&name)
                    || at < self.spec.defaults.len() && self.env.contains_key(&name)
                {
                    continue;
                }
                let value = if item.source.is_some() {
                    value.to_vec()
                } else {
                    expand(&item.text, &all).ok_or(TOO_LONG)?
                };
                add(&name, &value)?;
                all.insert(name, value);
            }
        }
        for word in &self.words {
            add(&format!("={word}"), &expand(word, &all).ok_or(TOO_LONG)?)?;
        }
        Ok((all, file))
    }
}
