//! Writes and starts programs in several threads, as parallel tests do.

use std::process::Command;
use std::{fs, thread};

#[test]
fn a_written_program_starts_while_other_threads_fork() {
    let (home, content) = (tempfile::tempdir().unwrap(), &fs::read("/bin/sh").unwrap());
    thread::scope(|threads| {
        for number in 0..8 {
            let path = home.path().join(number.to_string());
            threads.spawn(move || {
                for _round in 0..50 {
                    swarm_testing::write_program(&path, content).unwrap();
                    Command::new(&path).args(["-c", ":"]).status().unwrap();
                    fs::remove_file(&path).unwrap();
                }
            });
        }
    });
}
