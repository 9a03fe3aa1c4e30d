//! A change costs what it touches: only the listed files may go through all services, tasks or objects of a view.
//! Other code uses the view's indexes (`state/model/src/feature.rs`).

use crate::expect_none;
use crate::tree::files;

const MAPS: [&str; 9] = [
    "services",
    "service_names",
    "histories",
    "tasks",
    "service_tasks",
    "objects",
    "object_names",
    "volume_data",
    "addresses",
];

/// Lines of a path and its number of scans, below comments with the reasons.
const ALLOWED: &str = include_str!("scans.txt");

#[test]
fn only_listed_files_scan_a_view() {
    let mut findings = Vec::new();
    for file in files(&[".rs"]).iter().filter(|it| !it.is_test() && !it.path.starts_with("cli/")) {
        let code: String = file.code_lines().map(|(_, line)| line.trim()).collect();
        let code = code.replace("view()", "view");
        let is_scan = |rest: &&str| {
            let mut calls = MAPS.iter().filter_map(|map| rest.strip_prefix(map));
            calls.any(|call| {
                [".values()", ".keys()", ".iter()", " {"].iter().any(|it| call.starts_with(it))
            })
        };
        let found = code.split("view.").skip(1).filter(is_scan).count();
        let listed = ALLOWED
            .lines()
            .find_map(|it| it.strip_prefix(&file.path)?.trim().parse::<usize>().ok());
        if found != listed.unwrap_or(0) {
            findings.push(format!("{} {found}", file.path));
        }
    }
    expect_none(
        "these numbers of scans differ from scans.txt: use an index, or give the reason",
        &findings,
    );
}
