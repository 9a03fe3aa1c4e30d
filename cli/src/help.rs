//! The first page of `--help`: the commands in groups, with the daily ones first. clap has no groups of commands.

use clap::Command;

/// The headings and their commands, in the order in which they are shown.
const GROUPS: [(&str, &str); 8] = [
    ("Every day", "status stack service apply plan exec cp forward top dashboard"),
    ("Get started", "dev doctor init join join-token adopt"),
    (
        "Images, data and networks",
        "image registry volume secret config network route balancer address",
    ),
    ("Monitoring", "alert events metrics log-sink audit system info"),
    ("Nodes and the cluster", "node backup update upgrade rebalance recover leave start daemon"),
    (
        "Access and security",
        "login context whoami can-i user role grant access-token namespace trust ca autolock unlock unlock-key",
    ),
    ("Many sites", "fleet site hub bundle"),
    ("Tools", "docker-env kubeconfig completion version"),
];

/// A builder method for the root command.
pub(crate) trait Grouped {
    /// Replaces the flat list of commands in the help by [`GROUPS`].
    fn grouped(self) -> Self;
}

impl Grouped for Command {
    fn grouped(self) -> Self {
        let (header, literal) = (self.get_styles().get_header(), self.get_styles().get_literal());
        let width = self.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or_default();

        let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
        for (heading, names) in GROUPS {
            lines.push(format!("\n{header}{heading}:{header:#}"));
            for command in names.split(' ').filter_map(|name| self.find_subcommand(name)) {
                let name = command.get_name();
                let about = command.get_about().map(ToString::to_string).unwrap_or_default();
                lines.push(format!("  {literal}{name:width$}{literal:#}  {about}"));
            }
        }
        lines.push(format!("\n{header}Global options:{header:#}\n{{options}}{{after-help}}"));

        self.help_template(lines.join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut root = Cli::command();
        let visible = root.get_subcommands().filter(|it| !it.is_hide_set());
        let mut commands = Vec::from_iter(visible.map(Command::get_name));
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(commands, grouped);

        let help = root.render_help().to_string();
        for name in grouped {
            assert!(help.contains(&format!("\n  {name} ")), "{name} is missing:\n{help}");
        }
        assert!(help.contains("<COMMAND>\n\nEvery day:\n  status "), "{help}");
    }
}
