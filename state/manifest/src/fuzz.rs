//! The parsers of this crate, as fuzz targets for the driver in `chaos-tests/src/decoders/`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use swarm_model::fuzz::Target;

use crate::compose::{Host, Request, merged, translate};
use crate::{json, toml, yaml};

/// The decoders of this crate.
pub const TARGETS: &[Target] = &[
    Target::new("manifest.compose", compose, || samples(&[WEB, SHOP])),
    Target::new("manifest.file", file, || {
        samples(&[
            "a: &x [1, 'b']\nc: {d: *x}\n",
            r#"{"a": [1, {"b": null}]}"#,
            "a = 1\n[b]\nc = [2]",
        ])
    }),
];

const WEB: &str = "services:
  web: {image: 'web:${TAG:-1}', command: sh -c 'a; b', ports: ['8080:80/udp', 90-91], user: $USER}
";
const SHOP: &str = "
x-a: &a {environment: [A=1, B], restart: on-failure:3, tmpfs: /run:size=64m}
services:
  db: {<<: *a, image: db, volumes: [data:/data, ./x:/x:ro], healthcheck: {test: a, interval: 1m30s}}
  api:
    extends: db
    depends_on: {db: {condition: service_healthy}}
    deploy: {replicas: 2, resources: {limits: {cpus: '0.5', memory: 64m}}}
volumes: {data: }
";

fn samples(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// A fake host that has a single file and no variables.
struct Single<'a>(&'a str);

impl Host for Single<'_> {
    fn text(&self, file: &Path) -> Result<String, String> {
        if file == Path::new("/a/compose.yaml") {
            return Ok(self.0.to_owned());
        }
        Err(format!("{} does not exist", file.display()))
    }

    fn bytes(&self, file: &Path) -> Result<Vec<u8>, String> {
        self.text(file).map(String::into_bytes)
    }

    fn has(&self, _file: &Path) -> bool {
        false
    }

    fn has_content(&self, _path: &Path) -> bool {
        false
    }

    fn variable(&self, _name: &str) -> Option<String> {
        None
    }
}

/// Translates a Compose file. Then writes the file out again with [`merged`], and checks that this text translates
/// to the same services.
fn compose(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    let stack = "a".parse().expect("is a name");
    let (files, profiles) = ([PathBuf::from("/a/compose.yaml")], BTreeSet::new());
    let folder = Path::new("/a");
    let request = Request { stack: &stack, files: &files, folder, profiles: &profiles };
    let Ok(specs) = translate(&request, &Single(text)) else { return false };
    let (whole, _) =
        merged(&request, &Single(text), true).expect("a file that translates can also be merged");
    let again = translate(&request, &Single(&whole)).map(|specs| specs.services);
    assert_eq!(again, Ok(specs.services), "{text:?} is written as {whole:?}");
    true
}

fn file(bytes: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(bytes) else { return false };
    json::parse(text).is_ok() | yaml::documents(text).is_ok() | toml::parse(text).is_ok()
}
