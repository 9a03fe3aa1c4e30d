//! Finds the route of a request. The precedence is that of Kubernetes' Gateway API.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::rc::Rc;

use crate::body::Failure;
use crate::error::Error;
use crate::filters::Chain;
use crate::matcher::{Matcher, Question};
use crate::memory::{Share, Shares};
use crate::tasks::{Backends, Targets};
use crate::{table, url};

/// The routes of a table.
#[derive(Default)]
pub(crate) struct Router {
    /// The routes of each host key, the most specific first.
    by_host: HashMap<String, Vec<Rc<Route>>>,
    pub(crate) by_name: HashMap<String, Rc<Route>>,
    owners: HashMap<String, Rc<Share>>,
}

pub(crate) struct Route {
    pub(crate) name: String,
    owner: String,
    pub(crate) shares: Shares,
    pub(crate) matcher: Rc<Matcher>,
    /// A route with a fault still takes its requests, so that none reaches a route without its filters.
    pub(crate) chain: Result<Rc<Chain>, Error>,
    pub(crate) backends: Rc<Backends>,
    pub(crate) authoriser: Rc<Backends>,
}

/// Checks a route as a proxy would, so that it can be refused before it is stored.
///
/// # Errors
/// The first fault of the route.
pub fn check(route: &table::Route) -> Result<(), Error> {
    let mut errors = Vec::new();
    Router::default().updated(std::slice::from_ref(route), &mut Targets::default(), &mut errors);
    errors.into_iter().next().map_or(Ok(()), |(_, error)| Err(error))
}

impl Router {
    /// Compiles the routes that have changed. `errors` gets the name of each faulty one.
    pub(crate) fn updated(
        &self,
        routes: &[table::Route],
        targets: &mut Targets,
        errors: &mut Vec<(String, Error)>,
    ) -> Self {
        let mut new = Self::default();
        for source in routes {
            let mut report = |error| errors.push((source.name.clone(), error));
            let host = &source.matches.host;
            let (key, invalid) = (url::host_key(host), || {
                Error::invalid("the host", host, "write a name like shop.example.org")
            });
            // A host with a port is a fault, but names the requests that are meant.
            let Some(meant) = key.clone().or_else(|| url::host_key(host.rsplit_once(':')?.0))
            else {
                report(invalid());
                continue;
            };
            let is_repeated = new.by_name.contains_key(&source.name);
            let known = self.by_name.get(&source.name).filter(|_| !is_repeated);
            let owner = new.owners.entry(source.owner.clone());
            let owner = owner
                .or_insert_with(|| self.owners.get(&source.owner).cloned().unwrap_or_default());
            let mut route = Route::new(source, known, owner.clone(), targets);
            if key.is_none() {
                route.chain = Err(invalid());
            } else if is_repeated {
                route.chain = Err(Error::invalid("the name", &source.name, "another route has it"));
            }
            route.chain.as_ref().err().cloned().map(report);
            let route = Rc::new(route);
            new.by_name.entry(source.name.clone()).or_insert_with(|| route.clone());
            new.by_host.entry(meant).or_default().push(route);
        }
        for routes in new.by_host.values_mut() {
            routes.sort_by_key(|route| Reverse(route.matcher.rank()));
        }
        for (_, gone) in self.by_name.iter().filter(|(name, _)| !new.by_name.contains_key(*name)) {
            gone.backends.clear();
            gone.authoriser.clear();
        }
        new
    }

    /// The route of a request. It refuses a path that another route would take if a server misread the path.
    pub(crate) fn find(&self, question: Question<'_>) -> Result<&Rc<Route>, Failure> {
        let ambiguous = || Failure::bad_request("the path is ambiguous");
        let route = self.first_match(question);
        let route =
            route.ok_or(Failure::new(http::StatusCode::NOT_FOUND, "no route has this address"))?;
        for path in url::misreadings(question.path).ok_or_else(ambiguous)? {
            let other = self.first_match(Question { path: &path, ..question });
            if !other.is_some_and(|other| Rc::ptr_eq(other, route)) {
                return Err(ambiguous());
            }
        }
        Ok(route)
    }

    fn first_match(&self, question: Question<'_>) -> Option<&Rc<Route>> {
        let mut levels = url::host_keys(question.host).filter_map(|key| self.by_host.get(key));
        let first = levels.next()?;
        let is_allowed = |route: &&Rc<Route>| first.iter().any(|other| other.owner == route.owner);
        let mut routes = first.iter().chain(levels.flatten().filter(is_allowed));
        routes.find(|route| route.matcher.matches(question))
    }
}

impl Route {
    fn new(
        source: &table::Route,
        known: Option<&Rc<Self>>,
        owner: Rc<Share>,
        targets: &mut Targets,
    ) -> Self {
        let is_same =
            |known: &&Rc<Self>| known.chain.is_ok() && known.matcher.source == source.matches;
        let (matcher, fault) = match known.filter(is_same) {
            Some(known) => (known.matcher.clone(), Ok(())),
            None => match Matcher::new(&source.matches) {
                Ok(matcher) => (Rc::new(matcher), Ok(())),
                Err(error) => (Rc::new(Matcher::for_fault(&source.matches)), Err(error)),
            },
        };
        let backends = known.map(|known| known.backends.clone()).unwrap_or_default();
        let authoriser = known.map(|known| known.authoriser.clone()).unwrap_or_default();
        let known_chain = known.and_then(|known| known.chain.as_ref().ok());
        let chain = fault
            .and(backends.update(&source.backends, targets))
            .and(authoriser.update(source.authoriser.as_slice(), targets))
            .and_then(|()| match known_chain.filter(|chain| chain.source == source.filters) {
                Some(chain) => Ok(chain.clone()),
                None => Chain::new(&source.filters).map(Rc::new),
            });
        let shares = [known.map(|known| known.shares[0].clone()).unwrap_or_default(), owner];
        Self {
            name: source.name.clone(),
            owner: source.owner.clone(),
            shares,
            matcher,
            chain,
            backends,
            authoriser,
        }
    }
}
