//! Reads text of the host that may be in any encoding, such as `/etc/resolv.conf` or the name of a process.

use std::fs;
use std::path::Path;

/// The text of a file; `None` if the file cannot be read. Bytes that are not UTF-8 become U+FFFD.
pub fn read(path: impl AsRef<Path>) -> Option<String> {
    let bytes = fs::read(path).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// The name of a process. The kernel keeps 15 bytes of the name, and may cut it in the middle of a character.
pub fn process_name(id: u32) -> Option<String> {
    read(format!("/proc/{id}/comm")).map(|name| name.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_name_may_end_in_the_middle_of_a_character() {
        // Each thread has its own name and id.
        let thread = std::thread::spawn(|| {
            fs::write("/proc/thread-self/comm", "aaaaaaaaaaaaaaé-dienst").unwrap();
            let own = fs::read_link("/proc/thread-self").unwrap();
            process_name(own.file_name().unwrap().to_str().unwrap().parse().unwrap())
        });
        assert_eq!(thread.join().unwrap().as_deref(), Some("aaaaaaaaaaaaaa\u{fffd}"));
    }
}
