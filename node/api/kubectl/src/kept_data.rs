//! Warnings about the volumes of deleted objects. Unlike in Kubernetes, the data stay.

use swarm_kube::OWNER_LABEL;
use swarm_model::kind::{Kind, ObjectSpec};

use crate::resource::Target;

/// A warning for each volume of the object, or of any object in it if it is a Namespace.
pub(crate) fn warnings(objects: &[ObjectSpec], target: &Target) -> Vec<String> {
    let is_own = |it: &&ObjectSpec| {
        let owner = it.labels().get(OWNER_LABEL).map_or("", String::as_str);
        match target.resource.kind {
            "Namespace" => owner.split('/').nth(1) == Some(&target.name),
            kind => owner.split('/').eq([kind, &target.namespace, &target.name]),
        }
    };
    let warning = |volume: &ObjectSpec| {
        let name = volume.name();
        format!(
            "the data stay in the volume {name}, and a new claim with the same name gets them: to delete them, \
             use `swarm volume rm {name}`"
        )
    };
    objects.iter().filter(|it| it.kind() == Kind::Volume).filter(is_own).map(warning).collect()
}
