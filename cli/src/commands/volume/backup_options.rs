//! The options of scheduled backups, which volumes and the cluster share.

use std::path::{Path, PathBuf};

use clap::Args;
use swarm_manifest::quantity;
use swarm_model::units::Bytes;
use swarm_native::types::{BackupSettings, RestorePoints, Written};

use crate::client::Client;
use crate::commands::text_file;
use crate::exit::{Exit, Failure};
use crate::output::{line, note, warning};

const VARIABLES: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
/// The third part of a temporary key. Scheduled backups would outlast such a key.
const TOKEN: &str = "AWS_SESSION_TOKEN";

#[derive(Debug, Args)]
pub(crate) struct S3Options {
    /// The URL of the S3 server [default: AWS]
    #[arg(long = "s3-endpoint", value_name = "URL")]
    pub(crate) endpoint: Option<String>,
    /// The region of the bucket [default: us-east-1]
    #[arg(long = "s3-region", value_name = "REGION")]
    pub(crate) region: Option<String>,
    /// A file with lines for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY [default: these variables]
    #[arg(long, value_name = "FILE")]
    s3_credentials_file: Option<PathBuf>,
}

fn read(path: &Path) -> Result<String, Failure> {
    text_file::decode(path, &text_file::bytes(path)?)
}

/// The value of `name` in a file of variables, or in a credentials file of AWS.
fn value(text: &str, name: &str) -> Result<String, String> {
    let pairs =
        text.lines().filter_map(|it| it.trim().trim_start_matches("export").split_once('='));
    let mut values = pairs.filter(|it| it.0.trim().eq_ignore_ascii_case(name)).map(|it| {
        let value = it.1.trim();
        let bare = match value.split_at_checked(1) {
            Some((quote @ ("\"" | "'"), rest)) => rest.split(quote).next(),
            _ => value.split_whitespace().next(),
        };
        bare.unwrap_or_default()
    });
    match values.next() {
        None | Some("") => Err(format!("has no line {name}=VALUE")),
        Some(first) if values.all(|it| it == first) => Ok(first.to_owned()),
        Some(_) => Err(format!("has several values for {name}: give a file with one profile")),
    }
}

impl S3Options {
    /// The id of the key, and the key.
    ///
    /// # Errors
    /// When the file cannot be read, or lacks one of them.
    pub(crate) fn credentials(&self) -> Result<Option<(String, String)>, Failure> {
        let (key, has_token) = self.given()?;
        if has_token {
            warning(&format!("{TOKEN} is ignored, so a temporary key fails: use a permanent one"));
        }
        Ok(key)
    }

    /// The credentials, and whether a session token comes with them.
    fn given(&self) -> Result<(Option<(String, String)>, bool), Failure> {
        let Some(path) = &self.s3_credentials_file else {
            let [id, key] = VARIABLES.map(|it| std::env::var(it).ok());
            return Ok((id.zip(key), std::env::var(TOKEN).is_ok_and(|it| !it.is_empty())));
        };
        let text = read(path)?;
        let [id, key] = VARIABLES.map(|name| {
            value(&text, name)
                .map_err(|why| Failure::usage(format!("{} {why}", text_file::name(path))))
        });
        Ok((Some((id?, key?)), value(&text, TOKEN).is_ok()))
    }
}

#[derive(Debug, Args)]
pub(crate) struct BackupOptions {
    /// Where the backups go: a node, another-node, the absolute path of a directory, or s3://BUCKET/PATH. Give it
    /// twice for two targets
    #[arg(long, value_name = "TARGET", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    backup_to: Vec<String>,
    /// When they are made, like '0 * * * *' or '@every 15m' [default: 0 2 * * *]
    #[arg(long, value_name = "CRON")]
    backup_schedule: Option<String>,
    /// The time zone of the schedule, like Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", visible_alias = "timezone", alias = "backup-time-zone")]
    backup_timezone: Option<String>,
    /// Which ones stay: a number, or a list of hours, last, hourly, daily, weekly and monthly
    /// [default: hours=24,daily=7,weekly=4]
    #[arg(long, value_name = "RULES")]
    backup_keep: Option<String>,
    /// Read their password from the first line of this file [default: a new one, which is printed]
    #[arg(long, value_name = "FILE", visible_alias = "password-file")]
    backup_password_file: Option<PathBuf>,
    /// The most that a target node stores for each node [default: a quarter of its disk]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes)]
    backup_quota: Option<Bytes>,
    /// The most that a node sends in a second [default: 0, no limit]
    #[arg(long, value_name = "SIZE", value_parser = quantity::bytes)]
    backup_rate: Option<Bytes>,
    /// Make no more backups; the earlier ones stay at their target
    #[arg(long, conflicts_with_all = ["backup_to", "backup_schedule", "backup_keep"])]
    backup_off: bool,
    #[command(flatten)]
    s3: S3Options,
}

impl BackupOptions {
    /// Adds these options to `new`, and stores it below the API's path `base`. Returns whether a target or a key
    /// is new.
    ///
    /// # Errors
    /// When the node refuses.
    pub(crate) async fn apply(
        self,
        client: &Client,
        base: &str,
        mut new: BackupSettings,
    ) -> Result<bool, Failure> {
        // Variables that happen to be set must not replace the stored key.
        if self.backup_to.iter().any(|it| it.starts_with("s3:"))
            || self.s3.endpoint.is_some()
            || self.s3.s3_credentials_file.is_some()
        {
            (new.access_key, new.secret_key) = self.s3.credentials()?.unzip();
        }
        let password = self.backup_password_file.as_deref().map(read).transpose()?;
        // restic, too, ignores the spaces around a password in a file.
        new.password = password.map(|it| it.lines().next().unwrap_or_default().trim().to_owned());
        let is_new_way =
            !self.backup_to.is_empty() || new.access_key.is_some() || new.password.is_some();
        new.target = self.backup_to.first().cloned().or(self.backup_off.then(String::new));
        (new.endpoint, new.region) = (self.s3.endpoint, self.s3.region);
        (new.schedule, new.time_zone, new.keep) =
            (self.backup_schedule, self.backup_timezone, self.backup_keep);
        (new.quota_bytes, new.rate_bytes) =
            (self.backup_quota.map(|it| it.0), self.backup_rate.map(|it| it.0));
        if new == BackupSettings::default() {
            return Err(Failure::usage("nothing to change: give an option like --backup-to"));
        } else if self.backup_to.len() > 2 {
            return Err(Failure::usage("backups have at most two targets"));
        } else if new.is_inherited
            && new != (BackupSettings { is_inherited: true, ..Default::default() })
        {
            return Err(Failure::usage("--backup-default takes no other settings"));
        }
        let path = format!("{base}/policy");
        let old: BackupSettings = client.get(&path, &[]).await?;
        if !self.backup_to.is_empty() {
            new.second_target =
                self.backup_to.get(1).cloned().or(old.second_target.map(|_| String::new()));
        }
        let needs_password =
            old.target.is_none() && new.password.is_none() && !self.backup_to.is_empty();
        let drawn = needs_password.then(|| format!("{:032x}", rand::random::<u128>()));
        new.password = new.password.or(drawn.clone());
        let written: Result<Written, Failure> = client.post(&path, &[], &new).await;
        // Without an answer, the settings may have been stored.
        let is_refused = written
            .as_ref()
            .is_err_and(|it| !matches!(it.exit, Exit::Unreachable | Exit::TimedOut));
        if let Some(password) = drawn.filter(|_| !is_refused) {
            note("Keep the password of the backups outside the cluster:");
            line(&password)?;
        }
        written?.warnings.iter().for_each(|it| warning(it));
        Ok(is_new_way)
    }
}

/// Warns if the backups below the API's path `base` cannot be listed.
pub(crate) async fn check_target(client: &Client, base: &str) {
    let found = client.get::<RestorePoints>(&format!("{base}/points"), &[]).await;
    found.map_or_else(|it| vec![it.message], |it| it.warnings).iter().for_each(|it| warning(it));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_people_write_it_and_never_guessed() {
        for text in ["KEY=a#b=", "  export KEY='a#b=' # new", "[default]\n#key=c\nkey = a#b= ; new"]
        {
            assert_eq!(value(text, "KEY").as_deref(), Ok("a#b="), "{text}");
        }
        for text in ["", "KEY=", "[test]\nkey=a\n[default]\nkey=b"] {
            assert!(value(text, "KEY").is_err(), "{text}");
        }
    }

    #[test]
    fn a_session_token_is_noticed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let s3_credentials_file = Some(file.path().to_owned());
        let options = S3Options { endpoint: None, region: None, s3_credentials_file };
        for (more, expected) in [("", false), ("aws_session_token = c", true)] {
            let text = format!("aws_access_key_id = a\naws_secret_access_key = b\n{more}");
            std::fs::write(file.path(), text).unwrap();
            assert_eq!(options.given().unwrap().1, expected);
        }
    }
}
