//! Gives the pods of a StatefulSet the PersistentVolumes that their claims are bound to.

use swarm_model::mount::BindSource;
use swarm_model::slot_volume::SlotVolumeSpec;
use swarm_model::task_template::TaskTemplate;
use swarm_model::template::literal;

use crate::cursor::Cursor;
use crate::names::{Key, Names as _};
use crate::object_index::{NEEDS_0_11, ObjectIndex, has_0_11};
use crate::{binding, claim, claim_template, links, pod};

/// The entries for the workload at `root`, whose pods have the template `task`.
pub(crate) fn of(
    world: &ObjectIndex<'_>,
    root: &Cursor<'_>,
    task: &TaskTemplate,
) -> Vec<SlotVolumeSpec> {
    let (set, mut all) = (root.key(), Vec::new());
    let templates = root.get("spec.volumeClaimTemplates").items();
    for (template, link) in templates.iter().zip(links::of_claim_templates(root)) {
        let volume = set.part(world.view, template.get("metadata.name").str());
        if task.runtime.program().volumes().all(|it| it.name != volume.as_str()) {
            continue;
        }
        let waiting =
            |slot| SlotVolumeSpec { volume: volume.to_string(), slot, ..Default::default() };
        crate::storage_class::check(world, template, !claim_template::binds(world, template));
        if claim_template::binds(world, template) {
            all.push(waiting(0));
        } else if binding::is_static(world, template) {
            let why = match has_0_11(world.view) {
                true => {
                    format!("binds no PersistentVolume: the pods already use the volume {volume}")
                }
                false => format!("binds no PersistentVolume: that {NEEDS_0_11}"),
            };
            template.get("spec.storageClassName").warn(why);
        }
        for own in world.linked(&link).iter().filter(|it| it.key().kind == "PersistentVolumeClaim")
        {
            if let Some(slot) = claim_template::slot_of(own.key())
                && has_0_11(world.view)
                && !claim::is_provisioned(world, own)
                && !claim_template::has_directory(world, set, &volume, Some(slot))
            {
                all.push(bound(world, own.key(), waiting(slot)).unwrap_or_else(|| waiting(slot)));
            }
        }
    }
    all
}

fn bound(
    world: &ObjectIndex<'_>,
    claim: &Key,
    mut entry: SlotVolumeSpec,
) -> Option<SlotVolumeSpec> {
    let spec =
        world.get(&Key::new("PersistentVolume", "", &binding::name(world, claim)?))?.get("spec");
    let mut options = spec.get("mountOptions").texts();
    let affinity = spec.get("nodeAffinity.required");
    for rule in pod::required_by(world.view, &affinity) {
        entry.constraints.extend(rule.parse().map_err(|error| affinity.refuse(format!("{error}"))));
    }
    if let Some(source) = spec.get("hostPath").given().or_else(|| spec.get("local").given()) {
        entry.directory = Some(BindSource {
            path: swarm_model::template::stored(&literal(source.get("path").str())),
            read_only: options.contains(&"ro"),
            propagation: None,
            create: matches!(source.get("type").str(), "" | "DirectoryOrCreate"),
        });
    } else {
        options.extend(spec.get("nfs.readOnly").is_true().then_some("ro"));
        entry.share = Some(pod::share(&spec.get("nfs").given()?, options));
    }
    Some(entry)
}
