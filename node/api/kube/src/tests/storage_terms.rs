//! The warnings about storage that differs from what an object declares.

use super::*;

fn claim(spec: &str) -> String {
    object("PersistentVolumeClaim", "a", &format!("spec: {{{spec}}}"))
}

fn volume(spec: &str) -> String {
    object("PersistentVolume", "v", &format!("spec: {{hostPath: {{path: /v}}, {spec}}}"))
}

fn set(spec: &str) -> String {
    let templates = format!("volumeClaimTemplates: [{{metadata: {{name: d}}, spec: {{{spec}}}}}]");
    let pods = web("volumeMounts: [{name: d, mountPath: /d}]", "");
    pods.replace("Deployment", "StatefulSet").replace("replicas: 2", &templates)
}

fn ephemeral(spec: &str) -> String {
    let volumes =
        format!("volumes: [{{name: d, ephemeral: {{volumeClaimTemplate: {{spec: {{{spec}}}}}}}}}]");
    web("volumeMounts: [{name: d, mountPath: /d}]", &volumes)
}

/// Applies the manifests in turn. The last one must warn with `words`, or not at all if they are empty.
fn check(manifests: &[String], words: &str) {
    let (mut state, mut said) = (State::default(), String::new());
    for text in manifests {
        said = apply(&mut state, text).warnings.into_iter().map(|it| it.reason).collect();
    }
    assert!(said.contains(words) && said.is_empty() == words.is_empty(), "{manifests:?}: {said}");
}

#[test]
fn directory_names_the_terms_that_it_does_not_meet() {
    for declare in [claim, set, ephemeral] {
        check(&[declare("accessModes: [ReadWriteOnce]")], "");
        check(&[declare("accessModes: [ReadWriteMany]")], "pods of one node");
        check(&[declare("accessModes: [ReadOnlyMany]")], "may write");
        check(&[declare("selector: {matchLabels: {a: b}}")], "no PersistentVolume");
        check(&[declare("storageClassName: fast")], "no such class");
    }
    check(&[ephemeral("storageClassName: ''")], "no PersistentVolume is bound");
}

#[test]
fn persistent_volume_names_the_terms_that_it_does_not_meet() {
    for (spec, words) in [
        ("resources: {requests: {storage: 2Gi}}", "has only 1Gi"),
        ("accessModes: [ReadWriteMany]", "does not offer"),
        ("storageClassName: fast", "not of this class"),
    ] {
        check(
            &[volume("capacity: {storage: 1Gi}"), claim(&format!("volumeName: v, {spec}"))],
            words,
        );
    }
    check(&[volume("persistentVolumeReclaimPolicy: Delete")], "the files stay");
    check(&[volume("mountOptions: [noexec]")], "only ro");
}

#[test]
fn reservation_that_does_not_bind_is_named_in_either_order() {
    let reserved = || volume("claimRef: {name: d-web-0}");
    check(&[reserved(), set("")], "gets other storage");
    check(&[set(""), reserved()], "gets other storage");
    check(&[reserved(), set("storageClassName: ''")], "");
    check(&[volume("claimRef: {name: a}"), claim("")], "");
}

#[test]
fn size_gets_a_warning_when_it_is_new() {
    let [small, large] = [1, 2].map(|it| format!("resources: {{requests: {{storage: {it}Gi}}}}"));
    for declare in [claim, set, ephemeral] {
        check(&[declare(&small)], "neither reserves");
        check(&[declare(&small), declare(&small)], "");
        check(&[declare(&small), declare(&large)], "neither reserves");
    }
    check(&[web("resources: {requests: {ephemeral-storage: 1Gi}}", "")], "neither reserves");
}
