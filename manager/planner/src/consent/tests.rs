//! The questions that Compose files raise, through the real planner.

use super::writers;
use crate::admit::{Caller, admit};
use crate::deploy::{Author, plan};
use crate::refusal::Refusal;
use crate::testing;
use api::model::{DeployInputs, LEVEL, StackSpec, Timestamp};
use api::proto::{ConsentQuestion, ContainerWriter};
use api::state::{Op, State};

const NOW: Timestamp = Timestamp(1_000);
const NONE: [&str; 0] = [];

struct Cluster {
    state: State,
}

impl Cluster {
    fn new() -> Self {
        Self::with_public_addresses(&[])
    }

    fn with_public_addresses(addresses: &[&str]) -> Self {
        let mut node = testing::node(1, "node1");
        node.addr = [192, 168, 1, 10].into();
        node.description.level = LEVEL;
        node.description.public_addresses = addresses.iter().map(ToString::to_string).collect();
        let ops = vec![Op::CreateNode(Box::new(node)), Op::RaiseLevel(LEVEL)];
        Self {
            state: testing::state_of(ops),
        }
    }

    fn request(
        &mut self,
        file: &StackSpec,
        author: &Author,
        ids: &[String],
    ) -> Result<(), Refusal> {
        let (mut ops, _) = plan(&self.state, file, author, NOW, testing::new_id).unwrap();
        admit(&self.state, &mut ops, Caller::accepting(ids), NOW)?;
        testing::apply(&mut self.state, ops);
        Ok(())
    }

    /// Deploys a file, with consent if it is asked for. Returns the question, and checks that it doesn't come again.
    fn deploy_by(&mut self, file: &StackSpec, author: &Author) -> ConsentQuestion {
        let Err(refusal) = self.request(file, author, &[]) else {
            return ConsentQuestion::default();
        };
        let question = *refusal.question.unwrap();
        self.request(file, author, &question.ids()).unwrap();
        let release = self.state.releases(&file.name).next().unwrap().content;
        if release.is_applied() {
            self.request(file, author, &[]).unwrap();
        }
        question
    }

    fn deploy(&mut self, file: &StackSpec) -> Vec<String> {
        self.deploy_by(file, &Author::default()).ids()
    }
}

fn web(keys: &str) -> StackSpec {
    testing::web_stack("shop", keys, "")
}

/// Returns the author of a deploy that reads these files in a folder.
fn author(folder: &str, files: &[&str]) -> Author {
    let names = files.iter().map(ToString::to_string);
    let (env_files, compose_files) = names.partition(|name| name.ends_with(".env"));
    Author {
        folder: folder.into(),
        inputs: Some(DeployInputs {
            compose_files,
            env_files,
            is_name_guessed: true,
            has_unset_variables: true,
        }),
        ..Author::default()
    }
}

const PRIVATE_ROUTE: &str =
    "x-routes: [{url: 'http://shop.test', port: 80, allow: [192.0.2.0/24]}]";

#[test]
fn a_lost_override_file_is_named_with_the_port_that_it_opens() {
    let mut cluster = Cluster::new();
    let both = author("/srv/shop", &["compose.yml", "compose.override.yml"]);
    cluster.deploy_by(&web(PRIVATE_ROUTE), &both);
    let question = cluster.deploy_by(
        &web("ports: ['18000:80']"),
        &author("/srv/shop", &["compose.yml"]),
    );
    assert_eq!(question.ids(), ["open:18000/tcp"]);
    assert!(
        question.note.contains("compose.override.yml"),
        "{question:?}"
    );
}

#[test]
fn an_open_path_excuses_no_port_or_host_that_serves_the_whole_program() {
    let limited = "allow: [192.0.2.0/24]";
    let routes = |site: &str, path: &str| {
        web(&format!(
            "x-routes: [{{url: 'http://shop.test', port: 80, {site}}}, {{url: 'http://shop.test/part', port: 80, {path}}}]"
        ))
    };
    for (old, new, id) in [
        (
            routes(limited, "public: true"),
            "ports: ['18000:80']",
            "open:18000/tcp",
        ),
        (routes("", limited), "ports: ['18000:80']", "open:18000/tcp"),
        (
            routes(limited, "public: true"),
            "x-routes: ['http://new.test -> 80']",
            "open:http://new.test",
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&old);
        assert_eq!(cluster.deploy(&web(new)), [id]);
    }
}

#[test]
fn a_limit_that_vanishes_needs_consent_and_one_that_the_file_widens_does_not() {
    let limited = "ports: [{target: 80, published: 8080, x-allow: [192.0.2.0/24]}]";
    for (old, new, expected) in [
        (limited, "ports: ['8080:80']", &["open:8080/tcp"][..]),
        (
            limited,
            "ports: ['192.168.1.5:8080:80']",
            &["open:8080/tcp"],
        ),
        (
            limited,
            "ports: [{target: 80, published: 8080, x-allow: [0.0.0.0/0]}]",
            &[],
        ),
        (
            "ports: ['127.0.0.1:8080:80']",
            "ports: ['8080:80']",
            &["open:8080/tcp"],
        ),
        (
            "ports: ['127.0.0.1:8080:80']",
            "ports: ['192.168.1.5:8080:80']",
            &[],
        ),
        (
            "ports: ['127.0.0.1:5000-5099:5000-5099/udp']",
            "ports: ['5000-5099:5000-5099/udp']",
            &["open:5000-5099/udp"],
        ),
        (
            PRIVATE_ROUTE,
            "x-routes: [{url: 'http://shop.test', port: 80}]",
            &["open:http://shop.test"],
        ),
        ("ports: ['8080:80']", "ports: ['8081:80', '9000:90']", &[]),
    ] {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.deploy(&web(old)), NONE);
        assert_eq!(cluster.deploy(&web(new)), expected, "{old} to {new}");
    }
}

#[test]
fn a_path_that_loses_the_limits_of_its_site_needs_consent() {
    let path = |keys: &str| {
        let routes = format!("x-routes: [{{url: 'http://shop.test/api', port: 80, {keys}}}]");
        testing::web_stack("api", &routes, "")
    };
    let mut cluster = Cluster::new();
    cluster.deploy(&web(PRIVATE_ROUTE));
    cluster.deploy(&path("allow: [192.0.2.0/24]"));
    assert_eq!(cluster.deploy(&path("")), NONE);

    let (mut removal, _) = crate::stacks::removal(&cluster.state, "shop").unwrap();
    let refusal = admit(&cluster.state, &mut removal, Caller::accepting(&[]), NOW).unwrap_err();
    assert_eq!(
        refusal.question.unwrap().ids(),
        ["open:http://shop.test/api"]
    );
    assert_eq!(
        cluster.deploy(&web("user: ann")),
        ["open:http://shop.test/api"]
    );

    cluster.deploy(&web(PRIVATE_ROUTE));
    assert_eq!(cluster.deploy(&path("public: true")), NONE);
}

#[test]
fn a_port_that_bypasses_the_limits_of_a_route_needs_consent() {
    for (ports, expected) in [
        ("'18000:80'", &["open:18000/tcp"][..]),
        ("'127.0.0.1:18000:80'", &[]),
        ("'2222:22'", &[]),
    ] {
        let file = web(&format!("ports: [{ports}], {PRIVATE_ROUTE}"));
        assert_eq!(Cluster::new().deploy(&file), expected, "{ports}");
    }
    let mut cluster = Cluster::new();
    cluster.deploy(&web("ports: ['18000:80']"));
    let with_route = web(&format!("ports: ['18000:80'], {PRIVATE_ROUTE}"));
    assert_eq!(cluster.deploy(&with_route), ["open:18000/tcp"]);
}

#[test]
fn a_database_opens_to_the_internet_only_with_consent() {
    let public = || Cluster::with_public_addresses(&["203.0.113.10"]);
    let open = web("ports: ['15432:5432']");
    assert_eq!(public().deploy(&open), ["open:15432/tcp"]);
    assert_eq!(Cluster::new().deploy(&open), NONE);
    assert_eq!(
        public().deploy(&web("ports: ['127.0.0.1:15432:5432']")),
        NONE
    );

    let mut cluster = public();
    cluster.deploy(&open);
    assert_eq!(
        cluster.deploy(&web("ports: ['15432:5432'], user: ann")),
        NONE
    );
}

#[test]
fn an_address_that_only_docker_has_needs_consent() {
    let fixed = "networks: {fixed: {ipam: {config: [{subnet: 172.20.0.0/24}]}}}";
    for (keys, is_asked) in [
        (
            "environment: {TRUSTED_PROXIES: '127.0.0.1,172.16.0.0/12'}",
            true,
        ),
        ("environment: {OLLAMA: 'http://172.17.0.1:11434/api'}", true),
        ("command: --trusted=172.18.0.0/16", true),
        ("environment: {TRUSTED_PROXIES: '127.0.0.1 web'}", true),
        (
            "environment: {TRUSTED_PROXIES: tasks.web, HOST: web}",
            false,
        ),
        (
            "environment: {TRUSTED_PROXIES: '10.0.0.0/8 172.16.0.0/12'}",
            false,
        ),
        ("environment: {ALLOWED: 0.0.0.0/0}", false),
        ("environment: {NO_PROXY: 172.16.0.0/12}", false),
        ("environment: {DB: 172.17.0.10, LAN: 172.31.0.0/16}", false),
        (
            "environment: {TRUSTED_PROXIES: 172.16.0.0/12}, networks: [fixed]",
            false,
        ),
        (
            "environment: {TRUSTED_PROXIES: 172.16.0.0/12}, network_mode: host",
            false,
        ),
    ] {
        let asked = Cluster::new().deploy(&testing::web_stack("shop", keys, fixed));
        let expected = if is_asked {
            &["docker-address:shop_web"][..]
        } else {
            &[]
        };
        assert_eq!(asked, expected, "{keys}");
    }
}

#[test]
fn a_deploy_without_the_env_file_of_the_last_one_needs_consent() {
    let mut cluster = Cluster::new();
    let with_env = author("/srv/shop", &["compose.yml", ".env"]);
    let with_other = author("/srv/shop", &["compose.yml", "production.env"]);
    let without = author("/srv/shop", &["compose.yml"]);
    cluster.deploy_by(&web("user: a"), &with_env);
    assert_eq!(cluster.deploy_by(&web("user: b"), &with_other).ids(), NONE);
    // A release that reads no folder, such as an automatic update, passes the files on.
    cluster.deploy(&web("user: c"));
    // So does a deploy whose shell has all variables.
    let mut from_shell = author("/srv/shop", &["compose.yml"]);
    from_shell.inputs.as_mut().unwrap().has_unset_variables = false;
    assert_eq!(cluster.deploy_by(&web("user: x"), &from_shell).ids(), NONE);
    assert_eq!(
        cluster.deploy_by(&web("user: d"), &without).ids(),
        ["no-env-file:shop"]
    );
    assert_eq!(cluster.deploy_by(&web("user: e"), &without).ids(), NONE);
}

#[test]
fn a_forgotten_env_file_or_override_file_needs_consent() {
    for (first, keys, expected) in [
        (
            &["compose.yml", "production.env"][..],
            "user: b",
            &["no-env-file:shop"][..],
        ),
        (
            &["compose.yml", "more.yml", ".env"],
            "environment: [PASSWORD=dev]",
            &["no-compose-file:shop"],
        ),
        (&["compose.yml", "more.yml", ".env"], "user: b", &[]),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy_by(&web("user: a"), &author("/srv/shop", first));
        let plain = author("/srv/shop", &["compose.yml", ".env"]);
        assert_eq!(cluster.deploy_by(&web(keys), &plain).ids(), expected);
    }
}

#[test]
fn a_port_that_bypasses_an_inherited_limit_needs_consent() {
    let mut cluster = Cluster::new();
    cluster.deploy(&web(PRIVATE_ROUTE));
    let keys = "ports: ['18000:80'], x-routes: ['http://shop.test/api -> 80']";
    let api = testing::web_stack("api", keys, "");
    assert_eq!(cluster.deploy(&api), ["open:18000/tcp"]);
}

#[test]
fn another_project_from_a_folder_of_the_same_name_needs_consent() {
    let project = |app: &str, database: &str| {
        let text = format!("services: {{app: {{image: '{app}'}}, db: {{image: '{database}'}}}}");
        testing::stack("docker", &text)
    };
    for (folder, app, expected) in [
        ("/shop/docker", "shop:1", &["replace-project:docker"][..]),
        ("/ci/docker", "wiki:2", &[]),
        ("/wiki/docker", "blog:1", &[]),
    ] {
        let mut cluster = Cluster::new();
        let first = author("/wiki/docker", &["compose.yml"]);
        cluster.deploy_by(&project("wiki:1", "postgres:17"), &first);
        let second = author(folder, &["compose.yml"]);
        let question = cluster.deploy_by(&project(app, "postgres:18"), &second);
        assert_eq!(question.ids(), expected, "{folder}");
    }
}

fn writer(stack: &str, image: &str, mount: &str) -> StackSpec {
    let text = format!("services: {{app: {{image: '{image}', volumes: ['{mount}']}}}}");
    testing::stack(stack, &text)
}

#[test]
fn a_second_writer_needs_consent_unless_two_programs_share_their_media() {
    for (first, second, mount, is_asked) in [
        ("gitea:1", "gitea:2", "/srv/data:/data", true),
        ("postgres:17", "shop/tools", "/srv/data:/data", true),
        ("postgres:17", "postgres:17", "/srv/data:/data:ro", false),
        ("postgres:17", "postgres:17", "/srv/other:/data", false),
        ("jellyfin", "sonarr", "/srv/data:/data", false),
    ] {
        let mut cluster = Cluster::new();
        cluster.deploy(&writer("old", first, "/srv/data:/data"));
        let expected = if is_asked {
            &["second-writer:/srv/data"][..]
        } else {
            &[]
        };
        assert_eq!(
            cluster.deploy(&writer("new", second, mount)),
            expected,
            "{second} {mount}"
        );
    }
}

#[test]
fn a_second_copy_of_a_stack_on_the_same_named_volume_needs_consent() {
    let file = |stack| {
        let volumes = "volumes: {data: {name: shop-data}}";
        testing::web_stack(
            stack,
            "volumes: ['data:/d', '/etc/localtime:/etc/localtime']",
            volumes,
        )
    };
    let mut cluster = Cluster::new();
    cluster.deploy(&file("production"));
    assert_eq!(
        cluster.deploy(&file("staging")),
        ["second-writer:shop-data"]
    );
}

#[test]
fn a_container_of_the_same_project_is_a_second_writer_whatever_its_image() {
    let file = writer("shop", "shop-app", "/srv/data:/data");
    let specs: Vec<_> = file.deployed_specs().collect();
    assert_eq!(
        writers::to_examine(&Cluster::new().state, &specs),
        ["/srv/data"]
    );
    let node = testing::node(1, "node1");
    let effect = |image: &str, service: &str| {
        let container = ContainerWriter {
            source: "/srv/data".into(),
            image: image.into(),
            service: service.into(),
            ..ContainerWriter::default()
        };
        writers::of_container(&Cluster::new().state, &specs, &node, &container)
    };
    assert!(effect("sha256:0123", "shop_app").is_some());
    assert!(effect("docker.io/library/shop-app:2", "").is_some());
    assert_eq!(effect("jellyfin", "media_app"), None);
}
