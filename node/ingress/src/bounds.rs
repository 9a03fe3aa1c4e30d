//! Limits on the size of a route. Its texts are copied into each request or compared with it, on the thread and in
//! the memory of all routes.

use crate::error::Error;
use crate::rule::{Filters, Match, Path, Rewrite};

/// Maximum number of texts in the conditions of a route, and in its filters. Each header has two.
const TEXTS_MAX: usize = 128;
/// Maximum length of these texts together.
const BYTES_MAX: usize = 8 << 10;
const CLIENTS_MAX: usize = 1_024;

fn check<'a>(what: &'static str, texts: impl Iterator<Item = &'a String>) -> Result<(), Error> {
    let (count, bytes) = texts.fold((0, 0), |(count, bytes), text| (count + 1, bytes + text.len()));
    if count > TEXTS_MAX || bytes > BYTES_MAX {
        let reason =
            format!("at most {TEXTS_MAX} names and values with {BYTES_MAX} bytes are allowed");
        return Err(Error::invalid(what, &format!("{count} texts with {bytes} bytes"), reason));
    }
    Ok(())
}

fn pairs(list: &[(String, String)]) -> impl Iterator<Item = &String> {
    list.iter().flat_map(|(name, value)| [name, value])
}

pub(crate) fn check_match(
    Match { host: _, path, method, headers, query }: &Match,
) -> Result<(), Error> {
    let (Path::Prefix(path) | Path::Exact(path) | Path::Pattern(path)) = path;
    check(
        "the size of the conditions",
        [path].into_iter().chain(method).chain(pairs(headers)).chain(pairs(query)),
    )
}

pub(crate) fn check_filters(filters: &Filters) -> Result<(), Error> {
    if filters.clients.len() > CLIENTS_MAX {
        let reason = format!("at most {CLIENTS_MAX} are allowed");
        return Err(Error::invalid(
            "the number of client ranges",
            &filters.clients.len().to_string(),
            reason,
        ));
    }
    let redirect = filters.redirect.iter();
    let paths = filters.rewrite.iter().chain(redirect.clone().flat_map(|redirect| &redirect.path));
    let cors =
        filters.cors.iter().flat_map(|it| [&it.origins, &it.methods, &it.headers, &it.exposed]);
    let texts = pairs(&filters.request_headers)
        .chain(pairs(&filters.response_headers))
        .chain(paths.map(|(Rewrite::Prefix(path) | Rewrite::Whole(path))| path))
        .chain(redirect.flat_map(|redirect| &redirect.origin))
        .chain(cors.flatten())
        .chain(filters.basic_auth.iter().map(|auth| &auth.realm))
        .chain(filters.forward_auth.iter().flat_map(|auth| auth.headers.iter().chain([&auth.path])))
        .chain(&filters.sticky_cookie);
    check("the size of the filters", texts)
}
