//! Turns the labels of Traefik 2 and 3 into routes. Pure.

use super::{Converted, rule};
use api::model::Labels;
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Route = BTreeMap<&'static str, Value>;
/// The settings of a router, a service or a middleware. Keys are in lower case, apart from names of headers.
type Settings = BTreeMap<String, String>;

/// Keys of a route that keep clients out.
const GUARDS: [&str; 3] = ["allow", "basic_auth", "forward_auth"];
/// Usual names of the entry points on the ports 80 and 443.
const PUBLIC_ENTRY_POINTS: [&str; 6] = [
    "web",
    "websecure",
    "web-secure",
    "web_secure",
    "http",
    "https",
];
/// Most middlewares of a router, with those of its chains.
const MIDDLEWARES_MAX: usize = 64;
/// Settings of Traefik's `headers` whose value is that of a header, or that switch one on.
const HEADERS: [(&str, &str, Option<&str>); 7] = [
    ("framedeny", "X-Frame-Options", Some("DENY")),
    (
        "contenttypenosniff",
        "X-Content-Type-Options",
        Some("nosniff"),
    ),
    (
        "browserxssfilter",
        "X-XSS-Protection",
        Some("1; mode=block"),
    ),
    ("customframeoptionsvalue", "X-Frame-Options", None),
    ("contentsecuritypolicy", "Content-Security-Policy", None),
    ("referrerpolicy", "Referrer-Policy", None),
    ("permissionspolicy", "Permissions-Policy", None),
];

/// Returns the objects below `traefik.http.KIND.` by their names.
fn objects<'a>(
    labels: impl IntoIterator<Item = (&'a String, &'a String)>,
    kind: &str,
) -> BTreeMap<String, Settings> {
    let mut objects: BTreeMap<_, Settings> = BTreeMap::new();
    for (label, value) in labels {
        let lower = label.to_ascii_lowercase();
        if let Some((name, key)) = lower
            .strip_prefix(&format!("traefik.http.{kind}."))
            .and_then(|rest| rest.split_once('.'))
        {
            let kept = key
                .strip_prefix("headers.custom")
                .and_then(|it| it.split_once('.'))
                .map_or(0, |it| it.1.len());
            let key = [&key[..key.len() - kept], &label[label.len() - kept..]].concat();
            objects
                .entry(name.into())
                .or_default()
                .insert(key, value.clone());
        }
    }
    objects
}

fn list(text: Option<&String>) -> Vec<&str> {
    text.iter()
        .flat_map(|text| text.split(','))
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .collect()
}

/// Returns a name without its provider.
fn plain(name: &str) -> String {
    name.split('@').next().unwrap_or(name).to_ascii_lowercase()
}

/// Returns the settings of entry points among the arguments and variables of the services, by the entry point's name.
pub fn entry_points<'a>(words: impl Iterator<Item = &'a String>) -> BTreeMap<String, Settings> {
    let mut found: BTreeMap<_, Settings> = BTreeMap::new();
    for (key, value) in words.filter_map(|it| it.split_once('=')) {
        let key = key.to_ascii_lowercase();
        let of_variable = key
            .strip_prefix("traefik_entrypoints_")
            .map(|it| it.replace('_', "."));
        if let Some((name, key)) = of_variable
            .as_deref()
            .or(key.strip_prefix("--entrypoints."))
            .and_then(|it| it.split_once('.'))
        {
            found
                .entry(name.into())
                .or_default()
                .insert(key.into(), value.into());
        }
    }
    found
}

/// Returns the result for each service that has labels for Traefik.
pub fn convert(
    services: &BTreeMap<String, Labels>,
    entries: &BTreeMap<String, Settings>,
) -> BTreeMap<String, Converted> {
    let middlewares = objects(services.values().flatten(), "middlewares");
    // Routers without a route that may be guards, with their rules.
    let (mut all, mut guarded) = (BTreeMap::new(), Vec::new());
    // Routers with a guard whose prefix ends inside a part of a path, with host and prefix.
    let mut partial = Vec::new();
    for (name, labels) in services
        .iter()
        .filter(|it| it.1.get("traefik.enable").is_none_or(|it| it != "false"))
    {
        let (mut converted, targets) = (Converted::default(), objects(labels, "services"));
        let is_foreign = |label: &&String| {
            ["tcp.", "udp.", "frontend."]
                .iter()
                .any(|it| label.starts_with(&format!("traefik.{it}")))
        };
        converted.notes.extend(
            labels
                .keys()
                .filter(is_foreign)
                .map(|label| format!("not expressed: {label}")),
        );
        for (name, settings) in objects(labels, "routers") {
            let mut router = Router {
                name: &name,
                route: Route::new(),
                notes: Vec::new(),
                strips: Vec::new(),
            };
            let routes = router.check_entry_points(&settings, entries);
            match routes.and_then(|()| router.routes(&settings, &targets, &middlewares)) {
                Ok(routes) => {
                    let rule = settings.get("rule").map_or("", |it| it);
                    // Traefik's prefix also covers `/admin.php`, and that of a route only whole parts of a path.
                    let is_partial = |path: &str| {
                        ['`', '"']
                            .iter()
                            .any(|end| rule.contains(&format!("{path}{end}")))
                    };
                    let with_guard = routes
                        .iter()
                        .filter(|it| GUARDS.iter().any(|key| it.contains_key(key)));
                    let places = with_guard
                        .filter_map(|it| place(it))
                        .filter(|(_, path)| !path.is_empty() && is_partial(path));
                    partial.extend(
                        places.map(|(host, path)| (name.clone(), host.to_owned(), path.to_owned())),
                    );
                    converted.routes.extend(routes);
                    converted.notes.extend(router.notes);
                }
                Err(what) => {
                    converted.notes.push(format!(
                        "router {name} has no route: x-routes can't express {what}"
                    ));
                    if settings.contains_key("middlewares")
                        || settings.contains_key("tls.options")
                        || what.contains("entry point")
                    {
                        guarded.push((
                            name.clone(),
                            settings
                                .get("rule")
                                .cloned()
                                .unwrap_or_default()
                                .to_lowercase(),
                        ));
                    }
                }
            }
        }
        // A route for HTTPS redirects plain requests.
        let urls = Vec::from_iter(
            converted
                .routes
                .iter()
                .map(|route| route["url"].as_str().unwrap_or_default().to_owned()),
        );
        let has_twin = |url: &str| {
            url.strip_prefix("http:")
                .is_some_and(|rest| urls.contains(&format!("https:{rest}")))
        };
        converted
            .routes
            .retain(|route| !route["url"].as_str().is_some_and(has_twin));
        if !converted.routes.is_empty() || !converted.notes.is_empty() {
            all.insert(name.clone(), converted);
        }
    }
    for Converted { routes, notes } in all.values_mut() {
        routes.retain(|route| {
            let url = route["url"].as_str().unwrap_or_default();
            let host = url.split('/').nth(2).unwrap_or_default();
            let names = |rule: &str| rule.split(['`', '"']).any(|it| it == host) || !rule.contains("host(");
            let guard = guarded.iter().find(|(_, rule)| names(rule));
            notes.extend(guard.map(|(name, _)| format!("{url} is left out: it could serve the requests of router {name} without its middlewares")));
            let (host, own) = place(route).unwrap_or_default();
            let is_open = !GUARDS.iter().any(|key| route.contains_key(key));
            let wider = partial.iter().find(|it| is_open && it.1 == host && it.2.starts_with(&format!("{own}/")));
            notes.extend(wider.map(|(name, _, path)| format!(
                "{url} is left out: it would serve paths such as {path}.php, which router {name} guards; add it, and a guarded route for each such path"
            )));
            guard.is_none() && wider.is_none()
        });
    }
    prevent_inheritance(&mut all);
    all
}

/// Marks each path that would inherit an access rule which its router lacks. A router of Traefik has only its own middlewares.
fn prevent_inheritance(services: &mut BTreeMap<String, Converted>) {
    let all: Vec<Route> = services
        .values()
        .flat_map(|service| service.routes.clone())
        .collect();
    for route in services
        .values_mut()
        .flat_map(|service| &mut service.routes)
    {
        if all.iter().any(|site| would_inherit(route, site)) {
            route.insert("public", json!(true));
        }
    }
}

fn would_inherit(route: &Route, site: &Route) -> bool {
    let (Some((host, path)), Some((site_host, site_path))) = (place(route), place(site)) else {
        return false;
    };
    host == site_host
        && path.starts_with(&format!("{site_path}/"))
        && GUARDS
            .iter()
            .any(|key| site.contains_key(key) && !route.contains_key(key))
}

/// Returns the host and the path of a route.
fn place(route: &Route) -> Option<(&str, &str)> {
    let (_, rest) = route["url"].as_str()?.split_once("://")?;
    Some(rest.split_at(rest.find('/').unwrap_or(rest.len())))
}

struct Router<'a> {
    name: &'a str,
    route: Route,
    notes: Vec<String>,
    /// Prefixes that a middleware removes.
    strips: Vec<String>,
}

impl Router<'_> {
    fn note(&mut self, text: impl std::fmt::Display) {
        self.notes.push(format!("router {}: {text}", self.name));
    }

    /// Fails if an entry point keeps clients out, since a route is on the ports 80 and 443 of all addresses.
    fn check_entry_points(
        &mut self,
        own: &Settings,
        entries: &BTreeMap<String, Settings>,
    ) -> Result<(), String> {
        for name in list(own.get("entrypoints")).into_iter().map(plain) {
            let get = |key| entries.get(&name).and_then(|it| it.get(key));
            let is_public = |address: &str| {
                let address = address
                    .trim_end_matches("/tcp")
                    .trim_start_matches("0.0.0.0")
                    .trim_start_matches("[::]");
                [":80", ":443"].contains(&address)
            };
            match (get("http.middlewares"), get("address")) {
                (Some(_), _) => return Err(format!("the middlewares of the entry point {name}")),
                (_, Some(address)) if is_public(address) => {}
                (_, Some(address))
                    if !address.starts_with(':') || !PUBLIC_ENTRY_POINTS.contains(&&*name) =>
                {
                    return Err(format!(
                        "the entry point {name}, which listens only at {address}"
                    ));
                }
                _ if PUBLIC_ENTRY_POINTS.contains(&&*name) => {}
                _ => self.note(format_args!(
                    "its route is open to the internet; add allow if the entry point {name} wasn't"
                )),
            }
        }
        // Without a list, a router is on all entry points.
        match entries
            .iter()
            .find(|it| !own.contains_key("entrypoints") && it.1.contains_key("http.middlewares"))
        {
            Some((name, _)) if PUBLIC_ENTRY_POINTS.contains(&&**name) => {
                Err(format!("the middlewares of the entry point {name}"))
            }
            _ => Ok(()),
        }
    }

    fn routes(
        &mut self,
        own: &Settings,
        targets: &BTreeMap<String, Settings>,
        middlewares: &BTreeMap<String, Settings>,
    ) -> Result<Vec<Route>, String> {
        let is_secure = |entry: &&str| {
            ["secure", "https", "443"]
                .iter()
                .any(|part| entry.contains(part))
        };
        let has_tls = own
            .iter()
            .any(|(key, value)| key.starts_with("tls") && value != "false");
        let scheme = if has_tls || list(own.get("entrypoints")).iter().any(is_secure) {
            "https"
        } else {
            "http"
        };
        let (mut left, mut count) = (list(own.get("middlewares")), 0);
        while let Some(name) = left.pop() {
            count += 1;
            let settings = middlewares
                .get(&plain(name))
                .filter(|_| count <= MIDDLEWARES_MAX);
            let settings = settings
                .ok_or_else(|| format!("the middleware {name}, which no label defines fully"))?;
            left.extend(list(settings.get("chain.middlewares")));
            match settings.contains_key("redirectscheme.scheme") {
                true if scheme == "http" => return Ok(Vec::new()),
                true => {}
                false => self.middleware(&plain(name), settings)?,
            }
        }
        if own.contains_key("tls.options") {
            return Err("tls.options, which may ask for client certificates".into());
        }
        let target = match own.get("service") {
            Some(name) => Some(
                targets
                    .get(&plain(name))
                    .ok_or_else(|| format!("the service {name}, which isn't this one"))?,
            ),
            None => targets.values().next(),
        };
        for (key, value) in target.into_iter().flatten() {
            match key.strip_prefix("loadbalancer.").unwrap_or(key) {
                "server.port" => drop(self.route.insert(
                    "port",
                    value.parse::<u16>().map_or(json!(value), Value::from),
                )),
                "server.scheme" if value == "https" => {
                    drop(self.route.insert("task_https", json!(true)))
                }
                "server.scheme" if value == "http" => {}
                "sticky.cookie.name" => drop(self.route.insert("sticky_cookie", json!(value))),
                "sticky" | "sticky.cookie" if value != "false" => {
                    drop(self.route.insert("sticky_cookie", json!("task")))
                }
                "passhostheader" if value == "true" => {}
                _ => self.note(format_args!("not expressed: {key}")),
            }
        }
        if !self.route.contains_key("port") {
            self.route.insert("port", json!(80));
            self.note("no label names the port; check it");
        }
        let mut routes = Vec::new();
        for (host, path) in rule::places(own.get("rule").map_or("", |rule| rule))? {
            let mut route = self.route.clone();
            route.insert("url", json!(format!("{scheme}://{host}{path}")));
            if self.strips.contains(&path) {
                route.insert("strip_path", json!(true));
            } else if !self.strips.is_empty() {
                self.note("not expressed: stripping a prefix other than the rule's");
            }
            routes.push(route);
        }
        Ok(routes)
    }

    fn middleware(&mut self, name: &str, settings: &Settings) -> Result<(), String> {
        let get = |key: &str| settings.get(key).map(String::as_str);
        for (key, value) in settings {
            let (kind, option) = key.split_once('.').unwrap_or((key, ""));
            let (key, value) = match (kind, option) {
                ("chain", _)
                | ("forwardauth", "trustforwardheader" | "authresponseheaders")
                | ("ratelimit", "period" | "burst") => continue,
                ("compress", "") if value == "false" => continue,
                ("compress", _) => ("compress", json!(true)),
                ("stripprefix", "prefixes") => {
                    self.strips.extend(
                        list(Some(value))
                            .iter()
                            .map(|it| it.trim_end_matches('/').to_owned()),
                    );
                    continue;
                }
                ("ipallowlist" | "ipwhitelist", "sourcerange") => {
                    ("allow", json!(list(Some(value))))
                }
                ("basicauth", "users" | "usersfile") => {
                    self.note(format_args!("declare the secret {name}-users, with a line from `htpasswd -nB USER` for each user"));
                    ("basic_auth", json!(format!("{name}-users")))
                }
                ("forwardauth", "address") => (
                    "forward_auth",
                    json!({"url": value, "headers": list(settings.get("forwardauth.authresponseheaders"))}),
                ),
                ("buffering", "maxrequestbodybytes") => ("max_body_size", json!(value)),
                ("ratelimit", "average") => {
                    let period = get("ratelimit.period").unwrap_or("1s");
                    let period = ["s", "m", "h"]
                        .into_iter()
                        .find(|unit| period == format!("1{unit}"))
                        .ok_or(format!("the period {period}"))?;
                    let burst = get("ratelimit.burst").and_then(|it| it.parse::<u32>().ok());
                    (
                        "rate_limit",
                        json!({"rate": format!("{value}/{period}"), "burst": burst}),
                    )
                }
                ("headers", _) => {
                    self.header(option, value, settings);
                    continue;
                }
                ("basicauth", "headerfield") | ("forwardauth", "authresponseheadersregex") => {
                    return Err(format!(
                        "{key} in the middleware {name}, so a client could send that header"
                    ));
                }
                ("digestauth" | "plugin" | "redirectregex", _) => {
                    return Err(format!("{kind} in the middleware {name}"));
                }
                _ => {
                    self.note(format_args!(
                        "not expressed: {key} of the middleware {name}"
                    ));
                    continue;
                }
            };
            // Of two guards, one would be lost.
            if self
                .route
                .insert(key, value.clone())
                .is_some_and(|other| other != value)
            {
                return Err(format!("two middlewares for {key}"));
            }
        }
        Ok(())
    }

    fn header(&mut self, option: &str, value: &str, settings: &Settings) {
        let flag = |key: &str, text| {
            if settings.get(key).is_some_and(|it| it == "true") {
                text
            } else {
                ""
            }
        };
        let (name, value) = match (
            HEADERS.iter().find(|it| it.0 == option),
            option.strip_prefix("customresponseheaders."),
        ) {
            (Some((_, _, Some(_))), _) if value != "true" => return,
            (Some((_, name, fixed)), _) => (*name, fixed.unwrap_or(value).to_owned()),
            (_, Some(name)) => (name, value.to_owned()),
            _ if option == "stsseconds" => {
                let more = [
                    flag("headers.stsincludesubdomains", "; includeSubDomains"),
                    flag("headers.stspreload", "; preload"),
                ];
                (
                    "Strict-Transport-Security",
                    format!("max-age={value}{}", more.concat()),
                )
            }
            _ if ["stsincludesubdomains", "stspreload", "forcestsheader"].contains(&option) => {
                return;
            }
            _ => return self.note(format_args!("not expressed: headers.{option}")),
        };
        self.route.entry("headers").or_insert(json!({}))[name] = json!(value);
    }
}
