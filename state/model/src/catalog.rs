//! Looks up the sources of [inputs](crate::inputs) in a view.

use std::collections::BTreeMap;

use crate::id::ObjectId;
use crate::inputs::{InputsSpec, SourceSpec};
use crate::kind::Kind;
use crate::namespace::Namespace;
use crate::object::Object;
use crate::task::Task;
use crate::task_template::TaskTemplate;
use crate::view::View;

/// The values of a source, by key.
pub type Table = BTreeMap<String, Value>;

/// Reads a source for a task; `None` if the source does not exist. The API that stores resources provides it.
pub type Catalog = fn(&View, &Task, &SourceSpec) -> Option<Table>;

/// One value of a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    /// These bytes.
    Plain(Vec<u8>),
    /// Bytes that can be a file, but no variable.
    File(Vec<u8>),
    /// The content of a secret that belongs to the source.
    Secret(ObjectId),
}

impl TaskTemplate {
    /// The inputs of the tasks.
    pub fn inputs(&self) -> Option<&InputsSpec> {
        self.runtime.container()?.inputs.as_deref()
    }
}

impl View {
    /// The objects that hold the keys of the sources of `template`, which is in the namespace `home`.
    pub fn input_objects(&self, template: &TaskTemplate, home: &Namespace) -> Vec<&Object> {
        let mut all = Vec::new();
        for source in template.inputs().into_iter().flat_map(|it| it.sources()) {
            all.extend(self.objects_owned_by(&source.key(home)).map(|it| it.id));
        }
        all.iter().filter_map(|id| self.objects.get(id)).map(|it| &**it).collect()
    }

    /// The secrets that belong to the sources of a task.
    pub fn input_secrets(&self, task: &Task) -> Vec<&Object> {
        let Some(home) = self.services.get(&task.service).map(|it| &it.spec.namespace) else {
            return Vec::new();
        };
        let mut all = self.input_objects(&task.template, home);
        all.retain(|it| it.spec.kind() == Kind::Secret && it.spec.namespace() == home);
        all
    }
}
