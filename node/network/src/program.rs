//! The entry point of the processes that this crate starts.

use std::ffi::OsString;
use std::process::ExitCode;

use crate::{endpoint_holder, plane};

/// Runs this process as a data plane or an endpoint holder if `arguments` ask for that. `arguments` begins with
/// the program's name. Call this function before any thread is started.
pub fn run_if_asked(mut arguments: impl Iterator<Item = OsString>) -> Option<ExitCode> {
    match arguments.nth(1)?.to_str()? {
        plane::ARGUMENT => Some(plane::main(&Vec::from_iter(arguments))),
        endpoint_holder::ARGUMENT => {
            let ended = endpoint_holder::run(&Vec::from_iter(arguments));
            Some(if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        }
        _ => None,
    }
}
