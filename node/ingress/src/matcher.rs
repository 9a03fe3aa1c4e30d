//! The conditions of one route, and the rewriting of the paths that meet them.

use http::{HeaderMap, HeaderName, Method, StatusCode};
use regex_lite::{Regex, RegexBuilder};
use swarm_model::percent;

use crate::body::Failure;
use crate::error::Error;
use crate::rule::{Match, Path, Rewrite};
use crate::url;

/// Maximum size of a compiled pattern. Matching takes time in proportion to it, on the thread of all routes.
const PATTERN_BYTES: usize = 8 << 10;
/// Maximum number of groups in a pattern. Each multiplies the memory of a match.
const GROUPS_MAX: usize = 9;

/// The parts of a request that routes match.
#[derive(Clone, Copy)]
pub(crate) struct Question<'a> {
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) query: Option<&'a str>,
    pub(crate) method: &'a Method,
    pub(crate) headers: &'a HeaderMap,
}

pub(crate) struct Matcher {
    pub(crate) source: Match,
    path: PathMatcher,
    method: Option<Method>,
    headers: Vec<(HeaderName, String)>,
}

enum PathMatcher {
    /// Without a final slash.
    Prefix(String),
    Exact(String),
    Pattern(Regex),
    /// Stands for a path that cannot be read.
    All,
}

impl Matcher {
    pub(crate) fn new(source: &Match) -> Result<Self, Error> {
        crate::bounds::check_match(source)?;
        let method = source.method.as_ref().map(|method| {
            let parsed = method.to_ascii_uppercase().parse();
            parsed.map_err(|error| Error::invalid("the method", method, error))
        });
        let header = |(name, value): &(String, String)| {
            let parsed = name.parse().map_err(|error| Error::invalid("the header", name, error))?;
            Ok((parsed, value.clone()))
        };
        Ok(Self {
            source: source.clone(),
            path: PathMatcher::new(&source.path)?,
            method: method.transpose()?,
            headers: source.headers.iter().map(header).collect::<Result<_, Error>>()?,
        })
    }

    /// Takes at least the requests that a faulty match was meant for: its path, or else its whole host.
    pub(crate) fn for_fault(source: &Match) -> Self {
        let path = PathMatcher::new(&source.path).unwrap_or(PathMatcher::All);
        Self { source: source.clone(), path, method: None, headers: Vec::new() }
    }

    pub(crate) fn rank(&self) -> impl Ord + use<> {
        let path = match (&self.path, &self.source.path) {
            (PathMatcher::All, _) => usize::MAX,
            (PathMatcher::Exact(_), _) => usize::MAX - 1,
            (PathMatcher::Prefix(prefix), _) => prefix.len(),
            (_, Path::Pattern(text) | Path::Prefix(text) | Path::Exact(text)) => text.len(),
        };
        (path, self.source.method.is_some(), self.source.headers.len(), self.source.query.len())
    }

    pub(crate) fn matches(&self, question: Question<'_>) -> bool {
        let has_header = |(name, value): &(HeaderName, String)| {
            question.headers.get_all(name).iter().any(|sent| sent == value)
        };
        let has_parameter = |(name, value): &(String, String)| {
            let pairs = question.query.unwrap_or_default().split('&');
            let mut pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
            let first = pairs.find(|(sent, _)| percent::decode_query(sent) == *name);
            first.is_some_and(|(_, sent)| percent::decode_query(sent) == *value)
        };
        // Servers answer HEAD with the code for GET.
        let is_method = |method: &Method| {
            method == question.method || (method == Method::GET && question.method == Method::HEAD)
        };
        self.path.rest(question.path).is_some()
            && self.method.as_ref().is_none_or(is_method)
            && self.headers.iter().all(has_header)
            && self.source.query.iter().all(has_parameter)
    }

    /// The new form of a path that matches. A part of a segment must not become a dot segment.
    pub(crate) fn rewrite(&self, path: &str, rewrite: &Rewrite) -> Result<String, Failure> {
        let new = match (rewrite, &self.path) {
            (Rewrite::Prefix(prefix), _) => match self.path.rest(path).unwrap_or_default() {
                "" => prefix.clone(),
                rest => [prefix.trim_end_matches('/'), rest.trim_start_matches('/')].join("/"),
            },
            (Rewrite::Whole(template), PathMatcher::Pattern(pattern)) => {
                let groups = pattern.captures(path);
                let group = |digit: u32| groups.as_ref()?.get(digit as usize).map(|it| it.as_str());
                let mut parts = template.split('$');
                let mut new = parts.next().unwrap_or_default().to_owned();
                for part in parts {
                    if new.len() > url::PATH_MAX {
                        break;
                    }
                    match part.chars().next().and_then(|first| first.to_digit(10)) {
                        Some(digit) => new.extend([group(digit).unwrap_or_default(), &part[1..]]),
                        None => new.extend(["$", part]),
                    }
                }
                new
            }
            (Rewrite::Whole(whole), _) => whole.clone(),
        };
        if new.len() > url::PATH_MAX {
            return Err(Failure::new(
                StatusCode::URI_TOO_LONG,
                "the new path is longer than 8 KiB",
            ));
        }
        let new = format!("/{new}");
        let normal = url::spelling(&new).filter(|new| url::misreadings(new).is_some());
        let normal = normal.filter(|new| !url::has_dot_segment(new));
        let normal = normal.and_then(|new| url::path(&new).map(Into::into));
        normal.ok_or(Failure::bad_request("the path is ambiguous"))
    }
}

impl PathMatcher {
    fn new(source: &Path) -> Result<Self, Error> {
        let normal = |text: &str| {
            let is_plain =
                |path: &str| url::misreadings(path).is_some_and(|others| others.is_empty());
            let normal = url::path(text).filter(|path| is_plain(path));
            let reason = "it must begin with /, and have no ; and no encoded punctuation like %2F";
            normal.map(String::from).ok_or_else(|| Error::invalid("the path", text, reason))
        };
        Ok(match source {
            Path::Prefix(prefix) => Self::Prefix(normal(prefix)?.trim_end_matches('/').to_owned()),
            Path::Exact(path) => Self::Exact(normal(path)?),
            Path::Pattern(pattern) if !pattern.bytes().all(|byte| byte.is_ascii_graphic()) => {
                let reason = "it sees the encoded path, so write a space as %20 and é as %C3%A9";
                return Err(Error::invalid("the pattern", pattern, reason));
            }
            Path::Pattern(pattern) => {
                let compile = |text: &str| {
                    let built = RegexBuilder::new(text)
                        .case_insensitive(true)
                        .size_limit(PATTERN_BYTES)
                        .build();
                    built.map_err(|error| Error::invalid("the pattern", pattern, error))
                };
                // By itself first, so that a stray parenthesis cannot end the anchor's group.
                if compile(pattern)?.captures_len() > GROUPS_MAX + 1 {
                    return Err(Error::invalid(
                        "the pattern",
                        pattern,
                        format!("it has more than {GROUPS_MAX} groups"),
                    ));
                }
                Self::Pattern(compile(&format!("^(?:{pattern})"))?)
            }
        })
    }

    /// What follows the part that matches; `None` if the path does not match.
    fn rest<'a>(&self, path: &'a str) -> Option<&'a str> {
        match self {
            Self::Prefix(prefix) => {
                path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
            }
            Self::All => Some(path),
            Self::Exact(exact) => (path == exact).then_some(""),
            Self::Pattern(pattern) => pattern.find(path).map(|found| &path[found.end()..]),
        }
    }
}
