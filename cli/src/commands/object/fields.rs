//! The options of `create` and `update` that differ between the kinds of named objects.
//!
//! The options are derived from the type of the spec: `--days-to-keep` sets the field `DaysToKeep`. The content of
//! a config or secret is read from a file.

use std::io::Read as _;

use clap::builder::{BoolValueParser, StringValueParser, TypedValueParser as _};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use serde_json::{Value, json};
use swarm_model::config::{Data, TEMPLATE_DRIVER};
use swarm_model::kind::Declaration;
use swarm_model::outcome::Kind;
use swarm_model::released_labels::IPV6_LABEL;
use swarm_model::released_labels::TEMPLATE_LABEL;
use swarm_native::json;
use swarm_native::types::{Field, Form};

use crate::commands::text_file;
use crate::exit::Failure;

/// Id of the argument for the content.
const CONTENT: &str = "content";
/// Id and name of the option that makes a config a template.
const TEMPLATE: &str = "template-driver";
/// Id and name of the option that gives a network IPv6.
const IPV6: &str = "ipv6";
/// Prefix of the ids of all other options. The rest of each id is the field name.
const PREFIX: &str = "spec.";

/// The content and the fields that were given.
#[derive(Debug, Default)]
pub(super) struct Fields {
    file: Option<String>,
    template_driver: Option<String>,
    has_ipv6: bool,
    values: Vec<(String, Value)>,
}

/// Whether objects of this kind have content.
pub(super) fn has_content<S: Declaration>() -> bool {
    *S::CONTENT_BYTES.end() > 0
}

impl Fields {
    /// Adds the options of a kind to its `create` command if `is_new` is set, or else to its `update` command.
    pub(super) fn add_options<S: Declaration>(command: Command, is_new: bool) -> Command {
        let most = S::CONTENT_BYTES.end() / 1024;
        let file = Arg::new(CONTENT).value_name("FILE").required(is_new).help(if is_new {
            format!("File with the content, at most {most} KiB; - is stdin")
        } else {
            "File with the new content; - is stdin [default: the content stays]".to_owned()
        });
        let command = command.args(has_content::<S>().then_some(file));
        let template = Arg::new(TEMPLATE)
            .long(TEMPLATE)
            .value_name("DRIVER")
            .value_parser([TEMPLATE_DRIVER])
            .help("Replace fields like {{.Task.Slot}} in the content, for each task");
        let command = command.args((S::KIND == Kind::Config).then_some(template));
        let ipv6 = Arg::new(IPV6)
            .long(IPV6)
            .action(ArgAction::SetTrue)
            .help("Give services and tasks IPv6 addresses, too");
        let command = command.args((is_new && S::KIND == Kind::Network).then_some(ipv6));
        command.args(Field::all(S::KIND).into_iter().map(|field| {
            let text = StringValueParser::new();
            let option = Arg::new(format!("{PREFIX}{}", field.name))
                .long(long_name(&field.name))
                .help(field.about.trim_end_matches('.').to_owned())
                .required(is_new && field.is_required);
            match field.form {
                Form::Text => option.value_name("TEXT").value_parser(text.map(Value::from)),
                Form::Switch => option
                    .value_name("BOOL")
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true")
                    .value_parser(BoolValueParser::new().map(Value::from)),
                Form::Json => option.value_name("JSON").value_parser(text.map(value)),
            }
        }))
    }

    /// Whether the user gave no content, no template driver and no field. `--ipv6` is not checked, because only
    /// `create` has it.
    pub(super) fn is_empty(&self) -> bool {
        self.file.is_none() && self.template_driver.is_none() && self.values.is_empty()
    }

    /// Applies the options to a spec in the API's JSON form.
    ///
    /// # Errors
    /// When the file cannot be read, or a value is invalid.
    pub(super) fn apply<S: Declaration>(self, mut spec: Value) -> Result<S, Failure> {
        if let Some(file) = &self.file {
            spec["Data"] = json!(Data::from(read::<S>(file)?));
        }
        if let Some(driver) = self.template_driver {
            spec["Labels"][TEMPLATE_LABEL] = driver.into();
        }
        if self.has_ipv6 {
            spec["Labels"][IPV6_LABEL] = "true".into();
        }
        for (field, value) in self.values {
            spec[field] = value;
        }
        let spec: S = json::from_value(&spec)
            .map_err(|error| Failure::usage(format!("this is not a valid {}: {error}", S::KIND)))?;
        spec.validate().map_err(|error| Failure::usage(error.to_string()))?;
        Ok(spec)
    }
}

/// Reads the content of an object from a file, or from stdin for `-`.
///
/// # Errors
/// When the file cannot be read, or its size is not allowed.
pub(crate) fn read<S: Declaration>(file: &str) -> Result<Vec<u8>, Failure> {
    let name = text_file::name(file.as_ref());
    let failed = |error: std::io::Error| Failure::failed(format!("cannot read {name}: {error}"));
    let (kind, (least, most)) = (S::KIND, S::CONTENT_BYTES.into_inner());
    let limit = u64::try_from(most).unwrap_or(u64::MAX) + 1;
    let mut bytes = Vec::new();
    if file == "-" {
        std::io::stdin().lock().take(limit).read_to_end(&mut bytes).map_err(failed)?;
    } else {
        let open = std::fs::File::open(file).map_err(failed)?;
        open.take(limit).read_to_end(&mut bytes).map_err(failed)?;
    }
    if bytes.len() > most {
        let message = format!("{name} is too large: a {kind} has at most {} KiB", most / 1024);
        return Err(Failure::usage(message));
    }
    if bytes.len() < least {
        return Err(Failure::usage(format!("{name} is empty: a {kind} has at least one byte")));
    }
    Ok(bytes)
}

/// The name of the option for a field.
fn long_name(field: &str) -> String {
    let (mut name, mut before) = (String::new(), None);
    for letter in field.chars() {
        if letter.is_uppercase() && before.is_some_and(char::is_lowercase) {
            name.push('-');
        }
        name.extend(letter.to_lowercase());
        before = Some(letter);
    }
    name
}

/// Parses an option's value. Numbers, lists and maps are written as JSON. A single word, such as an enum variant,
/// needs no quotes.
fn value(text: String) -> Value {
    serde_json::from_str(&text).unwrap_or(Value::String(text))
}

impl FromArgMatches for Fields {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let given = matches.ids().filter_map(|id| {
            let field = id.as_str().strip_prefix(PREFIX)?;
            Some((field.to_owned(), matches.get_one::<Value>(id.as_str())?.clone()))
        });
        let text = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
        let has_ipv6 = matches!(matches.try_get_one::<bool>(IPV6), Ok(Some(true)));
        Ok(Self {
            file: text(CONTENT),
            template_driver: text(TEMPLATE),
            has_ipv6,
            values: given.collect(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The options depend on the kind: [`Fields::add_options`] adds them.
impl Args for Fields {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

#[cfg(test)]
mod tests {
    use swarm_model::labels::Labelled as _;
    use swarm_model::network::NetworkSpec;
    use swarm_model::volume::VolumeSpec;

    use super::*;

    #[test]
    fn each_field_of_a_spec_has_an_option() {
        let command = Fields::add_options::<VolumeSpec>(Command::new("create"), true);
        let words = ["create", "--driver", "local", "--options", "{}"];
        let matches = command.clone().try_get_matches_from(words).expect("is valid");
        let fields = Fields::from_arg_matches(&matches).expect("the fields parse");
        let spec: VolumeSpec = fields.apply(json!({"Name": "x"})).expect("is valid");
        assert_eq!((spec.driver.as_str(), spec.options.len()), ("local", 0));
        let command = Fields::add_options::<NetworkSpec>(Command::new("create"), true);
        for (words, is_internal) in [
            (["create", "--internal", "--subnet=10.0.1.0/24"], true),
            (["create", "--internal=false", "--subnet=10.0.1.0/24"], false),
        ] {
            let matches = command.clone().try_get_matches_from(words).expect("is valid");
            let fields = Fields::from_arg_matches(&matches).expect("the fields parse");
            let spec: NetworkSpec = fields.apply(json!({"Name": "x"})).expect("is valid");
            assert_eq!((spec.internal, spec.subnet.is_some()), (is_internal, true));
        }
    }

    #[test]
    fn ipv6_is_the_label_that_compose_files_set() {
        let command = Fields::add_options::<NetworkSpec>(Command::new("create"), true);
        let label = |words: &[&str]| {
            let matches = command.clone().try_get_matches_from(words).expect("is valid");
            let fields = Fields::from_arg_matches(&matches).expect("the fields parse");
            let spec: NetworkSpec = fields.apply(json!({"Name": "x"})).expect("is valid");
            spec.all_labels().get(IPV6_LABEL).cloned()
        };
        assert_eq!(label(&["create", "--ipv6"]).as_deref(), Some("true"));
        assert_eq!(label(&["create"]), None);
    }

    #[test]
    fn values_are_validated() {
        let command = Fields::add_options::<VolumeSpec>(Command::new("create"), true);
        let words = ["create", "--driver", "tape"];
        let matches = command.try_get_matches_from(words).expect("is an option");
        let fields = Fields::from_arg_matches(&matches).expect("the fields parse");
        let refused = fields.apply::<VolumeSpec>(json!({"Name": "x"})).expect_err("bad driver");
        assert!(refused.message.contains("tape"), "{refused}");
    }

    #[test]
    fn options_are_named_and_read_like_others() {
        assert_eq!(long_name("DaysToKeep"), "days-to-keep");
        assert_eq!(long_name("CPUPercent"), "cpupercent");
        assert_eq!([value("3".into()), value("fast".into())], [json!(3), json!("fast")]);
    }
}
