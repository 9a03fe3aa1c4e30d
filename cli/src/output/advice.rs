//! Directs the commands in messages to the site and the namespace that the user has named. A node does not know
//! how its caller has reached it.

use std::sync::OnceLock;

/// The commands that act in the selected namespace, by their first words.
const OF_NAMESPACE: &str = "service,stack,volume,secret,config,network,balancer,image,apply,plan,exec,cp,forward,\
    top,fleet,events,audit,registry login,registry logout,alert ls,alert channel,alert silence,\
    trust ls,trust add,trust rm";
/// The commands that act on this machine or on the hub itself. All others work through a hub.
const OF_NO_SITE: &str = "init,join,daemon,start,unlock,dev,doctor,leave,recover,backup,upgrade,context,login,\
    dashboard,fleet,plan fleet,site,bundle,completion,help,hub join";

static GIVEN: OnceLock<Place> = OnceLock::new();

/// The values of `--site` and `--namespace`.
#[derive(Debug, Default)]
pub(crate) struct Place {
    pub(crate) site: Option<String>,
    pub(crate) namespace: Option<String>,
}

impl Place {
    /// Makes this the place of all later messages.
    pub(crate) fn adopt(self) {
        GIVEN.set(self).ok();
    }

    /// The options that are missing before `rest`, the words after `swarm`.
    fn missing(&self, rest: &str) -> String {
        let rest = rest.split('`').next().unwrap_or(rest);
        let has = |options: &[&str]| rest.split(' ').any(|it| options.contains(&it));
        let skipped = if rest.starts_with("-n ") { 2 } else { 0 };
        let is_among = |list: &str| {
            list.split(',').any(|command| {
                let mut words = rest.split(' ').skip(skipped);
                command.split(' ').all(|word| words.next() == Some(word))
            })
        };
        let is_command =
            rest.split(' ').nth(skipped).is_some_and(|it| it.starts_with(char::is_lowercase));
        let site = self.site.as_ref().filter(|_| is_command && !is_among(OF_NO_SITE));
        let is_placed = has(&["-n", "--namespace", "-A", "--upgrades"]);
        let namespace = self.namespace.as_ref().filter(|_| is_among(OF_NAMESPACE) && !is_placed);
        let options = [("--site", site), ("-n", namespace)];
        options
            .into_iter()
            .filter_map(|(name, value)| Some(format!("{name} {} ", value?)))
            .collect()
    }

    fn direct(&self, text: &str) -> String {
        let mut pieces = text.split("`swarm ");
        let start = pieces.next().unwrap_or_default().to_owned();
        pieces.fold(start, |text, rest| format!("{text}`swarm {}{rest}", self.missing(rest)))
    }
}

/// `text`, with the options that its commands in backticks need.
pub(crate) fn direct(text: &str) -> String {
    GIVEN.get().map_or_else(|| text.to_owned(), |it| it.direct(text))
}

/// Like [`direct`], for a text about several namespaces. A command without `-n` is for the default one there.
pub(crate) fn direct_to_site(text: &str) -> String {
    site().direct(text)
}

/// The command of a problem, which has its namespace already.
pub(crate) fn command(line: &str) -> String {
    line.strip_prefix("swarm ")
        .map_or_else(|| line.to_owned(), |it| format!("swarm {}{it}", site().missing(it)))
}

fn site() -> Place {
    Place { site: GIVEN.get().and_then(|it| it.site.clone()), namespace: None }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_listed_commands_exist() {
        let root = crate::args::Cli::command();
        for words in OF_NAMESPACE.split(',').chain(OF_NO_SITE.split(',')).filter(|it| *it != "help")
        {
            let found = words.split(' ').try_fold(&root, |it, word| it.find_subcommand(word));
            assert!(found.is_some(), "{words}");
        }
    }

    #[test]
    fn commands_get_the_site_and_the_namespace_that_they_need() {
        let place = Place { site: Some("a".into()), namespace: Some("shop".into()) };
        for (advised, expect) in [
            ("service logs web", "--site a -n shop service logs web"),
            ("-n other volume ls", "--site a -n other volume ls"),
            ("service ls -A", "--site a service ls -A"),
            ("node ls", "--site a node ls"),
            ("fleet ls", "-n shop fleet ls"),
            ("--site b service ls", "--site b service ls"),
            ("site ls", "site ls"),
            ("image load", "--site a -n shop image load"),
            ("alert channel ls", "--site a -n shop alert channel ls"),
            ("alert settings", "--site a alert settings"),
            ("trust add KEY --upgrades", "--site a trust add KEY --upgrades"),
            ("address ls", "--site a address ls"),
            ("start", "start"),
        ] {
            let text = |command| format!("see `swarm {command}` -n, or `swarm {command}`");
            assert_eq!(place.direct(&text(advised)), text(expect));
        }
    }
}
