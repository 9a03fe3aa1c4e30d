//! Detach keys: the key sequence that detaches a client from a terminal without ending the program. Pure.

use super::error::Error;

/// Detects the detach sequence in a terminal's input.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DetachKeys {
    /// The sequence; empty if detaching is disabled.
    keys: Vec<u8>,
    /// The length of the partial match at the end of the input so far. These keys are held back.
    matched: usize,
}

impl DetachKeys {
    /// Parses a list like `ctrl-p,ctrl-q`, which is the default.
    ///
    /// # Errors
    /// When a key is neither a single character nor `ctrl-` followed by a character.
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        let key = |key: &str| match (key.as_bytes(), key.strip_prefix("ctrl-").map(str::as_bytes)) {
            ([plain], _) => Ok(*plain),
            (_, Some([letter @ (b'@'..=b'_' | b'a'..=b'z')])) => Ok(letter & 0x1f),
            _ => Err(Error::invalid(format!("invalid detach keys ({text})"))),
        };
        let keys = if text.is_empty() { "ctrl-p,ctrl-q" } else { text }.split(',').map(key);
        Ok(Self { keys: keys.collect::<Result<_, _>>()?, matched: 0 })
    }

    /// Returns the input to forward to the program, and whether the user has detached.
    pub(crate) fn pass(&mut self, input: &[u8]) -> (Vec<u8>, bool) {
        if self.keys.is_empty() {
            return (input.to_vec(), false);
        }
        let mut passed = Vec::new();
        for byte in input {
            if self.keys[self.matched] != *byte {
                passed.extend_from_slice(&self.keys[..std::mem::take(&mut self.matched)]);
            }
            if self.keys[self.matched] == *byte {
                self.matched += 1;
            } else {
                passed.push(*byte);
            }
            if self.matched == self.keys.len() {
                self.matched = 0;
                return (passed, true);
            }
        }
        (passed, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_sequence_detaches() {
        let mut keys = DetachKeys::parse("").expect("is the default");
        assert_eq!(keys.pass(b"a\x10"), (b"a".to_vec(), false));
        assert_eq!(keys.pass(b"b\x10\x10"), (b"\x10b\x10".to_vec(), false));
        assert_eq!(keys.pass(b"\x11c"), (Vec::new(), true));
        assert_eq!(DetachKeys::default().pass(b"\x10\x11"), (b"\x10\x11".to_vec(), false));
        assert!(DetachKeys::parse("ctrl-x,q").is_ok() && DetachKeys::parse("alt-x").is_err());
    }
}
