//! Tells the storage classes that a node's disk can serve from those that promise more.

use swarm_model::mirror::MirrorSpec;
use swarm_model::name::Name;
use swarm_model::units::Bytes;

use crate::cursor::Cursor;
use crate::names::Key;
use crate::object_index::ObjectIndex;
use crate::quantity;

/// The provisioner of classes that only select PersistentVolumes.
const NONE: &str = "kubernetes.io/no-provisioner";
/// Why a claim that asks for a PersistentVolume has a directory.
const UNBOUND: &str = "no PersistentVolume is bound";
/// The names of provisioners and classes for a node's own disk have one of these words.
const LOCAL: [&str; 4] = ["local", "hostpath", "standard", "default"];

/// The class whose volumes have two copies. It needs no object.
const MIRRORED: &str = "mirrored";
/// The provisioner of classes whose volumes have copies. Their parameter `copies` is 2 or 3.
const MIRROR: &str = "swarm/mirror";

/// Whether claims without a class are of `class`.
pub(crate) fn is_default(class: &Cursor<'_>) -> bool {
    let annotations = class.get("metadata.annotations").map();
    annotations.get("storageclass.kubernetes.io/is-default-class").is_some_and(|it| it == "true")
}

fn is_local(name: &str) -> bool {
    name.split(['.', '/', '-']).any(|word| LOCAL.contains(&word))
}

fn provisioner(world: &ObjectIndex<'_>, class: &str) -> Option<String> {
    Some(world.get(&Key::new("StorageClass", "", class))?.get("provisioner").str().to_owned())
}

/// Whether a provisioner is another program.
fn is_foreign(name: &str) -> bool {
    // The domain of a provisioner says nothing: `cluster.local/nfs` is a share.
    name != MIRROR && !is_local(name.trim_start_matches("cluster.local/"))
}

/// Whether the claims of `class` get no directory of a node.
pub(crate) fn provisions_nothing(world: &ObjectIndex<'_>, class: &str) -> bool {
    class.is_empty() || provisioner(world, class).is_some_and(|it| is_foreign(&it))
}

/// The program that makes the PersistentVolumes of `class`.
pub(crate) fn outside_provisioner(world: &ObjectIndex<'_>, class: &str) -> Option<String> {
    provisioner(world, class).filter(|it| it != NONE && is_foreign(it))
}

/// The class that a claim or a template names, or else the default one.
pub(crate) fn of_claim(world: &ObjectIndex<'_>, claim: &Cursor<'_>) -> Option<String> {
    // As in Kubernetes, a later default class wins over the one that the cluster has started with.
    let default = || {
        let all = world.of_kind("StorageClass", None).into_iter().filter(is_default);
        all.min_by_key(|it| it.key().name == "local-path")
    };
    let own = claim.get("spec.storageClassName").text().map(str::to_owned);
    own.or_else(|| Some(default()?.key().name.clone()))
}

/// The number of copies that the class of a claim or a template promises.
pub(crate) fn copies(world: &ObjectIndex<'_>, claim: &Cursor<'_>) -> Option<u8> {
    let name = of_claim(world, claim)?;
    let Some(class) = world.get(&Key::new("StorageClass", "", &name)) else {
        return (name == MIRRORED).then_some(2);
    };
    let copies =
        class.get("parameters").map().get("copies").map_or(2, |it| it.parse().unwrap_or(0));
    (class.get("provisioner").str() == MIRROR).then_some(copies)
}

/// Warns about the parameters of a class that have no effect.
pub(crate) fn check_parameters(class: &Cursor<'_>) {
    let (at, is_mirror) = (class.get("parameters"), class.get("provisioner").str() == MIRROR);
    if is_mirror && at.map().get("copies").is_some_and(|it| !matches!(&**it, "2" | "3")) {
        at.refuse("copies must be 2 or 3");
    }
    let is_known = |it: &String| is_mirror && it == "copies";
    if !is_foreign(class.get("provisioner").str()) && !at.map().keys().all(is_known) {
        at.warn("each volume is a directory of a node, or has the `copies` of swarm/mirror");
    }
}

/// The copies of a volume for `count` claims like `claim`. A stored claim keeps those that its volume `name` has,
/// whatever has become of its class.
pub(crate) fn mirror(
    world: &ObjectIndex<'_>,
    claim: &Cursor<'_>,
    name: &Name,
    count: u64,
) -> Option<MirrorSpec> {
    let at = claim.get("spec.resources.requests.storage");
    let size = Bytes(quantity::units(at.str()).unwrap_or(0).saturating_mul(count));
    let copies = copies(world, claim)?;
    let known = world.volume(claim.key(), name).map(|it| it.mirror.filter(|it| it.is_on()));
    let spec =
        known.map_or(Some(MirrorSpec { copies, size }), |it| Some(MirrorSpec { size, ..it? }))?;
    spec.check(false).inspect_err(|why| at.refuse(why)).ok().map(|()| spec)
}

/// Warns if a claim or a template does not get the storage of its class. `has_directory` says whether it gets a
/// directory of a node.
pub(crate) fn check(world: &ObjectIndex<'_>, claim: &Cursor<'_>, has_directory: bool) {
    let at = claim.get("spec.storageClassName");
    let Some(class) = of_claim(world, claim).filter(|_| copies(world, claim).is_none()) else {
        return;
    };
    let class = class.as_str();
    let cause = match provisioner(world, class) {
        None if has_directory && class.is_empty() => UNBOUND.to_owned(),
        Some(name) if has_directory && name == NONE => UNBOUND.to_owned(),
        None if has_directory && !is_local(class) => "there is no such class".to_owned(),
        Some(name) if name != NONE && is_foreign(&name) => {
            let class = world.get(&Key::new("StorageClass", "", class));
            match class
                .is_some_and(|it| it.get("volumeBindingMode").str() == "WaitForFirstConsumer")
            {
                true => {
                    format!("the provisioner {name} is only asked with volumeBindingMode Immediate")
                }
                false => format!("the provisioner {name} is not built in"),
            }
        }
        Some(_) | None => return,
    };
    let effect = match has_directory {
        true => "the files are on the disk of one node",
        false => "the claim needs a PersistentVolume of this class",
    };
    at.warn(format!("{cause}, so {effect}"));
}
