//! Options that fill lists have two names: for example, `--env` in `service create` is called `--env-add` in
//! `service update`.

use clap::error::Error;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

/// The options `T` of `service create` under their names in `service update`.
#[derive(Debug, Clone, Default)]
pub(super) struct AddSuffix<T>(pub(super) T);

impl<T: Args> Args for AddSuffix<T> {
    fn augment_args(command: Command) -> Command {
        let all = T::augment_args(Command::new("create"));
        let names = all.get_arguments().map(Arg::get_id);
        names.fold(T::augment_args(command), |command, name| command.mut_arg(name, renamed))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: FromArgMatches> FromArgMatches for AddSuffix<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        T::from_arg_matches(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        self.0.update_from_arg_matches(matches)
    }
}

fn renamed(option: Arg) -> Arg {
    let name = option.get_long().unwrap_or_default();
    // Docker uses the name `--add-host` in all commands.
    let name = if name.starts_with("add-") { name.to_owned() } else { format!("{name}-add") };
    option.long(name).short(None)
}
