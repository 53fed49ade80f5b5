//! Problems of invalid specs.

use super::*;
use crate::testing;
use api::model::{Mount, MountOptions, MountSource, Protocol, PublishedPort};

fn told(change: impl Fn(&mut ServiceSpec)) -> Problems {
    let mut spec = testing::service(1, "web").spec;
    change(&mut spec);
    let mut problems = Problems::new();
    service(&spec, &mut problems);
    problems
}

#[test]
fn a_good_service_has_no_problem() {
    assert_eq!(told(|_| {}), Problems::new());
}

#[test]
fn each_problem_names_its_service() {
    let port = PublishedPort {
        protocol: Protocol::Tcp,
        published: 80,
        target: 8080,
    };
    let mount = |target: &str, source| Mount {
        source,
        target: target.into(),
        read_only: false,
        options: MountOptions::default(),
    };
    let cases: Vec<(Problems, &str)> = vec![
        (
            told(|s| s.name = "a b".into()),
            "a name consists of 1 to 63",
        ),
        (
            told(|s| s.name = String::new()),
            "a name consists of 1 to 63",
        ),
        (
            told(|s| s.name = "x".repeat(64)),
            "a name consists of 1 to 63",
        ),
        (told(|s| s.mode.scale(100_001)), "too many"),
        (
            told(|s| s.ports = vec![port, port]),
            "port 80/tcp is published twice",
        ),
        (
            told(|s| s.ports = vec![PublishedPort { target: 0, ..port }]),
            "is not valid",
        ),
        (
            told(|s| s.template.container.image = "a b".into()),
            "is not an image reference",
        ),
        (
            told(|s| s.template.container.env = vec!["KEY".into()]),
            "not KEY=value",
        ),
        (
            told(|s| s.template.container.env = vec!["=x".into()]),
            "not KEY=value",
        ),
        (
            told(|s| s.template.container.mounts = vec![mount("data", MountSource::Anonymous)]),
            "not an absolute path",
        ),
        (
            told(|s| {
                s.template.container.mounts = vec![mount("/a", MountSource::Bind("/x/../y".into()))]
            }),
            "not an absolute path",
        ),
        (
            told(|s| {
                s.template.container.mounts = vec![mount("/a", MountSource::Volume("../x".into()))]
            }),
            "volume \"../x\"",
        ),
        (
            told(|s| {
                let name = "data_{{.Task.Solt}}".into();
                s.template.container.mounts = vec![mount("/a", MountSource::Volume(name))]
            }),
            "unknown placeholder {{.Task.Solt}}",
        ),
    ];
    for (problems, part) in cases.into_iter().chain(containers()) {
        assert!(
            problems.len() == 1 && problems[0].contains(part),
            "{part}: {problems:?}"
        );
    }
}

/// Returns the problems of containers with one invalid setting, and a part of each.
fn containers() -> Vec<(Problems, &'static str)> {
    use api::model::*;
    let told = |change: fn(&mut ContainerSpec)| told(|s| change(&mut s.template.container));
    let limit = |soft, hard| Ulimit {
        name: "nofile".into(),
        soft,
        hard,
    };
    assert!(told(|c| c.env = vec!["A={{.Task.Slot}}".into()]).is_empty());
    let mut spec = testing::service(1, "web").spec;
    spec.template.container.ulimits = vec![limit(10, 5)];
    let mut ulimit = Problems::new();
    service(&spec, &mut ulimit);
    vec![
        (ulimit, "the soft limit 10 is above the hard limit 5"),
        (
            told(|c| c.env = vec!["A={{.Task.Slots}}".into()]),
            "unknown placeholder",
        ),
        (
            told(|c| c.hostname = Some("{{.Node.Nme}}".into())),
            "unknown placeholder",
        ),
        (
            told(|c| c.hostname = Some("a\nb".into())),
            "is not a host name",
        ),
        (
            told(|c| c.working_dir = Some("app".into())),
            "is not an absolute path",
        ),
        (told(|c| c.user = Some("a b".into())), "user or group"),
        (
            told(|c| c.dns.servers = vec!["dns.example.com".into()]),
            "is not an IP address",
        ),
        (
            told(|c| c.dns.options = vec!["ndots:1 x".into()]),
            "DNS option",
        ),
        (
            told(|c| {
                c.extra_hosts = vec![HostEntry {
                    name: "db".into(),
                    address: "there".into(),
                }]
            }),
            "extra host db",
        ),
        (
            told(|c| drop(c.sysctls.insert("../x".into(), "1".into()))),
            "is not a kernel parameter",
        ),
        (
            told(|c| {
                c.devices = vec![Device {
                    source: "/dev/null".into(),
                    target: "/dev/null".into(),
                    permissions: "rx".into(),
                }]
            }),
            "permissions of the letters rwm",
        ),
        (
            told(|c| c.resources.memory_bytes_max = Some(1 << 20)),
            "memory limit of 1048576",
        ),
        (
            told(|c| {
                c.resources.memory_bytes_max = Some(1 << 30);
                c.resources.memory_bytes_reserved = Some(2 << 30);
            }),
            "are reserved",
        ),
        (
            told(|c| c.logging.driver = "splunk".into()),
            "use json-file, journald, syslog, fluentd, gelf or none",
        ),
        (
            told(|c| c.oom_score_adj = Some(1_001)),
            "between -1000 and 1000",
        ),
    ]
}

#[test]
fn names_that_people_use_are_valid() {
    for name in ["shop_api.v1", "shop_web_", "a"] {
        assert_eq!(told(|s| s.name = name.into()), Problems::new(), "{name}");
    }
    let volume = MountSource::Volume("data_{{.Task.Slot}}".into());
    let mount = Mount {
        source: volume,
        target: "/data".into(),
        read_only: false,
        options: MountOptions::default(),
    };
    assert!(told(|s| s.template.container.mounts = vec![mount.clone()]).is_empty());
}

#[test]
fn a_service_without_interfaces_of_its_own_has_no_ports_or_networks() {
    let port = PublishedPort {
        protocol: Protocol::Tcp,
        published: 80,
        target: 80,
    };
    let problems = told(|s| {
        s.template.network_mode = NetworkMode::Host;
        s.ports = vec![port];
    });
    assert!(
        problems.len() == 1 && problems[0].contains("can't publish ports"),
        "{problems:?}"
    );
    let part = |name: &str, host: Option<&str>| {
        let mut spec = testing::service(1, name).spec;
        spec.stack = Some("s".into());
        if let Some(host) = host {
            spec.template.network_mode = NetworkMode::Service(host.into());
        }
        let part = StackService {
            spec,
            ..StackService::default()
        };
        (name.to_owned(), part)
    };
    let told = |services: [(String, StackService); 2]| {
        let spec = StackSpec {
            name: "s".into(),
            services: services.into(),
            ..StackSpec::default()
        };
        let mut problems = Problems::new();
        stack(&spec, &mut problems);
        problems
    };
    assert!(told([part("s_vpn", None), part("s_app", Some("s_vpn"))]).is_empty());
    let missing = told([part("s_vpn", None), part("s_app", Some("s_vpm"))]);
    assert!(
        missing.len() == 1 && missing[0].contains("doesn't belong to the stack"),
        "{missing:?}"
    );
    let circle = told([part("s_a", Some("s_b")), part("s_b", Some("s_a"))]);
    assert!(
        circle
            .iter()
            .any(|p| p.contains("wait for each other: s_a, s_b")),
        "{circle:?}"
    );
}

#[test]
fn lists_are_bounded() {
    let many = |n| (0..n).map(|n| (format!("k{n}"), String::new()));
    let told = |n| {
        let mut problems = Problems::new();
        labels("node a", &many(n).collect(), &mut problems);
        problems
    };
    assert!(told(LIST_MAX).is_empty());
    assert_eq!(
        told(LIST_MAX + 1),
        ["node a: 4097 labels are too many, the limit is 4096"]
    );
    let mut spec = StackSpec {
        name: "s".into(),
        ..StackSpec::default()
    };
    spec.volumes = many(LIST_MAX + 1)
        .map(|(name, _)| (name, Labels::new()))
        .collect();
    let mut problems = Problems::new();
    stack(&spec, &mut problems);
    assert_eq!(
        problems,
        ["the stack: 4097 volumes are too many, the limit is 4096"]
    );
}

#[test]
fn all_problems_are_reported_at_once() {
    let problems = told(|s| {
        s.template.container.image = String::new();
        s.mode.scale(u32::MAX);
    });
    assert_eq!(problems.len(), 2);
}

#[test]
fn invalid_networks_are_refused() {
    let told = |subnet: &str| {
        let spec = NetworkSpec {
            name: "demo".into(),
            subnet: Some(subnet.parse().unwrap()),
            ..NetworkSpec::default()
        };
        let mut problems = Problems::new();
        network(&spec, &mut problems);
        problems
    };
    assert!(told("10.1.0.0/24").is_empty());
    assert_eq!(
        told("10.1.0.1/24"),
        ["network demo: 10.1.0.1/24 is not a subnet; did you mean 10.1.0.0/24?"]
    );
    for bad in [
        "10.0.0.0/30",
        "127.0.0.0/8",
        "224.0.0.0/8",
        "169.254.0.0/16",
    ] {
        assert_eq!(told(bad).len(), 1, "{bad}");
    }
}
