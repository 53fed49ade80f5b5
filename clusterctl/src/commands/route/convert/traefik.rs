//! Turns the labels of Traefik 2 and 3 into routes. Pure.

use super::{Converted, rule};
use api::model::Labels;
use serde_json::{Value, json};
use std::collections::BTreeMap;

type Route = BTreeMap<&'static str, Value>;
/// The settings of a router, a service or a middleware. Keys are in lower case, apart from names of headers.
type Settings = BTreeMap<String, String>;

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

/// Returns the result for each service that has labels for Traefik.
pub fn convert(services: &BTreeMap<String, Labels>) -> BTreeMap<String, Converted> {
    let middlewares = objects(services.values().flatten(), "middlewares");
    // Routers without a route that may be guards, with their rules.
    let (mut all, mut guarded) = (BTreeMap::new(), Vec::new());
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
            match router.routes(&settings, &targets, &middlewares) {
                Ok(routes) => {
                    converted.routes.extend(routes);
                    converted.notes.extend(router.notes);
                }
                Err(what) => {
                    converted.notes.push(format!(
                        "router {name} has no route: x-routes can't express {what}"
                    ));
                    if settings.contains_key("middlewares") || settings.contains_key("tls.options")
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
            guard.is_none()
        });
    }
    all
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
