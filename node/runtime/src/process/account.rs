//! Users and groups by name or number, from the contents of `/etc/passwd` and `/etc/group`. The files are read as
//! bytes, so that one name in a legacy encoding does not make the other entries unreadable.
//!
//! The functions are pure. Directory services (LDAP, …) are not queried, so users from such services have to be
//! given by number.

use super::launch_record::Account;
use crate::Failure;

/// One line of `/etc/passwd`.
struct User<'a> {
    name: &'a [u8],
    uid: u32,
    gid: u32,
    home: &'a [u8],
}

/// An account, and the values for the environment variables that describe its user.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) account: Account,
    pub(super) identity: Identity,
}

/// Name and home directory of a user, if it has an entry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Identity {
    name: Option<String>,
    home: Option<String>,
}

impl Identity {
    /// The names of all variables that describe a user.
    pub(super) const VARIABLES: [&str; 3] = ["HOME", "USER", "LOGNAME"];

    /// The variables that describe this user. `HOME` defaults to `/`; `USER` and `LOGNAME` are left out if the
    /// user has no name.
    pub(super) fn variables(self) -> impl Iterator<Item = (&'static str, String)> {
        let home = self.home.unwrap_or_else(|| "/".to_owned());
        let names = ["USER", "LOGNAME"]
            .into_iter()
            .filter_map(move |variable| self.name.clone().map(|name| (variable, name)));
        [("HOME", home)].into_iter().chain(names)
    }
}

/// Looks up `user` (`user`, `uid`, `user:group`, `uid:gid`) and the supplementary `groups`. A uid without an entry
/// is allowed; its gid is then the same number. As in Docker, if `user` includes a group, the user's other group
/// memberships are ignored.
pub(super) fn look_up(
    user: &str,
    groups: &[String],
    passwd: &[u8],
    group: &[u8],
) -> Result<Found, Failure> {
    let (name, own_group) = match user.split_once(':') {
        Some((name, own_group)) => (name, Some(own_group)),
        None => (user, None),
    };
    let entry = users(passwd).find(|entry| {
        entry.name == name.as_bytes() || name.parse::<u32>().is_ok_and(|uid| entry.uid == uid)
    });
    let uid = match (&entry, name.parse()) {
        (Some(entry), _) => entry.uid,
        (None, Ok(uid)) => uid,
        (None, Err(_)) => return Err(unknown("user", name)),
    };
    let gid = match (own_group, &entry) {
        (Some(own_group), _) => group_id(own_group, group)?,
        (None, Some(entry)) => entry.gid,
        (None, None) => uid,
    };
    let mut all: Vec<u32> = match (&entry, own_group) {
        (Some(entry), None) => memberships(entry.name, group).collect(),
        (Some(_), Some(_)) | (None, _) => Vec::new(),
    };
    for wanted in groups {
        all.push(group_id(wanted, group)?);
    }
    all.push(gid);
    all.sort_unstable();
    all.dedup();
    // Environment variables are UTF-8 text here, so a name or home directory in another encoding is ignored.
    let text = |field: &[u8]| String::from_utf8(field.to_vec()).ok();
    let identity = entry.map_or_else(Identity::default, |entry| Identity {
        name: text(entry.name),
        home: text(entry.home),
    });
    Ok(Found { account: Account { uid, gid, groups: all }, identity })
}

/// Completes the `USER[:GROUP]` of a container. As in Docker, an empty user is root, and an empty group is the
/// user's own group.
pub(super) fn completed(user: &str) -> String {
    let (name, group) = user.split_once(':').unwrap_or((user, ""));
    let name = if name.is_empty() { "0" } else { name };
    if group.is_empty() { name.to_owned() } else { format!("{name}:{group}") }
}

/// The name of a user; its number if it has no name.
pub(super) fn name_of(uid: u32, passwd: &[u8]) -> String {
    let named = users(passwd).find(|entry| entry.uid == uid);
    let text = |entry: User<'_>| String::from_utf8_lossy(entry.name).into_owned();
    named.map_or_else(|| uid.to_string(), text)
}

fn unknown(kind: &'static str, name: &str) -> Failure {
    Failure::NoSuchUser { kind, name: name.to_owned() }
}

fn users(passwd: &[u8]) -> impl Iterator<Item = User<'_>> {
    lines(passwd).filter_map(|fields| {
        let [name, _password, uid, gid, _about, home, ..] = fields[..] else { return None };
        Some(User { name, uid: number(uid)?, gid: number(gid)?, home })
    })
}

/// Name, id and members of every group.
fn all_groups(group: &[u8]) -> impl Iterator<Item = (&[u8], u32, &[u8])> {
    lines(group).filter_map(|fields| {
        let [name, _password, gid, members] = fields[..] else { return None };
        Some((name, number(gid)?, members))
    })
}

/// The fields of each line.
fn lines(file: &[u8]) -> impl Iterator<Item = Vec<&[u8]>> {
    file.split(|byte| *byte == b'\n').map(|line| line.split(|byte| *byte == b':').collect())
}

fn number(field: &[u8]) -> Option<u32> {
    str::from_utf8(field).ok()?.parse().ok()
}

fn group_id(wanted: &str, group: &[u8]) -> Result<u32, Failure> {
    all_groups(group)
        .find(|(name, _, _)| *name == wanted.as_bytes())
        .map(|(_, gid, _)| gid)
        .or_else(|| wanted.parse().ok())
        .ok_or_else(|| unknown("group", wanted))
}

fn memberships<'a>(user: &'a [u8], group: &'a [u8]) -> impl Iterator<Item = u32> + 'a {
    all_groups(group)
        .filter(move |(_, _, members)| members.split(|byte| *byte == b',').any(|it| it == user))
        .map(|(_, gid, _)| gid)
}

#[cfg(test)]
mod tests {
    use super::*;

    // One entry is encoded in Latin-1, so it is not valid UTF-8.
    const PASSWD: &[u8] = b"root:x:0:0:root:/root:/bin/sh\nbroken\njo:x:9:9:J\xf6rg:/srv/j\xf6:\n\
        web:x:33:34::/srv/web:/bin/false\n";
    const GROUP: &[u8] =
        b"root:x:0:\ng\xe4ste:x:8:\nwww:x:34:\nvideo:x:44:web,cam\naudio:x:29:cam\n";

    fn check(user: &str, groups: &[&str], expect: Result<(u32, u32, &[u32]), &str>) {
        let groups: Vec<String> = groups.iter().map(|group| (*group).to_owned()).collect();
        let found = look_up(user, &groups, PASSWD, GROUP);
        let found = found.map(|found| (found.account.uid, found.account.gid, found.account.groups));
        let found = found.map_err(|failure| failure.to_line());
        match expect {
            Ok((uid, gid, all)) => assert_eq!(found, Ok((uid, gid, all.to_vec())), "{user}"),
            Err(text) => {
                assert!(found.as_ref().is_err_and(|line| line.contains(text)), "{found:?}")
            }
        }
    }

    #[test]
    fn users_and_groups_are_found_by_name_and_number() {
        check("web", &[], Ok((33, 34, &[34, 44])));
        check("33", &["audio"], Ok((33, 34, &[29, 34, 44])));
        check("web:video", &[], Ok((33, 44, &[44])));
        check("web:audio", &["www"], Ok((33, 29, &[29, 34])));
        check("1000", &[], Ok((1000, 1000, &[1000])));
        check("1000:7", &["99"], Ok((1000, 7, &[7, 99])));
    }

    #[test]
    fn a_program_gets_the_variables_of_its_user() {
        let told = |user: &str| {
            let found = look_up(user, &[], PASSWD, GROUP).unwrap();
            let told = found.identity.variables().map(|(name, value)| format!("{name}={value}"));
            told.collect::<Vec<_>>()
        };
        assert_eq!(told("web:video"), ["HOME=/srv/web", "USER=web", "LOGNAME=web"]);
        assert_eq!(told("9"), ["HOME=/", "USER=jo", "LOGNAME=jo"]);
        assert_eq!(told("1000"), ["HOME=/"]);
    }

    #[test]
    fn unknown_names_are_refused_by_name() {
        check("nobody-here", &[], Err("no user nobody-here"));
        check("web:nogroup-here", &[], Err("no group nogroup-here"));
        check("web", &["-1"], Err("no group -1"));
        check("", &[], Err("no user"));
        assert_eq!((&*name_of(33, PASSWD), &*name_of(7, PASSWD)), ("web", "7"));
    }

    #[test]
    fn in_a_container_an_empty_user_is_root_and_an_empty_group_is_the_user_s_own() {
        let found = ["", ":", ":video", "web:", "web", "web:video"].map(completed);
        assert_eq!(found, ["0", "0", "0:video", "web", "web", "web:video"]);
    }
}
