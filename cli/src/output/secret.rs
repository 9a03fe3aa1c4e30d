//! Prepares environment variables and arguments for display. A value is hidden if the name of its variable or
//! option suggests a secret. Templates are shown in the syntax that users write, not in their stored form.
//!
//! JSON output keeps all values, because clients may send that output back in an update.

use swarm_model::template::written;

/// The text that is shown in place of a hidden value.
pub(crate) const HIDDEN: &str = "********";
/// Substrings that mark a name as having a secret value.
const PARTS: [&str; 6] = ["PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "CREDENTIAL"];
/// A name also has a secret value if one of its words ends with one of these suffixes.
const ENDS: [&str; 4] = ["KEY", "KEYS", "PASS", "PWD"];

/// Suffixes of names whose value is the location of a secret rather than the secret itself.
const PLACES: [&str; 3] = ["FILE", "PATH", "DIR"];

/// Whether the value of the variable or option `name` is secret. The suffixes in [`ENDS`] count only at the end of
/// a word, so `API_KEY` matches and `KEYBOARD` does not.
fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    // The shell keeps its working directories in these variables.
    if matches!(name.as_str(), "PWD" | "OLDPWD") {
        return false;
    }
    let mut words = name.split(['_', '-', '.']).filter(|word| !word.ends_with("BYPASS"));
    !PLACES.iter().any(|place| name.ends_with(place))
        && (PARTS.iter().any(|part| name.contains(part))
            || words.any(|word| ENDS.iter().any(|end| word.ends_with(end))))
}

/// The value of the variable `name` for display.
pub(crate) fn shown(name: &str, value: &str) -> String {
    match is_secret(name) && !value.is_empty() {
        true => HIDDEN.to_owned(),
        false => without_secret_settings(&without_password(&written(value))),
    }
}

/// The words of a command for display, like `--token ********` or `--password=********`.
pub(crate) fn words<'a>(words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut follows = false;
    let show = |word: &str| {
        let word = &*written(word);
        let is_value = std::mem::take(&mut follows) && !word.starts_with('-');
        match word.split_once('=') {
            _ if is_value => HIDDEN.to_owned(),
            Some((name, value)) => format!("{}={}", without_password(name), shown(name, value)),
            None => {
                follows = word.starts_with('-') && is_secret(word);
                without_password(word)
            }
        }
    };
    words.into_iter().map(show).collect()
}

/// A command line for display.
pub(crate) fn command(line: &str) -> String {
    words(written(line).split(' ')).join(" ")
}

/// Hides the password in a URL like `postgres://user:password@host/db`. Other texts are unchanged.
fn without_password(value: &str) -> String {
    let hidden = || {
        let (scheme, rest) = value.split_once("://")?;
        let (account, place) = rest[..rest.find('/').unwrap_or(rest.len())].rsplit_once('@')?;
        let (user, _password) = account.split_once(':')?;
        let behind = &rest[account.len() + 1 + place.len()..];
        Some(format!("{scheme}://{user}:{HIDDEN}@{place}{behind}"))
    };
    hidden().unwrap_or_else(|| value.to_owned())
}

/// Hides the secret values in a connection string like `Server=db;Password=x` or `db?user=me&password=x`.
fn without_secret_settings(text: &str) -> String {
    // Between semicolons, a value may contain spaces.
    let ends: &[char] = if text.contains(';') { &[';'] } else { &['&', ' '] };
    let (mut shown, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('=') {
        let name = before.trim_end().rsplit([';', '&', '?', ' ']).next().unwrap_or_default();
        shown.push_str(before);
        shown.push('=');
        rest = after;
        if !after.is_empty() && (is_secret(name) || name.eq_ignore_ascii_case("pwd")) {
            shown.push_str(HIDDEN);
            rest = &after[after.find(ends).unwrap_or(after.len())..];
        }
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_variables_are_recognized_by_their_names() {
        for (name, secret) in [
            ("DB_PASSWORD", true),
            ("github_token", true),
            ("AWS_SECRET_ACCESS_KEY_ID", true),
            ("APIKEY", true),
            ("DB_PASS", true),
            ("MYSQL_PWD", true),
            ("PWD", false),
            ("CACHE_BYPASS", false),
            ("SSH_KEY_FILE", false),
            ("KEYBOARD", false),
            ("MODE", false),
        ] {
            assert_eq!(shown(name, "x") == HIDDEN, secret, "{name}");
        }
        assert_eq!(shown("TOKEN", ""), "", "users have to see that a value is empty");
    }

    #[test]
    fn arguments_are_shown_without_secrets() {
        for (line, want) in [
            ("web --token abc --port 80", "web --token ******** --port 80"),
            ("web --db-password=abc -v", "web --db-password=******** -v"),
            ("sh -c  exec API_KEY=abc web", "sh -c  exec API_KEY=******** web"),
            ("web --token-file /run/token --token --x", "web --token-file /run/token --token --x"),
            ("web --db postgres://a:b@c/d?e=f", "web --db postgres://a:********@c/d?e=f"),
            ("web -c {{.Service.Labels. Configs}}/web.conf", "web -c {{.Configs}}/web.conf"),
        ] {
            assert_eq!(command(line), want);
        }
    }

    #[test]
    fn a_url_is_shown_without_its_password() {
        for (value, want) in [
            ("postgres://app:x@y@db:5432/app?a=b", "postgres://app:********@db:5432/app?a=b"),
            ("redis://:x@cache", "redis://:********@cache"),
            ("https://host/a:b@c", "https://host/a:b@c"),
            ("https://user@host", "https://user@host"),
        ] {
            assert_eq!(shown("URL", value), want);
        }
    }

    #[test]
    fn a_connection_string_is_shown_without_its_password() {
        for (value, want) in [
            ("Server=db;User Id=sa;Password=a b;", "Server=db;User Id=sa;Password=********;"),
            ("Uid=sa;Pwd=a=b", "Uid=sa;Pwd=********"),
            ("host=db password=x port=1", "host=db password=******** port=1"),
            ("mysql://db/app?password=x&ssl=1", "mysql://db/app?password=********&ssl=1"),
            ("a=b;c=d", "a=b;c=d"),
        ] {
            assert_eq!(shown("DSN", value), want);
        }
    }
}
