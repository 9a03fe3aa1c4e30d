//! Names for new objects that have only a `metadata.generateName`.

use ring::rand::{SecureRandom as _, SystemRandom};
use serde_json::Value;

use crate::reply::Error;

/// The characters of a suffix, as in Kubernetes. There are no vowels, so a suffix cannot form a word.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
/// The length of a suffix.
const SUFFIX: usize = 5;
/// A longer prefix is truncated, so that the name is a valid DNS label.
const PREFIX_MAX: usize = 63 - SUFFIX;

/// Gives `object` a random name, if it has a `generateName` instead of a name.
///
/// # Errors
/// When the system's random number generator fails.
pub(crate) fn add(object: &mut Value) -> Result<(), Error> {
    let text = |field: &str| object["metadata"][field].as_str().filter(|it| !it.is_empty());
    let (None, Some(prefix)) = (text("name"), text("generateName")) else { return Ok(()) };
    let mut random = [0_u8; SUFFIX];
    SystemRandom::new().fill(&mut random).map_err(Error::internal)?;
    let suffix = random.map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]));
    let name: String = prefix.chars().take(PREFIX_MAX).chain(suffix).collect();
    object["metadata"]["name"] = name.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_object_without_a_name_gets_one() {
        let named = |metadata: Value| {
            let mut object = json!({"metadata": metadata});
            add(&mut object).unwrap();
            object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
        };
        let name = named(json!({"name": "", "generateName": "job-"}));
        assert!(name.starts_with("job-") && name.len() == 9, "{name}");
        assert_eq!(named(json!({"generateName": "a".repeat(70)})).len(), 63);
        assert_eq!(named(json!({"name": "own", "generateName": "job-"})), "own");
        assert_eq!(named(json!([])), "");
    }
}
