//! Parses the seccomp profiles that users supply: JSON as accepted by `docker run --security-opt seccomp=FILE`.

use std::collections::{BTreeMap, BTreeSet};

use rustix::thread::CapabilitySet;
use serde::Deserialize;
use swarm_model::ordering::IntoMap as _;

use super::rules::{Condition, Rule, Rules, Test, Verdict};
use super::table::{Arch, syscalls};
use crate::container::capabilities;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<u16>,
    architectures: Option<Vec<String>>,
    arch_map: Option<Vec<Family>>,
    #[serde(default)]
    syscalls: Vec<Entry>,
}

/// The further architectures whose programs may run on a machine of one architecture.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Family {
    #[serde(default)]
    architecture: String,
    sub_architectures: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    /// The name of a single system call. Old profiles use this field instead of `names`.
    name: Option<String>,
    #[serde(default)]
    names: Vec<String>,
    action: String,
    errno_ret: Option<u16>,
    args: Option<Vec<Argument>>,
    #[serde(default)]
    includes: Scope,
    #[serde(default)]
    excludes: Scope,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    index: u8,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

/// The capabilities and architectures that an entry includes or excludes. `minKernel` is ignored: profiles use it
/// to exclude kernels before 4.8, on which swarm cannot run containers anyway.
#[derive(Deserialize, Default)]
struct Scope {
    #[serde(default)]
    caps: Vec<String>,
    #[serde(default)]
    arches: Vec<String>,
}

/// The rules of a profile for a program with these capabilities: those for the architecture `own`, and those for
/// its second architecture if the profile lists that architecture.
pub(super) fn read(
    text: &str,
    own: Arch,
    held: CapabilitySet,
) -> Result<(Rules, Option<Rules>), String> {
    let profile: Profile = serde_json::from_str(text)
        .map_err(|error| format!("it is not a valid profile: {error}"))?;
    let families = profile.arch_map.iter().flatten().filter(|it| it.architecture == own.token());
    let mapped = families.flat_map(|it| it.sub_architectures.iter().flatten());
    let listed: Vec<&str> =
        mapped.chain(profile.architectures.iter().flatten()).map(String::as_str).collect();
    let second = own.second().filter(|second| listed.contains(&second.token()));
    let second = second.map(|arch| rules_for(&profile, own, arch, held)).transpose()?;
    Ok((rules_for(&profile, own, own, held)?, second))
}

/// The rules for programs of `arch`. As in Docker, the machine's architecture `own` selects the entries.
fn rules_for(
    profile: &Profile,
    own: Arch,
    arch: Arch,
    held: CapabilitySet,
) -> Result<Rules, String> {
    // The kernel ignores the high half of an argument of a 32-bit call, but may show that half to the filter.
    let is_int = matches!(arch, Arch::Arm | Arch::X86);
    let numbers = syscalls(arch).map(|syscall| (syscall.name, syscall.number)).into_map();
    let mut by_number: BTreeMap<u32, Vec<Rule>> = BTreeMap::new();
    for entry in profile.syscalls.iter().filter(|entry| entry.applies(own, held)) {
        let then = verdict(&entry.action, entry.errno_ret)?;
        let when = entry.args.iter().flatten().map(|argument| argument.condition(is_int));
        let alternatives = alternatives(when.collect::<Result<_, _>>()?);
        // Ignore unknown names: every profile lists calls that exist only on other architectures or newer kernels.
        for number in entry.names.iter().chain(&entry.name).filter_map(|it| numbers.get(&**it)) {
            let rules = by_number.entry(*number).or_default();
            for when in &alternatives {
                // A rule without conditions takes precedence over those with conditions.
                let at = if when.is_empty() { 0 } else { rules.len() };
                rules.insert(at, Rule { when: when.clone(), then });
            }
        }
    }
    let otherwise = verdict(&profile.default_action, profile.default_errno_ret)?;
    Ok(Rules { by_number, otherwise })
}

/// Groups the conditions of an entry into sets. The entry matches a call if all conditions of any one set hold. An
/// entry normally forms one set. If two of its conditions refer to the same argument, each condition forms its own
/// set, as in runc.
fn alternatives(when: Vec<Condition>) -> Vec<Vec<Condition>> {
    let arguments: BTreeSet<u8> = when.iter().map(|condition| condition.argument).collect();
    if arguments.len() == when.len() {
        return vec![when];
    }
    when.into_iter().map(|condition| vec![condition]).collect()
}

impl Entry {
    fn applies(&self, arch: Arch, held: CapabilitySet) -> bool {
        let has = |name: &String| capabilities::by_name(name).is_some_and(|it| held.contains(it));
        let is_own = |name: &String| name == arch.name();
        let Scope { caps, arches } = &self.includes;
        (caps.is_empty() || caps.iter().all(has))
            && (arches.is_empty() || arches.iter().any(is_own))
            && !self.excludes.caps.iter().any(has)
            && !self.excludes.arches.iter().any(is_own)
    }
}

impl Argument {
    fn condition(&self, is_int: bool) -> Result<Condition, String> {
        let Self { index, value, value_two, op } = self;
        let (test, value) = match op.as_str() {
            "SCMP_CMP_EQ" => (Test::Equal, *value),
            "SCMP_CMP_NE" => (Test::NotEqual, *value),
            "SCMP_CMP_GT" => (Test::Greater, *value),
            "SCMP_CMP_GE" => (Test::AtLeast, *value),
            "SCMP_CMP_LT" => (Test::Less, *value),
            "SCMP_CMP_LE" => (Test::AtMost, *value),
            "SCMP_CMP_MASKED_EQ" => (Test::Masked(*value), *value_two),
            other => return Err(format!("comparison {other} is not known")),
        };
        if *index > 5 {
            return Err(format!("argument {index} does not exist: use an index from 0 to 5"));
        }
        Ok(Condition { argument: *index, test, value, is_int })
    }
}

fn verdict(action: &str, errno: Option<u16>) -> Result<Verdict, String> {
    Ok(match action {
        "SCMP_ACT_ALLOW" => Verdict::Allow,
        "SCMP_ACT_ERRNO" => errno.map_or(Verdict::REFUSED, Verdict::Errno),
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => Verdict::KillThread,
        "SCMP_ACT_KILL_PROCESS" => Verdict::KillProcess,
        "SCMP_ACT_TRAP" => Verdict::Trap,
        "SCMP_ACT_LOG" => Verdict::Log,
        other => return Err(format!("action {other} is not known")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Rules, String> {
        super::read(text, Arch::X86_64, capabilities::DEFAULT).map(|(own, _second)| own)
    }

    #[test]
    fn a_profile_decides_by_name_architecture_and_capability() {
        let rules = read(
            r#"{"defaultAction": "SCMP_ACT_ALLOW", "archMap": [], "syscalls": [
                {"names": ["mkdir", "of_a_newer_kernel"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13},
                {"name": "chmod", "action": "SCMP_ACT_ERRNO", "args": null},
                {"names": ["read"], "action": "SCMP_ACT_KILL", "includes": {"arches": ["arm64"]}},
                {"names": ["write"], "action": "SCMP_ACT_KILL", "excludes": {"caps": ["CAP_CHOWN"]}},
                {"names": ["socket"], "action": "SCMP_ACT_ERRNO",
                 "args": [{"index": 0, "value": 2, "valueTwo": 0, "op": "SCMP_CMP_EQ"}]}
            ]}"#,
        )
        .expect("the profile is valid");
        let whole = |then| vec![Rule { when: Vec::new(), then }];
        assert_eq!(rules.otherwise, Verdict::Allow);
        assert_eq!(rules.by_number[&83], whole(Verdict::Errno(13)));
        assert_eq!(rules.by_number[&90], whole(Verdict::REFUSED));
        assert_eq!(rules.by_number[&41][0].when[0].value, 2);
        assert_eq!(rules.by_number.len(), 3);
    }

    #[test]
    fn several_values_of_one_argument_are_each_refused() {
        let argument = |index, value| {
            format!(r#"{{"index": {index}, "value": {value}, "op": "SCMP_CMP_EQ"}}"#)
        };
        let rules = |first, second| {
            let text = format!(
                r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [{{"names": ["socket"],
                    "action": "SCMP_ACT_ERRNO", "args": [{first}, {second}]}}]}}"#
            );
            let rules = read(&text).expect("valid").by_number.remove(&41).expect("has rules");
            rules.iter().map(|rule| rule.when.len()).collect::<Vec<_>>()
        };
        assert_eq!(rules(argument(0, 38), argument(0, 40)), [1, 1]);
        assert_eq!(rules(argument(0, 2), argument(1, 3)), [2]);
    }

    #[test]
    fn a_profile_that_means_something_unknown_is_refused() {
        let check = |text: &str, expect: &str| {
            let refused = read(text).expect_err("refused");
            assert!(refused.contains(expect), "{refused}");
        };
        check("{", "not a valid profile");
        check(r#"{"defaultAction": "SCMP_ACT_WISH"}"#, "action SCMP_ACT_WISH");
        let entry = |args: &str| {
            format!(
                r#"{{"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                    {{"names": ["read"], "action": "SCMP_ACT_ERRNO", "args": [{args}]}}]}}"#
            )
        };
        check(&entry(r#"{"index": 6, "value": 0, "op": "SCMP_CMP_EQ"}"#), "argument 6");
        check(&entry(r#"{"index": 0, "value": 0, "op": "ABOUT"}"#), "comparison ABOUT");
    }
}
