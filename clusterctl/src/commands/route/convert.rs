//! `clusterctl route convert`

mod rule;
mod traefik;

use crate::commands::deploy::{check, files::FileArgs};
use crate::output::{self, Format, FormatArg};
use anyhow::{Result, anyhow, ensure};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Print the x-routes for the Traefik labels of a Compose file
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Changes no file. What x-routes can't express is named in comments. A router whose rule or guard is among that gets no route.

Examples:
  clusterctl route convert -c compose.yml")]
pub struct Args {
    #[command(flatten)]
    files: FileArgs,
    #[command(flatten)]
    format: FormatArg,
}

/// The result for one service.
#[derive(Debug, Default, Serialize)]
struct Converted {
    /// Items of `x-routes`, by their keys in a Compose file.
    routes: Vec<BTreeMap<&'static str, Value>>,
    /// Labels that no route expresses, and steps that the user has to take.
    notes: Vec<String>,
}

pub fn run(args: Args) -> Result<()> {
    let stack = args.files.read(None, Some("stack"), None)?;
    let (spec, _) = stack
        .read
        .map_err(|errors| anyhow!(check::error_text(&errors, "")))?;
    let labels = spec.services.values().map(|service| {
        let (spec, prefix) = (&service.spec, format!("{}_", stack.name));
        let labels = spec.template.container.labels.iter().chain(&spec.labels);
        (
            spec.name
                .strip_prefix(&prefix)
                .unwrap_or(&spec.name)
                .to_owned(),
            labels.map(|(k, v)| (k.clone(), v.clone())).collect(),
        )
    });
    let containers = spec.services.values().map(|it| &it.spec.template.container);
    let words = containers.flat_map(|it| it.command.iter().flatten().chain(&it.env));
    let services = traefik::convert(&labels.collect(), &traefik::entry_points(words));
    ensure!(!services.is_empty(), "no service has labels for Traefik");
    match args.format.format {
        Format::Json => output::json(&services),
        Format::Table => output::line(yaml(&services).trim_end()),
    }
}

fn yaml(services: &BTreeMap<String, Converted>) -> String {
    let mut text = String::from("services:\n");
    for (name, service) in services {
        text += &format!("  {name}:\n");
        text.extend(
            service
                .notes
                .iter()
                .map(|note| format!("    # {}\n", api::text::printable(note))),
        );
        text += if service.routes.is_empty() {
            "    x-routes: []\n"
        } else {
            "    x-routes:\n"
        };
        for route in &service.routes {
            text += &format!("      - url: {}\n", route["url"]);
            // JSON is YAML, and `$` would start a variable.
            let options = route.iter().filter(|(key, _)| **key != "url");
            text.extend(
                options.map(|(key, value)| format!("        {key}: {value}\n").replace('$', "$$")),
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY_POINTS: [&str; 3] = [
        "--entryPoints.vpn.address=10.8.0.1:443",
        "--entrypoints.main.address=:443",
        "TRAEFIK_ENTRYPOINTS_STAFF_HTTP_MIDDLEWARES=auth@docker",
    ];

    #[test]
    fn a_guard_of_an_entry_point_or_a_prefix_is_never_lost_in_silence() {
        let router = |entry: &str| {
            converted(&format!(
                "http.routers.a.rule=Host(`a.test`)\nhttp.routers.a.entrypoints={entry}"
            ))
        };
        assert!(router("vpn").contains("has no route") && router("staff").contains("has no route"));
        assert!(router("intern").contains("entry point intern"));
        assert!(
            !router("main").contains("entry point") && !router("websecure").contains("entry point")
        );
        let with_prefix = |prefix: &str| {
            converted(&format!(
                "http.routers.a.rule=Host(`a.test`)\nhttp.routers.b.rule=Host(`a.test`) && PathPrefix(`{prefix}`)\n\
             http.routers.b.middlewares=office\nhttp.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24"
            ))
        };
        assert!(with_prefix("/admin").contains("http://a.test is left out"));
        assert!(!with_prefix("/admin/").contains("left out"));
    }

    /// Returns the routes and notes for the labels of `web`, after checking that a deploy would accept them.
    fn converted(labels: &str) -> String {
        let pairs = labels
            .lines()
            .filter_map(|line| line.trim().split_once('='));
        let labels = pairs
            .map(|(key, value)| (format!("traefik.{key}"), value.to_owned()))
            .collect();
        let services = traefik::convert(
            &[("web".to_owned(), labels)].into(),
            &traefik::entry_points(ENTRY_POINTS.map(String::from).iter()),
        );
        let rest = "services: {web: {image: app}}\nsecrets: {auth-users: {external: true}}";
        let input = compose::Input {
            stack: "shop",
            files: vec![
                ("a.yml".into(), rest.into()),
                ("b.yml".into(), yaml(&services).into()),
            ],
            env_files: Vec::new(),
            profiles: Vec::new(),
            env: &|_| None,
            read_file: &|_, _| Err(std::io::ErrorKind::NotFound.into()),
            base_dir: std::path::Path::new("/"),
        };
        let routes = compose::read(input)
            .unwrap()
            .0
            .services
            .pop_first()
            .unwrap()
            .1
            .spec
            .routes;
        let routes = routes.iter().map(api::syntax::route::describe);
        Vec::from_iter(routes.chain(services["web"].notes.clone())).join("\n")
    }

    #[test]
    fn an_open_path_of_a_guarded_host_stays_open() {
        let text = converted(
            "http.routers.site.rule=Host(`a.test`)
             http.routers.site.middlewares=auth
             http.middlewares.auth.basicauth.users=a:$apr1$x
             http.routers.hook.rule=Host(`a.test`) && PathPrefix(`/hook`)
             http.services.app.loadbalancer.server.port=80",
        );
        assert!(text.contains("/hook -> 80, public: true"), "{text}");
    }

    #[test]
    fn routers_become_routes_with_their_middlewares() {
        let text = converted(
            "http.routers.plain.rule=Host(`a.test`)
             http.routers.plain.middlewares=up
             http.middlewares.up.redirectScheme.scheme=https
             http.routers.web.rule=(Host(`a.test`) || Host(`b.test`)) && PathPrefix(`/api`)
             http.routers.web.entryPoints=websecure
             http.routers.web.middlewares=all@docker, sso
             http.middlewares.all.chain.middlewares=strip,auth,slow,safe,gz,office
             http.middlewares.strip.stripprefix.prefixes=/api
             http.middlewares.auth.basicauth.users=a:$apr1$x
             http.middlewares.slow.ratelimit.average=10
             http.middlewares.safe.headers.stsSeconds=60
             http.middlewares.safe.headers.customResponseHeaders.X-Price=$5
             http.middlewares.safe.headers.customRequestHeaders.X-Who=me
             http.middlewares.gz.compress=true
             http.middlewares.office.ipallowlist.sourcerange=10.0.0.0/8, 192.0.2.1
             http.middlewares.sso.forwardauth.address=http://sso:9091/check
             http.middlewares.sso.forwardauth.authResponseHeaders=Remote-User
             http.services.app.loadbalancer.server.port=8443
             http.services.app.loadbalancer.server.scheme=https",
        );
        let wanted = [
            "https://b.test/api -> 8443",
            "strip_path",
            "10.0.0.0/8 192.0.2.1/32",
            "basic_auth",
            "10/1s burst 10",
            "max-age=60",
            "$5",
            "compress",
            "task_https",
            "sso:9091",
            "Remote-User",
            "customrequestheaders.X-Who",
            "secret auth-users",
        ];
        for part in wanted {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains("http://a.test"), "{text}");
    }

    #[test]
    fn no_route_serves_the_paths_of_a_lost_guard() {
        let text = converted(
            "http.routers.open.rule=Host(`a.test`) || Host(`b.test`)
             http.routers.admin.rule=Host(`a.test`) && PathPrefix(`/admin`)
             http.routers.admin.middlewares=login@file",
        );
        assert!(
            text.starts_with("http://b.test -> 80\n") && text.contains("http://a.test is left out"),
            "{text}"
        );
    }

    #[test]
    fn a_router_whose_rule_or_guard_is_unknown_gets_no_route() {
        for (label, named) in [
            (
                "http.routers.web.rule=Host(`a.test`) && Method(`GET`)",
                "Method",
            ),
            (
                "http.routers.web.rule=Host(`a.test`) && !PathPrefix(`/admin`)",
                "!",
            ),
            ("http.routers.web.rule=PathPrefix(`/a`)", "host"),
            ("http.routers.web.middlewares=login@file", "login"),
            (
                "http.routers.web.middlewares=a\nhttp.middlewares.a.digestauth.users=x",
                "digestauth",
            ),
            (
                "http.routers.web.middlewares=a\nhttp.middlewares.a.chain.middlewares=a",
                "a",
            ),
            ("http.routers.web.tls.options=clients", "tls.options"),
        ] {
            let text = converted(&format!(
                "http.routers.web.rule=Host(`a.test`)\nhttp.services.a.loadbalancer.server.port=80\n{label}"
            ));
            assert!(
                text.starts_with("router web has no route") && text.contains(named),
                "{text}"
            );
        }
    }
}
