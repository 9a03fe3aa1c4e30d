//! PersistentVolumeClaims whose volumes were removed, or are being deleted. A *released* volume is one whose claim
//! was deleted. The cluster removes such a volume when nothing uses it any more. Also tests the names of the
//! claims of StatefulSets.

use super::*;
use swarm_model::kind::ObjectSpec;
use swarm_model::released_labels::RESOURCE_LABEL;
use swarm_model::volume::VolumeSpec;

fn claim() -> String {
    object("PersistentVolumeClaim", "files", "spec: {}")
}

fn release(spec: &mut ObjectSpec) {
    let ObjectSpec::Volume(volume) = spec else { panic!("is not a volume") };
    volume.released_at = Some(String::new());
}

fn is_being_deleted(spec: &ObjectSpec) -> bool {
    VolumeSpec::of(spec).is_some_and(|it| it.released_at.is_some())
}

#[test]
fn claim_gets_a_new_volume_after_its_own_was_removed() {
    let mut state = State::default();
    apply(&mut state, &claim());
    state.objects.retain(|it| it.kind() != Kind::Volume);
    let user = web(
        "volumeMounts: [{name: v, mountPath: /v}]",
        "volumes: [{name: v, persistentVolumeClaim: {claimName: files}}]",
    );
    let changes = apply(&mut state, &user);
    assert!(changes.objects.iter().any(|it| it.kind() == Kind::Volume));
}

#[test]
fn released_volume_returns_to_its_claim_but_never_goes_to_a_new_one() {
    let mut state = State::default();
    apply(&mut state, &claim());
    let volume =
        state.objects.iter_mut().find(|it| it.kind() == Kind::Volume).expect("is declared");
    release(volume);
    let mut without_claim = State { objects: vec![volume.clone()], ..State::default() };
    let refused = change(&mut without_claim, &request(&claim()).expect("is read"));
    assert!(
        refused
            .expect_err("a new claim cannot take over a released volume")
            .contains("is still being deleted")
    );
    let claimed = "volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]";
    let user = web("volumeMounts: [{name: data, mountPath: /data}]", claimed);
    let refused = change(&mut state, &request(&user).expect("is read"));
    assert!(
        refused
            .expect_err("a workload cannot use a released volume")
            .contains("is still being deleted")
    );
    let is_released = |state: &State| state.objects.iter().any(is_being_deleted);
    apply(&mut state, &object("ConfigMap", "other", "data: {}"));
    assert!(is_released(&state));
    assert!(apply(&mut state, &claim()).warnings[0].reason.contains("cancelled"));
    assert!(!is_released(&state));
}

#[test]
fn unchanged_claim_cancels_its_deletion_alone_or_with_a_new_user() {
    let mut state = State::default();
    apply(&mut state, &claim());
    for volume in state.objects.iter_mut().filter(|it| it.kind() == Kind::Volume) {
        release(volume);
    }
    let cancels = |changes: &Changes| {
        let mut volumes = changes.objects.iter().filter(|it| it.kind() == Kind::Volume);
        volumes.any(|it| !is_being_deleted(it))
    };
    let again = request(&claim()).expect("is read");
    let mut changes = translate(&again, &state.view()).expect("is accepted");
    changes.keep_record_of(&again.objects[0]);
    assert!(cancels(&changes));
    changes.keep_deletion(&state.view());
    assert!(!cancels(&changes));
    assert!(changes.warnings.iter().all(|it| !it.reason.contains("cancelled")));
    let claimed = "volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]";
    let user = web("volumeMounts: [{name: data, mountPath: /data}]", claimed);
    assert!(cancels(&apply(&mut state, &(user + &claim()))));
}

fn stateful_set() -> String {
    let templates = "volumeClaimTemplates: [{metadata: {name: data}, spec: {}}]";
    let pods = web("volumeMounts: [{name: data, mountPath: /data}]", "");
    pods.replace("Deployment", "StatefulSet").replace("replicas: 2", templates)
}

/// A request as kubectl sends it.
fn patient(text: &str) -> Request {
    Request { may_wait: true, ..request(text).expect("is read") }
}

#[test]
fn declared_claim_and_stateful_set_never_share_a_name() {
    let named = |name: &str| object("PersistentVolumeClaim", name, "spec: {}");
    let (set, taken) = (stateful_set(), named("data-web-3"));
    for [first, second] in [[&set, &taken], [&taken, &set]] {
        let mut state = State::default();
        apply(&mut state, first);
        let refused = change(&mut state, &patient(second)).expect_err("the name is taken");
        assert!(refused.contains("StatefulSet/web has a claim of this name"), "{refused}");
    }
    let free = ["data-web", "data-web-03", "logs-web-0", "data-web-0, namespace: shop"];
    apply(&mut State::default(), &(set + &free.map(named).concat()));
}

#[test]
fn claim_of_a_stateful_set_is_refused_to_other_pods() {
    let spec = "spec: {containers: [{name: a, image: a, volumeMounts: [{name: d, mountPath: /d}]}], \
        volumes: [{name: d, persistentVolumeClaim: {claimName: data-web-0}}]}";
    let pod = patient(&object("Pod", "backup", spec));
    let reason = "only the pod of StatefulSet/web can mount the claim data-web-0";
    let mut state = State::default();
    change(&mut state, &pod).expect("waits for the claim");
    let changes = change(&mut state, &patient(&stateful_set())).expect("is accepted");
    assert!(changes.warnings.iter().any(|it| it.reason.contains(reason)));
    assert_eq!(state.services.len(), 1, "the pod does not start without its claim");
    assert!(change(&mut state, &pod).is_err_and(|why| why.contains(reason)));

    // A deleted StatefulSet leaves only its volume.
    let mut state = State::default();
    apply(&mut state, &claim());
    state.objects.retain(|it| it.kind() == Kind::Volume);
    let labels =
        [(RESOURCE_LABEL, "StatefulSet/default/web"), ("kubernetes.io/claim-template", "data")];
    state.objects[0].set_labels(labels.map(|(key, it)| (key.to_owned(), it.to_owned())).into());
    assert!(change(&mut state, &pod).is_err_and(|why| why.contains(reason)));
}

fn class(metadata: &str) -> String {
    format!(
        "{{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {{name: keep, {metadata}}}, \
         provisioner: local, reclaimPolicy: Retain}}\n---\n"
    )
}

#[test]
fn volume_is_retained_by_its_class_or_a_finalizer_even_after_the_class_is_deleted() {
    let default = "annotations: {storageclass.kubernetes.io/is-default-class: 'true'}";
    for (of_class, name, spec, is_retained) in [
        ("", "files", "spec: {storageClassName: keep}", true),
        ("", "files", "spec: {storageClassName: other}", false),
        ("", "files", "spec: {}", false),
        (default, "files", "spec: {}", true),
        ("", "files, finalizers: [example.com/backup]", "spec: {}", true),
        ("", "files, finalizers: [kubernetes.io/pvc-protection]", "spec: {}", false),
    ] {
        let (mut state, claim) = (State::default(), object("PersistentVolumeClaim", name, spec));
        apply(&mut state, &claim);
        apply(&mut state, &class(of_class));
        let deletion = Request { delete: true, ..request(&class(of_class)).expect("is read") };
        change(&mut state, &deletion).expect("is deleted");
        apply(&mut state, &claim);
        assert_eq!(
            state
                .objects
                .iter()
                .filter_map(VolumeSpec::of)
                .filter(|it| crate::is_retained(&state.view(), it))
                .count(),
            usize::from(is_retained),
            "{name} {spec}"
        );
    }
}

#[test]
fn apply_says_that_it_keeps_the_files_of_a_deleted_claim() {
    for may_wait in [false, true] {
        let mut state = State::default();
        apply(&mut state, &claim());
        let deletion = Request { delete: true, may_wait, ..patient(&claim()) };
        let warnings = change(&mut state, &deletion).expect("is deleted").warnings;
        assert_eq!(warnings.iter().any(|it| it.reason.contains("files stay")), !may_wait);
    }
}

#[test]
fn claim_for_one_pod_refuses_a_second_one() {
    let claim = object("PersistentVolumeClaim", "files", "spec: {accessModes: [ReadWriteOncePod]}");
    let claimed = "volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]";
    let two = web("volumeMounts: [{name: data, mountPath: /data}]", claimed);
    let one = two.replace("replicas: 2", "replicas: 1");
    let mut state = State::default();
    apply(&mut state, &(claim + &one));
    for text in [two, one.replace("web", "other")] {
        let refused = change(&mut state, &request(&text).expect("is read")).expect_err("two pods");
        assert!(refused.contains("allows only one pod"), "{refused}");
    }
}

#[test]
fn an_nfs_volume_is_a_share_with_its_options() {
    let pods = |source: &str| {
        web(
            "volumeMounts: [{name: a, mountPath: /a}]",
            &format!("volumes: [{{name: a, {source}}}]"),
        )
    };
    let nfs = "nfs: {server: nas, path: /export, readOnly: true}";
    let bound = pods("persistentVolumeClaim: {claimName: a}")
        + &object("PersistentVolumeClaim", "a", "spec: {volumeName: a}")
        + &object(
            "PersistentVolume",
            "a",
            &format!("spec: {{{nfs}, mountOptions: [hard, nfsvers=3]}}"),
        );
    for (text, options) in [(pods(nfs), "vers=auto"), (bound, "hard,nfsvers=3")] {
        let service = service(&text);
        let volume = service.task_template.runtime.program().volumes().next().expect("is mounted");
        let share = volume.file_system.as_ref().expect("is a share");
        assert_eq!(
            (&*share.device, &*share.options, volume.read_only),
            ("nas:/export", options, true)
        );
    }
}

#[test]
fn a_claim_of_an_earlier_release_keeps_its_volume_when_a_better_one_comes() {
    let volume = |name, size| {
        let spec = format!("spec: {{capacity: {{storage: {size}}}, hostPath: {{path: /{name}}}}}");
        object("PersistentVolume", name, &spec)
    };
    let mut state = State::default();
    let claim = object("PersistentVolumeClaim", "a", "spec: {storageClassName: ''}");
    apply(&mut state, &(volume("old", 9) + &claim));
    let key = crate::names::Key::new("PersistentVolumeClaim", "default", "a");
    let mut record = state.resources.get(&key).expect("is stored").as_ref().clone();
    record.spec.links.retain(|it| !it.starts_with("binds"));
    state.resources.put(record.into());
    apply(&mut state, &volume("new", 1));
    assert_eq!(crate::binding::volume_of(&state.view(), &key).as_deref(), Some("old"));
}

#[test]
fn a_stateful_set_with_a_declared_claim_gets_no_second_writer() {
    let set =
        web("volumeMounts: [{name: data, mountPath: /d}]", "").replace("Deployment", "StatefulSet");
    let set =
        set.replace("replicas: 2", "volumeClaimTemplates: [{metadata: {name: data}, spec: {}}]");
    let mut state = State::default();
    apply(&mut state, &(object("PersistentVolumeClaim", "data-web-0", "spec: {}") + &set));
    assert_eq!(state.services[0].task_template.placement.max_replicas_per_node, 1);
    let scaler = "spec: {maxReplicas: 4, scaleTargetRef: {kind: StatefulSet, name: web}}";
    let scaler = object("HorizontalPodAutoscaler", "web", scaler).replace("v1", "autoscaling/v1");
    assert!(translate(&request(&scaler).expect("is read"), &state.view()).is_err());
}

#[test]
fn claim_of_an_earlier_release_keeps_its_data_when_a_volume_is_reserved_for_it() {
    let (mut state, key) =
        (State::default(), crate::names::Key::new("PersistentVolumeClaim", "default", "files"));
    apply(&mut state, &claim());
    let mut record = state.resources.get(&key).expect("is stored").as_ref().clone();
    record.spec.links.retain(|it| !it.starts_with("binds "));
    state.resources.put(record.into());
    let mut view = state.view();
    let volume = view.objects_owned_by(&key).next().expect("has a volume").id;
    view.volume_data.insert(volume, Default::default());
    let reserved =
        object("PersistentVolume", "a", "spec: {hostPath: {path: /a}, claimRef: {name: files}}");
    state.store(&translate(&patient(&reserved), &view).expect("is accepted"));
    assert_eq!(crate::binding::volume_of(&state.view(), &key), None);
}

#[test]
fn policy_of_an_earlier_release_deletes_nothing_until_it_is_set_again() {
    use crate::dormant::{WHEN_DELETED, ignores};
    let policy = "persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}\n  selector";
    let (with, without) = (stateful_set().replace("selector", policy), stateful_set());
    let mut state = State::default();
    assert!(ignores(&apply(&mut state, &with).resources[0], WHEN_DELETED));
    let ignored = [&with, &with, &without, &with].map(|text| {
        let mut request = patient(text);
        request.objects[0].admitted = Some(crate::declared(&request.objects[0]));
        ignores(&change(&mut state, &request).expect("is accepted").resources[0], WHEN_DELETED)
    });
    assert_eq!(ignored, [true, true, false, false]);
}

#[test]
fn a_claim_gets_no_local_disk_silently_if_its_class_promises_another() {
    let default = "annotations: {storageclass.kubernetes.io/is-default-class: 'true'}";
    for (provisioner, spec, has_volume, words) in [
        ("example.com/local-path", "storageClassName: keep", true, None),
        ("example.com/nas", "storageClassName: keep", false, Some("needs a PersistentVolume")),
        ("cluster.local/nfs", "storageClassName: keep", false, Some("needs a PersistentVolume")),
        ("example.com/nas", "", false, Some("needs a PersistentVolume")),
        ("local", "storageClassName: replicated", true, Some("no such class")),
    ] {
        let mut state = State::default();
        apply(&mut state, &class(default).replace("local", provisioner));
        let claim = object("PersistentVolumeClaim", "files", &format!("spec: {{{spec}}}"));
        let warnings = apply(&mut state, &claim).warnings;
        let said = String::from_iter(warnings.iter().map(|it| it.reason.as_str()));
        assert!(words.map_or(said.is_empty(), |it| said.contains(it)), "{provisioner}: {said}");
        assert_eq!(state.objects.iter().any(|it| VolumeSpec::of(it).is_some()), has_volume);
    }
}

#[test]
fn the_class_mirrored_gives_a_claim_copies_of_its_size() {
    let claim = |size| {
        let spec = format!(
            "spec: {{storageClassName: mirrored, resources: {{requests: {{storage: {size}}}}}}}"
        );
        object("PersistentVolumeClaim", "files", &spec)
    };
    let mut state = State::default();
    assert!(
        change(&mut state, &patient(&claim("1Mi"))).is_err_and(|why| why.contains("needs a size"))
    );
    for (size, bytes) in [("1Gi", 1 << 30), ("2Gi", 2 << 30)] {
        let changes = apply(&mut state, &claim(size));
        assert!(changes.warnings.is_empty(), "{:?}", changes.warnings);
        let mirror = changes.objects.iter().find_map(|it| VolumeSpec::of(it)?.mirror);
        assert_eq!(mirror.map(|it| (it.copies, it.size.0)), Some((2, bytes)));
    }
}

#[test]
fn a_directory_takes_no_parameter() {
    for (provisioner, count) in
        [("swarm/mirror", 0), ("example.com/nas", 0), ("example.com/local", 1)]
    {
        let text = format!(
            "{{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {{name: three}}, \
             provisioner: {provisioner}, parameters: {{copies: '3'}}}}"
        );
        assert_eq!(apply(&mut State::default(), &text).warnings.len(), count, "{provisioner}");
    }
}

#[test]
fn a_class_with_a_wrong_number_of_copies_is_refused() {
    let text = "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: many}, \
        provisioner: swarm/mirror, parameters: {copies: five}}";
    assert!(change(&mut State::default(), &patient(text)).is_err_and(|it| it.contains("2 or 3")));
}
