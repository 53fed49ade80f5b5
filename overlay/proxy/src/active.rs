//! A table in the form that requests use. It never changes; its successor takes over the pools and counters.

use crate::rules::headers::text_value;
use crate::{
    Backend, Problem, Route, Table,
    backend::Pool,
    certificates::Certificates,
    health::Health,
    metrics::RouteCounters,
    passwords::Users,
    rules::{
        host, redirect,
        router::{Place, Router},
        sticky,
    },
};
use bytes::Bytes;
use http::{HeaderName, HeaderValue};
use ipnet::IpNet;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

#[derive(Debug, Default)]
pub(crate) struct Active {
    /// Number of tables before this one.
    pub version: u64,
    pub router: Router<Arc<ActiveRoute>>,
    /// By URL.
    pub routes: BTreeMap<Arc<str>, Arc<ActiveRoute>>,
    pub pools: HashMap<Backend, Arc<Pool>>,
    pub certificates: Certificates,
    /// By host name and token.
    challenges: HashMap<(String, String), Bytes>,
    pub trusted_proxies: Vec<IpNet>,
    pub proxy_protocol: Vec<IpNet>,
    pub https_port: u16,
}

#[derive(Debug)]
pub(crate) struct ActiveRoute {
    pub spec: Route,
    pub url: Arc<str>,
    /// Path without a trailing slash.
    pub path: String,
    pub depth: usize,
    /// Value of `X-Forwarded-Prefix`. Present if requests lose a part of their path.
    pub stripped: Option<HeaderValue>,
    pub users: Option<Arc<Users>>,
    /// False if an option is invalid. The route then refuses its requests, which a shorter route would otherwise get.
    pub is_valid: bool,
    pub pools: Vec<Arc<Pool>>,
    pub counters: Arc<RouteCounters>,
    pub health: Arc<Health>,
    pub headers: Headers,
    /// Back ends of the route's checker.
    pub checkers: Vec<Arc<Pool>>,
    pub error_page: Option<Bytes>,
}

/// The headers that a route's options name.
#[derive(Debug, Clone, Default)]
pub(crate) struct Headers {
    /// Headers to set in each response.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Headers to copy from a checker's answer to the request.
    pub copied: Vec<HeaderName>,
}

impl Active {
    /// Returns the successor of this table, and the problems of its entries.
    pub fn successor(&self, table: &Table) -> (Self, Vec<Problem>) {
        let mut problems = Vec::new();
        let challenges = table.challenges.iter().filter_map(|challenge| {
            let key = (
                host::normalise(&challenge.host)?.into(),
                challenge.token.clone(),
            );
            Some((key, challenge.key_authorization.clone().into()))
        });
        let mut next = Self {
            version: self.version + 1,
            certificates: Certificates::new(&table.certificates, &self.certificates, &mut problems),
            challenges: challenges.collect(),
            trusted_proxies: table.trusted_proxies.clone(),
            proxy_protocol: table.proxy_protocol.clone(),
            https_port: table.https_port.unwrap_or(443),
            ..Self::default()
        };
        for route in &table.routes {
            let added = next.add(route, self);
            problems.extend(added.err().map(|reason| route.problem(reason)));
        }
        (next, problems)
    }

    fn add(&mut self, spec: &Route, previous: &Self) -> Result<(), String> {
        let place = Place::parse(&spec.host, &spec.path)?;
        let url: Arc<str> = spec.url().into();
        let old = previous.routes.get(&url);
        let users = match old.filter(|old| old.is_valid && old.spec.htpasswd == spec.htpasswd) {
            Some(old) => Ok(old.users.clone()),
            None => spec.users(),
        };
        let headers = spec.headers();
        let users = spec.check_options().and(headers.clone()).and(users);
        let mut pool = |backend: &Backend| {
            let known = previous.pools.get(backend).cloned();
            let new = || known.unwrap_or_else(|| Arc::new(Pool::new(backend.clone())));
            self.pools
                .entry(backend.clone())
                .or_insert_with(new)
                .clone()
        };
        let pools = spec.backends.iter().map(&mut pool).collect();
        let checkers = spec
            .checker
            .iter()
            .flat_map(|it| &it.backends)
            .map(pool)
            .collect();
        let page = spec.error_page.as_ref().filter(|page| !page.0.is_empty());
        let is_stripped = spec.strip_path && place.depth() > 0;
        let same_service = old.filter(|old| old.spec.service == spec.service);
        let route = Arc::new(ActiveRoute {
            spec: spec.clone(),
            url: url.clone(),
            path: place.path.clone(),
            depth: place.depth(),
            stripped: text_value(&place.path).filter(|_| is_stripped),
            users: users.clone().unwrap_or_default(),
            is_valid: users.is_ok(),
            pools,
            checkers,
            headers: headers.unwrap_or_default(),
            error_page: page.map(|page| page.0.clone().into()),
            counters: same_service
                .map(|old| old.counters.clone())
                .unwrap_or_default(),
            health: old
                .filter(|old| old.spec == *spec)
                .map(|old| old.health.clone())
                .unwrap_or_default(),
        });
        self.router.insert(&place, spec.scheme, route.clone())?;
        self.routes.insert(url, route);
        users.map(drop)
    }

    /// Returns the answer if a request is for a known HTTP-01 challenge.
    pub fn challenge(&self, host: &str, path: &str) -> Option<Bytes> {
        let token = path.strip_prefix("/.well-known/acme-challenge/")?;
        self.challenges.get(&(host.into(), token.into())).cloned()
    }
}

impl Route {
    /// Checks that the proxy can serve the route. Conflicts with other routes are not checked.
    ///
    /// # Errors
    /// If the host name, the path or an option is invalid.
    pub fn check(&self) -> Result<(), Problem> {
        Place::parse(&self.host, &self.path)
            .and_then(|_| self.check_options())
            .and_then(|()| self.headers())
            .and_then(|_| self.users().map(drop))
            .map_err(|reason| self.problem(reason))
    }

    fn check_options(&self) -> Result<(), String> {
        if let Some(redirect) = &self.redirect {
            redirect::check_url(&redirect.to)?;
        }
        if [self.timeouts.response_ms, self.timeouts.silence_ms].contains(&Some(0)) {
            return Err("a time limit of 0 fails every request; use a longer one".into());
        }
        self.sticky_cookie
            .as_deref()
            .map_or(Ok(()), sticky::check_name)
    }

    fn headers(&self) -> Result<Headers, String> {
        let invalid = |name: &str| format!("invalid header {name:?}");
        let set = self.headers.iter().map(|(name, value)| {
            (name.parse().ok().zip(text_value(value))).ok_or_else(|| invalid(name))
        });
        let copied = self.checker.iter().flat_map(|it| &it.headers);
        let copied = copied.map(|name| name.parse().map_err(|_| invalid(name)));
        Ok(Headers {
            set: set.collect::<Result<_, _>>()?,
            copied: copied.collect::<Result<_, _>>()?,
        })
    }

    fn users(&self) -> Result<Option<Arc<Users>>, String> {
        let users = self.htpasswd.as_ref().map(|file| Users::parse(&file.0));
        Ok(users.transpose()?.map(Arc::new))
    }

    fn problem(&self, reason: String) -> Problem {
        let url = self.url();
        Problem::Route { url, reason }
    }
}
