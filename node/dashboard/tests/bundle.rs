//! The committed bundle: it matches its sources, stays small, and is served with its headers.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use http::{HeaderMap, HeaderValue, header};
use ring::digest::{SHA256, digest};
use swarm_dashboard::answer;

fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    entries.flat_map(|it| files(&it.expect("is readable").path())).collect()
}

#[test]
fn the_bundle_was_built_from_the_present_sources() {
    let line = |path: PathBuf| {
        let sum = digest(&SHA256, &fs::read(&path).expect("is readable"));
        let hex: String = sum.as_ref().iter().map(|it| format!("{it:02x}")).collect();
        format!("{hex}  {}", path.display())
    };
    let sources = ["src", "package-lock.json", "build.mjs", "tsconfig.json"].map(Path::new);
    let present: BTreeSet<_> = sources.into_iter().flat_map(files).map(line).collect();
    let built = fs::read_to_string("dist/sources.sha256").expect("is readable");
    let built = built.lines().map(str::to_owned).collect();
    let changed: Vec<_> = present.symmetric_difference(&built).collect();
    assert!(changed.is_empty(), "run `npm run build` in node/dashboard: {changed:#?}");
}

#[test]
fn each_file_is_served_whole_and_all_fit_into_300_kib() {
    let gzip =
        HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static("br, gzip"))]);
    let mut bytes = 0;
    for file in files(Path::new("dist")).iter().filter(|it| !it.ends_with("sources.sha256")) {
        let path = &file.to_string_lossy()["dist".len()..];
        let plain = answer(path, &HeaderMap::new()).expect(path);
        assert!(*plain.body() == fs::read(file).expect("is readable"), "{path}");
        let policy = plain.headers()[header::CONTENT_SECURITY_POLICY].to_str().expect("is text");
        assert_eq!(policy.contains("unsafe"), path == "/terminal.html");
        let known =
            HeaderMap::from_iter([(header::IF_NONE_MATCH, plain.headers()[header::ETAG].clone())]);
        assert_eq!(answer(path, &known).expect(path).status(), 304);
        bytes += answer(path, &gzip).expect(path).body().len();
    }
    assert!((1..=300 << 10).contains(&bytes), "{bytes} bytes");
    for path in ["", "/sources.sha256", "/../Cargo.toml", "//app.js", "/v1/ping"] {
        assert!(answer(path, &gzip).is_none(), "{path}");
    }
}
