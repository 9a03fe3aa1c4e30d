//! Finds the name that a user probably meant when a name is misspelt.

/// The maximum number of letters that are compared. The cost of a comparison grows with the product of the two
/// lengths.
const LETTERS_MAX: usize = 64;
/// Texts shorter than this are not matched as substrings, since most names would contain them.
const PART_MIN: usize = 3;

/// Sorts `names` by their similarity to `given`, the most similar one first. Case, spaces, hyphens and underscores
/// are ignored.
pub fn by_similarity<N: AsRef<str> + Ord>(
    given: &str,
    names: impl IntoIterator<Item = N>,
) -> Vec<N> {
    let given = letters(given);
    let mut names: Vec<_> =
        names.into_iter().map(|name| (distance(&given, name.as_ref()), name)).collect();
    names.sort();
    names.into_iter().map(|(_, name)| name).collect()
}

/// The name that was probably meant by `given`; `None` if all names differ too much.
pub fn meant<'n>(given: &str, names: &[&'n str]) -> Option<&'n str> {
    let best = by_similarity(given, names.iter().copied()).into_iter().next()?;
    let (steps, _) = distance(&letters(given), best);
    (steps <= 1 + best.len() / 4).then_some(best)
}

/// Two edit distances from `given` to `name`. The first also considers parts of the name, and adds one edit if
/// only a part is matched. The second is the distance to the whole name, and breaks ties.
fn distance(given: &str, name: &str) -> (usize, usize) {
    let name = letters(name);
    let whole = strsim::levenshtein(given, &name);
    // Users may know only a part of the name, like the city of a time zone.
    let last = name.rsplit('/').next().unwrap_or_default();
    let part = if given.len() >= PART_MIN && name.contains(given) {
        0
    } else {
        strsim::levenshtein(given, last)
    };
    (whole.min(1 + part), whole)
}

fn letters(text: &str) -> String {
    let letters = text.chars().filter(|letter| !matches!(letter, ' ' | '-' | '_'));
    letters.take(LETTERS_MAX).flat_map(char::to_lowercase).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_finds_the_one_that_was_meant() {
        let names = ["Command", "Env", "Hostname", "Ports", "SupportedPorts", "UpdateDelayMs"];
        for (given, want) in [
            ("Comand", Some("Command")),
            ("host_name", Some("Hostname")),
            ("port", Some("Ports")),
            ("delay", Some("UpdateDelayMs")),
            ("e", None),
            ("colour", None),
        ] {
            assert_eq!(meant(given, &names), want, "{given}");
        }
        assert_eq!(meant("x", &[]), None);
    }

    #[test]
    fn a_part_of_a_name_finds_it() {
        let zones = ["Africa/Cairo", "America/New_York", "Europe/Berlin", "Europe/Dublin"];
        for (given, want) in [
            ("Europe/Berln", "Europe/Berlin"),
            ("Berln", "Europe/Berlin"),
            ("new york", "America/New_York"),
            (&"x".repeat(100_000), "Africa/Cairo"),
        ] {
            assert_eq!(by_similarity(given, zones)[0], want, "{given:.20}");
        }
    }
}
