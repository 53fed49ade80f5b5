//! Tests of the settings of containers, in all their spellings.

use super::*;
use api::model::*;

/// Spellings of a setting, and its change to the container.
type Case<'a> = (&'a [&'a str], fn(&mut ContainerSpec));

/// Checks that each spelling results in a container with this change and in no warning.
fn table(cases: &[Case<'_>]) {
    let base = taken(&web("")).0.spec.template.container;
    for (texts, change) in cases {
        let mut want = base.clone();
        change(&mut want);
        for text in *texts {
            let (web, warnings) = taken(&web(text));
            assert_eq!(web.spec.template.container, want, "{text}");
            assert_eq!(warnings, Vec::<String>::new(), "{text}");
        }
    }
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

#[test]
fn settings_of_the_process_are_read() {
    table(&[
        (&["user: 1000", "user: '1000'"], |c| {
            c.user = Some("1000".into());
        }),
        (&["user: 1000:1000", "user: '1000:1000'"], |c| {
            c.user = Some("1000:1000".into());
        }),
        (&["user: www-data:www-data"], |c| {
            c.user = Some("www-data:www-data".into());
        }),
        (&["user: ':'", "user: ''"], |_| {}),
        (&["group_add: [audio, 44]"], |c| {
            c.group_add = texts(&["audio", "44"]);
        }),
        (&["working_dir: /app"], |c| {
            c.working_dir = Some("/app".into());
        }),
        (&["tty: true\nstdin_open: 'yes'\ninit: true"], |c| {
            (c.tty, c.stdin_open, c.init) = (true, true, true);
        }),
        (
            &[
                "stop_signal: SIGINT",
                "stop_signal: INT",
                "stop_signal: sigint",
            ],
            |c| c.stop_signal = Some("SIGINT".into()),
        ),
        (&["stop_signal: 3"], |c| c.stop_signal = Some("3".into())),
        (&["stop_signal: SIGRTMIN+3"], |c| {
            c.stop_signal = Some("SIGRTMIN+3".into());
        }),
        (&["stop_grace_period: 1m30s"], |c| {
            c.stop_grace_ms = Some(90_000);
        }),
        (
            &[
                "ulimits: {nofile: 65536}",
                "ulimits: {nofile: {soft: 65536, hard: '65536'}}",
            ],
            |c| {
                c.ulimits = vec![Ulimit {
                    name: "nofile".into(),
                    soft: 65536,
                    hard: 65536,
                }];
            },
        ),
        (
            &[
                "ulimits: {memlock: -1}",
                "ulimits: {memlock: {soft: -1, hard: -1}}",
            ],
            |c| {
                c.ulimits = vec![Ulimit {
                    name: "memlock".into(),
                    soft: -1,
                    hard: -1,
                }];
            },
        ),
        (
            &[
                "sysctls: {net.core.somaxconn: 1024}",
                "sysctls: [net.core.somaxconn=1024]",
                "sysctls: {net/core/somaxconn: '1024'}",
            ],
            |c| {
                c.sysctls = [("net.core.somaxconn".into(), "1024".into())].into();
            },
        ),
    ]);
}

#[test]
fn settings_of_names_are_read() {
    table(&[
        (&["hostname: web1"], |c| c.hostname = Some("web1".into())),
        (&["hostname: '{{.Node.Hostname}}-{{.Task.Slot}}'"], |c| {
            c.hostname = Some("{{.Node.Hostname}}-{{.Task.Slot}}".into());
        }),
        (&["domainname: example.com"], |c| {
            c.domainname = Some("example.com".into());
        }),
        (
            &[
                "extra_hosts: ['a:10.0.0.1']",
                "extra_hosts: [a=10.0.0.1]",
                "extra_hosts: {a: 10.0.0.1}",
                "extra_hosts: {a: [10.0.0.1]}",
            ],
            |c| {
                c.extra_hosts = vec![HostEntry {
                    name: "a".into(),
                    address: "10.0.0.1".into(),
                }];
            },
        ),
        (
            &["extra_hosts: ['a:[::1]']", "extra_hosts: ['a:::1']"],
            |c| {
                c.extra_hosts = vec![HostEntry {
                    name: "a".into(),
                    address: "::1".into(),
                }];
            },
        ),
        (
            &["extra_hosts: ['host.docker.internal:host-gateway']"],
            |c| {
                c.extra_hosts = vec![HostEntry {
                    name: "host.docker.internal".into(),
                    address: "host-gateway".into(),
                }];
            },
        ),
        (&["dns: 8.8.8.8", "dns: [8.8.8.8]"], |c| {
            c.dns.servers = texts(&["8.8.8.8"]);
        }),
        (&["dns_search: a.example", "dns_search: [a.example]"], |c| {
            c.dns.search = texts(&["a.example"]);
        }),
        (&["dns_opt: ['ndots:2', use-vc]"], |c| {
            c.dns.options = texts(&["ndots:2", "use-vc"]);
        }),
    ]);
}

#[test]
fn rights_and_namespaces_are_read() {
    table(&[
        (
            &[
                "cap_add: [NET_ADMIN]",
                "cap_add: [CAP_NET_ADMIN]",
                "cap_add: [net_admin]",
            ],
            |c| c.cap_add = texts(&["NET_ADMIN"]),
        ),
        (&["cap_drop: [ALL]"], |c| c.cap_drop = texts(&["ALL"])),
        (&["privileged: true\nread_only: true"], |c| {
            (c.privileged, c.read_only) = (true, true);
        }),
        (
            &[
                "security_opt: [no-new-privileges]",
                "security_opt: ['no-new-privileges:true']",
                "security_opt: [no-new-privileges=true]",
            ],
            |c| c.security.no_new_privileges = true,
        ),
        (
            &[
                "security_opt: [seccomp=unconfined]",
                "security_opt: ['seccomp:unconfined']",
            ],
            |c| c.security.seccomp = Some("unconfined".into()),
        ),
        (
            &[
                "security_opt: ['seccomp:./seccomp.json']",
                "security_opt: ['seccomp=~/shop/seccomp.json']",
            ],
            |c| c.security.seccomp = Some(r#"{"defaultAction":"SCMP_ACT_ALLOW"}"#.into()),
        ),
        (
            &["security_opt: [apparmor=unconfined, 'label:disable', systempaths=unconfined]"],
            |c| {
                c.security.apparmor = Some("unconfined".into());
                c.security.selinux = texts(&["disable"]);
                c.security.unmask_paths = true;
            },
        ),
        (&["pid: host\nipc: host\nuts: host\ncgroup: host"], |c| {
            c.host_namespaces = HostNamespaces {
                pid: true,
                ipc: true,
                uts: true,
                cgroup: true,
            };
        }),
        (&["ipc: shareable\nuserns_mode: host"], |_| {}),
        (
            &[
                "devices: [/dev/ttyUSB0]",
                "devices: ['/dev/ttyUSB0:/dev/ttyUSB0']",
                "devices: ['/dev/ttyUSB0:rwm']",
                "devices: ['/dev/ttyUSB0:/dev/ttyUSB0:rwm']",
                "devices: [{source: /dev/ttyUSB0}]",
            ],
            |c| {
                c.devices = vec![Device {
                    source: "/dev/ttyUSB0".into(),
                    target: "/dev/ttyUSB0".into(),
                    permissions: "rwm".into(),
                }];
            },
        ),
        (&["device_cgroup_rules: ['c 1:3 mr', 'a 7:* rmw']"], |c| {
            c.device_cgroup_rules = texts(&["c 1:3 mr", "a 7:* rmw"]);
        }),
    ]);
}

#[test]
fn limits_are_read() {
    table(&[
        (
            &[
                "mem_limit: 64m",
                "mem_limit: 67108864",
                "mem_limit: '64 MB'",
                "deploy: {resources: {limits: {memory: 64M}}}",
            ],
            |c| c.resources.memory_bytes_max = Some(64 << 20),
        ),
        (
            &[
                "mem_reservation: 1.5gb",
                "deploy: {resources: {reservations: {memory: 1.5g}}}",
            ],
            |c| c.resources.memory_bytes_reserved = Some(3 << 29),
        ),
        (
            &[
                "cpus: 0.5",
                "cpus: '0.50'",
                "cpu_quota: 50000",
                "cpu_quota: 25000\ncpu_period: 50000",
                "deploy: {resources: {limits: {cpus: '0.5'}}}",
                "cpus: 0.5\ndeploy: {resources: {limits: {cpus: '0.5'}}}",
            ],
            |c| c.resources.nano_cpus_max = Some(500_000_000),
        ),
        (&["deploy: {resources: {reservations: {cpus: 2}}}"], |c| {
            c.resources.nano_cpus_reserved = Some(2_000_000_000)
        }),
        (
            &[
                "pids_limit: 100",
                "deploy: {resources: {limits: {pids: '100'}}}",
            ],
            |c| c.resources.pids_max = Some(100),
        ),
        (&["pids_limit: -1", "pids_limit: 0"], |_| {}),
        (&["mem_limit: 64m\nmemswap_limit: 128m"], |c| {
            c.resources.memory_bytes_max = Some(64 << 20);
            c.resources.memory_swap_bytes_max = Some(128 << 20);
        }),
        (&["memswap_limit: -1", "memswap_limit: '-1'"], |c| {
            c.resources.memory_swap_bytes_max = Some(-1);
        }),
        (&["mem_swappiness: 0\noom_kill_disable: false"], |c| {
            c.resources.memory_swappiness = Some(0);
        }),
        (&["cpu_shares: 512\ncpuset: 0-2,4"], |c| {
            c.resources.cpu_shares = Some(512);
            c.resources.cpuset = Some("0-2,4".into());
        }),
        (&["cpuset: 0"], |c| c.resources.cpuset = Some("0".into())),
        (&["shm_size: 1g", "shm_size: '1gb'"], |c| {
            c.shm_size = Some(1 << 30);
        }),
        (&["oom_score_adj: -500\ncgroup_parent: m.slice"], |c| {
            c.oom_score_adj = Some(-500);
            c.cgroup_parent = Some("m.slice".into());
        }),
    ]);
}

#[test]
fn logging_images_and_files_in_memory_are_read() {
    table(&[
        (
            &[
                "logging: {driver: json-file, options: {max-size: 10m, max-file: 3}}",
                "logging: {driver: local, options: {max-size: 10m, max-file: '3', compress: 'true'}}",
                "logging: {options: {max-size: 10m, max-file: '3', mode: non-blocking}}",
            ],
            |c| {
                c.logging.options = [
                    ("max-file".into(), "3".into()),
                    ("max-size".into(), "10m".into()),
                ]
                .into();
            },
        ),
        (&["logging: {driver: none}"], |c| {
            c.logging.driver = "none".into();
        }),
        (
            &["logging: {driver: syslog, options: {syslog-facility: daemon, tag: web}}"],
            |c| {
                c.logging.driver = "syslog".into();
                c.logging.options = [
                    ("syslog-facility".into(), "daemon".into()),
                    ("tag".into(), "web".into()),
                ]
                .into();
            },
        ),
        (&["platform: linux/arm64\npull_policy: always"], |c| {
            c.platform = Some("linux/arm64".into());
            c.pull_policy = PullPolicy::Always;
        }),
        (
            &[
                "tmpfs: /tmp",
                "tmpfs: [/tmp]",
                "tmpfs: /tmp:rw",
                "volumes: [{type: tmpfs, target: /tmp}]",
            ],
            |c| {
                c.mounts = vec![Mount {
                    source: MountSource::Tmpfs(vec![]),
                    target: "/tmp".into(),
                    read_only: false,
                    options: MountOptions::default(),
                }];
            },
        ),
        (&["tmpfs: ['/tmp:size=64m,mode=1777,noexec']"], |c| {
            c.mounts = vec![Mount {
                source: MountSource::Tmpfs(texts(&["size=64m", "mode=1777", "noexec"])),
                target: "/tmp".into(),
                read_only: false,
                options: MountOptions::default(),
            }];
        }),
    ]);
}

#[test]
fn invalid_settings_are_refused_with_the_cure() {
    for (text, want) in [
        (
            "restart: allways",
            "restart: \"allways\" is not a restart policy; use no, always, unless-stopped, on-failure or on-failure:3",
        ),
        (
            "stop_signal: SIGTREM",
            "stop_signal: \"SIGTREM\" is not a signal; did you mean SIGTERM?",
        ),
        (
            "cap_add: [NET_ADMN]",
            "cap_add[0]: \"NET_ADMN\" is not a capability; did you mean NET_ADMIN?",
        ),
        (
            "sysctls: {vm.max_map_count: 262144}",
            "sysctls.vm.max_map_count: \"vm.max_map_count\" can't be set for one container, since it applies to the whole node; set it on the nodes with `sysctl -w vm.max_map_count=262144`",
        ),
        (
            "ulimits: {nofiles: 5}",
            "ulimits.nofiles: unknown limit; did you mean nofile?",
        ),
        (
            "ulimits: {nofile: {soft: 7, hard: 5}}",
            "ulimits.nofile: the soft limit 7 is above the hard limit 5; raise hard, or lower soft",
        ),
        (
            "mem_limit: 512",
            "mem_limit: 512 bytes are not enough memory for a container; use at least 6m; a number without a unit is in bytes",
        ),
        (
            "mem_limit: lots",
            "mem_limit: expected a size such as 64m or 1g, found \"lots\"",
        ),
        (
            "extra_hosts: [a]",
            "extra_hosts[0]: \"a\" has no address; write NAME:ADDRESS",
        ),
        (
            "dns: [dns.example]",
            "dns[0]: \"dns.example\" is not an IP address",
        ),
        (
            "hostname: '{{.Task.Slots}}'",
            "hostname: unknown placeholder {{.Task.Slots}}; use one of .Service.ID, .Service.Name, .Task.ID, .Task.Name, .Task.Slot, .Node.ID, .Node.Hostname, .Node.Platform.OS, .Node.Platform.Architecture",
        ),
        (
            "uts: 'service:db'",
            "uts: \"service:db\": containers can't share this namespace, so they wouldn't see each other in it; run both programs in one container, or use host for both services",
        ),
        (
            "logging: {driver: splunk, options: {splunk-url: 'https://a:1'}}",
            "logging.driver: the driver \"splunk\" is not supported, so nothing would arrive at its destination; use json-file, journald, syslog, fluentd, gelf or none, or remove this key: `clusterctl service logs` shows the output",
        ),
        (
            "security_opt: [seccomp=nope.json]",
            "security_opt[0]: can't read the seccomp profile /home/me/shop/nope.json: entity not found; relative paths start at the Compose file's folder",
        ),
        (
            "devices: ['gpu=all']",
            "devices[0]: \"gpu=all\" is not the name of a CDI device; write VENDOR/CLASS=NAME, such as nvidia.com/gpu=all",
        ),
        (
            "healthcheck: {test: [curl, localhost]}",
            "healthcheck.test: the list starts with \"curl\", not with CMD, CMD-SHELL or NONE; add CMD as its first word",
        ),
        (
            "tmpfs: '/tmp:sizes=5'",
            "tmpfs: unknown option \"sizes=5\"; did you mean size?",
        ),
        (
            "working_dir: app",
            "working_dir: \"app\" is not an absolute path; write a path in the container, such as /app",
        ),
    ] {
        assert_eq!(
            refused(&web(text)),
            [format!("stack.yml:4: services.web.{want}")]
        );
    }
}

#[test]
fn settings_of_cgroup_v1_are_read_with_a_warning() {
    let (web, warnings) = taken(&web("mem_swappiness: 10\noom_kill_disable: true"));
    let limits = web.spec.template.container.resources;
    assert!(limits.oom_kill_disable && limits.memory_swappiness == Some(10));
    let named = warnings.iter().filter(|text| text.contains("cgroup v2"));
    assert_eq!(named.count(), 2, "{warnings:?}");
}
