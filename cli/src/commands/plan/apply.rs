//! Builds the command that applies a plan: the arguments of the preview, without the word `plan` and the
//! plan-only options, and with `--if-revision`.
//!
//! The arguments are handled as text, so this module does not need to know the options of the planned command.

use swarm_manifest::words::quote;
use swarm_model::meta::Revision;

/// Options that are not passed on, and whether they take a value.
const OWN: [(&str, bool); 4] =
    [("--format", true), ("--stale", false), ("--dry-run", false), ("--if-revision", true)];
/// Global options that take a value.
const GLOBAL: [&str; 6] = ["--data-dir", "--host", "--context", "--namespace", "-n", "--site"];

/// The arguments of this process.
pub(super) fn own_words() -> Vec<String> {
    std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect()
}

/// Builds the command that applies a plan. `words` is the command line that produced the plan. The resulting
/// command fails if the state changed after `revision`. `more` is an option with its value, such as the name that
/// the plan generated for a new service. It is added to the command unless the user gave it.
pub(super) fn command(words: &[String], revision: Revision, more: Option<[&str; 2]>) -> String {
    let mut out = vec!["swarm".to_owned()];
    // The words that name the command: a noun and a verb, or `apply` alone. New options are inserted after them.
    let mut missing = 2;
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if word == "--" {
            out.extend([word.clone()].into_iter().chain(words.cloned()));
            break;
        }
        let own = OWN.iter().find(|(own, _)| option(word) == *own);
        let global = GLOBAL.contains(&word.as_str());
        match own {
            Some((own, true)) if word == own => drop(words.next()),
            Some(_) => {}
            None if global || word == "--args" => {
                out.extend([word.clone()].into_iter().chain(words.next().cloned()));
            }
            None if word.starts_with('-') || missing == 0 => out.push(word.clone()),
            None if word == "plan" => {}
            None => {
                missing = if word == "apply" { 0 } else { missing - 1 };
                out.push(word.clone());
                if missing == 0 {
                    out.extend(["--if-revision".to_owned(), revision.to_string()]);
                    let more = more.filter(|[name, _]| !has_option(words.as_slice(), name));
                    out.extend(more.into_iter().flatten().map(str::to_owned));
                }
            }
        }
    }
    let quoted: Vec<_> = out.iter().map(|word| quote(word)).collect();
    quoted.join(" ")
}

/// The command line of this process without `plan` and `--dry-run`, guarded so that it fails if the state changed
/// after `revision`, or if its files no longer have this `digest`.
pub(crate) fn planned(revision: Revision, digest: Option<&str>) -> String {
    command(&own_words(), revision, digest.map(|it| ["--if-digest", it]))
}

/// The name of an option without its value.
fn option(word: &str) -> &str {
    word.split_once('=').map_or(word, |(option, _)| option)
}

fn has_option(words: &[String], name: &str) -> bool {
    words.iter().take_while(|word| *word != "--").any(|word| option(word) == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &[&str], name: Option<&str>, expect: &str) {
        let words: Vec<_> = line.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(command(&words, Revision(42), name.map(|it| ["--name", it])), expect);
    }

    #[test]
    fn a_plan_is_applied_by_its_own_command_with_the_revision() {
        check(
            &["plan", "service", "scale", "web=3"],
            None,
            "swarm service scale --if-revision 42 web=3",
        );
        check(
            &[
                "plan",
                "node",
                "update",
                "--format",
                "json",
                "--label-add",
                "a=b c",
                "--stale",
                "n1",
            ],
            None,
            "swarm node update --if-revision 42 --label-add 'a=b c' n1",
        );
    }

    #[test]
    fn global_options_are_accepted_at_any_position() {
        check(
            &[
                "--data-dir",
                "plan",
                "plan",
                "--host=unix:///s",
                "service",
                "rm",
                "plan",
                "--format=json",
            ],
            None,
            "swarm --data-dir plan --host=unix:///s service rm --if-revision 42 plan",
        );
    }

    #[test]
    fn arguments_of_the_program_are_kept() {
        check(
            &["plan", "service", "update", "--args", "--stale", "web"],
            None,
            "swarm service update --if-revision 42 --args --stale web",
        );
        check(
            &["plan", "service", "create", "--runtime", "process", "--", "x", "--format", "it's"],
            Some("x-123456"),
            r"swarm service create --if-revision 42 --name x-123456 --runtime process -- x --format 'it'\''s'",
        );
    }

    #[test]
    fn a_dry_run_is_applied_by_the_same_command_without_the_option() {
        let line = "--data-dir apply apply --dry-run --set shop --format json apply";
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let expect = "swarm --data-dir apply apply --if-revision 42 --set shop apply";
        assert_eq!(command(&words, Revision(42), None), expect);
    }

    #[test]
    fn the_namespace_and_the_context_are_kept() {
        for line in [
            "-n shop --context a plan service rm web",
            "-n shop --context a service rm --dry-run web",
        ] {
            let expect = "swarm -n shop --context a service rm --if-revision 42 web";
            check(&Vec::from_iter(line.split(' ')), None, expect);
        }
    }

    #[test]
    fn a_given_name_is_not_added_again() {
        check(
            &["plan", "service", "create", "--name=web", "--runtime", "process", "--", "x"],
            Some("web"),
            "swarm service create --if-revision 42 --name=web --runtime process -- x",
        );
    }
}
