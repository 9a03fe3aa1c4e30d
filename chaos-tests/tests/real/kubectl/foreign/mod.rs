//! Long tests with the files of other projects: charts, manifests, and the test suites of Kubernetes and of two clients.
//!
//! CONTRIBUTING.md says where the files go. With `--nocapture`, each test prints its results.
#![expect(clippy::print_stdout, reason = "the results are measurements")]

mod charts;
mod conformance;
mod sample;
mod suites;
