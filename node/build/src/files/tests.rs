//! Tests with real directories, most of them about links that point out of a tree.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use swarm_images::Root;
use swarm_images::memory::{Memory, Reservation};
use tempfile::TempDir;

use super::*;
use crate::error::Error;
use crate::ignore::Ignore;

/// Creates a temporary directory with a file named `outside` and the given `files`. Each item of `files` has the
/// form `dir/`, `file` or `link>target`. In a target, `@` stands for the temporary directory.
fn home(files: &[&str]) -> TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("outside"), "private").unwrap();
    for file in files {
        let (name, target) = file.split_once('>').unwrap_or((file, ""));
        let path = home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        match target.replace('@', home.path().to_str().unwrap()) {
            _ if name.ends_with('/') => fs::create_dir(path).unwrap(),
            target if target.is_empty() => fs::write(path, name).unwrap(),
            target => symlink(target, path).unwrap(),
        }
    }
    home
}

fn tree(home: &TempDir, layers: &[&str]) -> TreeNode {
    TreeNode::of_layers(&layers.iter().map(|name| home.path().join(name)).collect::<Vec<_>>())
        .unwrap()
}

fn listed(bytes: &[u8]) -> String {
    let name = |entry: std::io::Result<tar::Entry<'_, &[u8]>>| {
        entry.unwrap().path().unwrap().display().to_string()
    };
    tar::Archive::new(bytes).entries().unwrap().map(name).collect::<Vec<_>>().join(" ")
}

fn packed(pack: impl FnOnce(&mut Archive<'_>) -> Result<(), Error>) -> String {
    let mut bytes = Vec::new();
    pack(&mut Archive::new(&mut bytes)).unwrap();
    listed(&bytes)
}

#[test]
fn sources_never_leave_their_tree() {
    let home = home(&[
        "c/absolute>@/outside",
        "c/up>../outside",
        "c/dir>@",
        "c/loop>loop",
        "c/a/in>/b",
        "c/b",
    ]);
    let root = tree(&home, &["c"]);
    for (source, expected) in [
        ("absolute", "leads through a link"),
        ("up", "link to /outside, which is not in the context"),
        ("dir/outside", "leads through a link"),
        ("../outside", "is outside of the context"),
        ("a/../../outside", "is outside of the context"),
        ("loop", "form a loop"),
        ("b/x", "is not in the context"),
    ] {
        let error = matching(&root, source, false, "the context").unwrap_err().to_string();
        assert!(error.contains(expected), "{source}: {error}");
    }
    assert_eq!(root.read("a/in", 9).unwrap().unwrap(), b"c/b");
    assert!(matching(&root, "*/outs*", false, "").unwrap().is_empty());
    let links = matching(&root, "u?", false, "").unwrap();
    assert_eq!(links[0].1.link().unwrap(), Some(PathBuf::from("../outside")));
}

#[test]
fn a_link_in_one_layer_hides_a_directory_in_another() {
    let home = home(&["low/a/x", "low/d>@", "low/both/one", "top/a>@", "top/d/y", "top/both/two"]);
    let root = tree(&home, &["top", "low"]);
    let all = Selection::of(PathBuf::new(), &root, &Ignore::default()).unwrap().unwrap();
    let paths: Vec<_> = all.below.iter().map(|(path, _)| path.to_str().unwrap()).collect();
    assert_eq!(paths, ["a", "both", "both/one", "both/two", "d", "d/y"]);
    assert!(
        root.read("a/outside", 9).unwrap().is_none()
            && root.read("d/outside", 9).unwrap().is_none()
    );
}

#[test]
fn copies_follow_links_only_within_the_stage() {
    let home = home(&[
        "s/lib>usr/lib",
        "s/usr/lib/",
        "s/up>../../..",
        "s/file",
        "c/lib/a",
        "c/up/b",
        "d/file/x",
    ]);
    let selected = |name| {
        Selection::of(PathBuf::new(), &tree(&home, &[name]), &Ignore::default()).unwrap().unwrap()
    };
    let mut changes = Changes::new(&tree(&home, &["s"]), (0, 0), 0);
    changes.merge(&selected("c"), Path::new(""), &|entry| Some(entry.clone())).unwrap();
    assert_eq!(packed(|archive| changes.pack(archive)), "b usr/ usr/lib/ usr/lib/a");
    let error = changes.merge(&selected("d"), Path::new(""), &|entry| Some(entry.clone()));
    assert_eq!(error.unwrap_err().to_string(), "a directory cannot replace the file /file");
    assert!(changes.put(Path::new(".wh.file"), text("", "", 0).top).is_err());
}

#[test]
fn stubs_of_mounts_are_left_out_and_nothing_is_removed() {
    let home = home(&[
        "low/run/",
        "up/run/secrets/",
        "up/cache/deep/",
        "up/kept/deep/",
        "up/kept/file",
        "up/swap>@",
    ]);
    fs::write(home.path().join("up/run/secrets/key"), "").unwrap();
    let targets = ["/run/secrets/key", "/cache/deep", "/kept/deep", "/swap/outside"];
    let upper =
        Upper::open(&home.path().join("up"), &tree(&home, &["low"]), Root::default(), &targets)
            .unwrap();
    let names = packed(|archive| upper.pack(archive));
    assert_eq!(names.trim_start_matches("./ "), "kept/ kept/file run/ swap");
    assert!(home.path().join("outside").exists());
}

#[test]
fn a_context_has_exceptions_with_their_directories_and_long_names() {
    let long = format!("c/{}", "n".repeat(150));
    let home = home(&["c/a/b/keep", "c/a/b/not", "c/a/c/not", "c/link>@", &long]);
    let mut bytes = Vec::new();
    pack_context(&home.path().join("c"), &Ignore::parse("a\n!**/keep"), &mut bytes).unwrap();
    assert_eq!(listed(&bytes), format!("./ a/ a/b/ a/b/keep link {}", &long[2..]));
}

#[test]
fn owners_come_from_the_stage() {
    let home = home(&["s/etc/group>@/outside"]);
    fs::write(home.path().join("outside"), "staff:x:50:\n").unwrap();
    fs::write(home.path().join("s/etc/passwd"), "7:x:0:0::/:\napp:x:10:20::/:\n").unwrap();
    let ids = |text| owner(&tree(&home, &["s"]), text);
    assert_eq!([ids("app"), ids("7"), ids("app:3")], [Ok((10, 20)), Ok((7, 7)), Ok((10, 3))]);
    assert!(ids("app:staff").is_err() && ids("4294967295").is_err());
}

#[test]
fn squashed_layers_have_the_changes_and_no_untouched_file() {
    let home = home(&["0/a/old", "0/b/old", "0/c/old", "1/a/new", "1/b", "2/b/new", "2/d"]);
    let trees = [&["0"][..], &["2", "1"], &["2", "1", "0"]].map(|layers| tree(&home, layers));
    let names = packed(|archive| squash(archive, trees.each_ref()));
    assert_eq!(names, "a/ b/ d b/new b/.wh.old a/new");
}

#[test]
fn the_files_that_a_step_keeps_count_as_the_memory_of_its_tenant() {
    let names = Vec::from_iter((0..100).map(|it| format!("c/{it}/{}", "x".repeat(200))));
    let home = home(&Vec::from_iter(names.iter().map(String::as_str)));
    for name in &names {
        fs::hard_link(home.path().join(name), home.path().join(format!("{name}y"))).unwrap();
    }
    let (root, _memory) = (tree(&home, &["c"]), Memory::limited().enter());
    let select = || Selection::of(PathBuf::new(), &root, &Ignore::default());
    let all = select().unwrap().unwrap();
    let merge =
        || Changes::new(&root, (0, 0), 0).merge(&all, Path::new("a"), &|it| Some(it.clone()));
    let results = || {
        let packed = pack_tree(&root, &mut Archive::new(&mut std::io::sink()));
        [select().map(drop), merge(), matching(&root, "*/*", false, "").map(drop), packed]
    };
    let (mut others, mut room) = (Reservation::default(), Reservation::default());
    room.grow(20_000).unwrap();
    assert!(results().iter().all(Result::is_ok));
    while others.grow(1000).is_ok() {}
    drop(room);
    for result in results() {
        assert!(result.unwrap_err().to_string().contains("limit of 96 MiB"));
    }
}
