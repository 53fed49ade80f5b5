//! Tests of files as people write them, where a key has a special meaning in a cluster.

use super::*;
use api::model::*;

/// Returns the specs of the services of a valid file, and its warnings.
fn all(text: &str) -> (StackSpec, Vec<String>) {
    read_file(text).unwrap_or_else(|errors| panic!("{text}\n{errors:#?}"))
}

#[test]
fn restart_follows_compose() {
    let policy = |text: &str| taken(&web(text)).0.spec.template.restart;
    let restart = |condition, max_attempts| RestartPolicy {
        condition,
        max_attempts,
        ..RestartPolicy::default()
    };
    use RestartCondition::{Any, None as Never, OnFailure};
    for (text, want) in [
        ("restart: always", restart(Any, None)),
        ("restart: unless-stopped", restart(Any, None)),
        ("restart: \"no\"", restart(Never, None)),
        ("restart: no", restart(Never, None)),
        ("restart: false", restart(Never, None)),
        ("restart: on-failure", restart(OnFailure, None)),
        ("restart: on-failure:3", restart(OnFailure, Some(3))),
    ] {
        assert_eq!(policy(text), want, "{text}");
    }
}

#[test]
fn values_under_deploy_replace_others_with_a_notice() {
    let text = "restart: always
scale: 3
mem_limit: 1g
deploy:
  restart_policy: {condition: none}
  replicas: 2
  resources: {limits: {memory: 2g}}";
    let (service, warnings) = taken(&web(text));
    let template = service.spec.template;
    assert_eq!(template.restart.condition, RestartCondition::None);
    assert_eq!(service.spec.mode, ServiceMode::Replicated { replicas: 2 });
    assert_eq!(template.container.resources.memory_bytes_max, Some(2 << 30));
    assert_eq!(
        warnings,
        [
            "stack.yml:8: services.web.deploy.restart_policy: used instead of restart, which differs",
            "stack.yml:9: services.web.deploy.replicas: used instead of scale, which differs",
            "stack.yml:10: services.web.deploy.resources.limits.memory: used instead of mem_limit, which differs",
        ]
    );
}

#[test]
fn services_run_on_each_node_and_spread_over_zones() {
    let text = "deploy:
  mode: global
  endpoint_mode: dnsrr
  placement:
    constraints: [node.platform.os == linux]
    preferences: [{spread: node.labels.zone}]
    max_replicas_per_node: '2'
    x-ignore-volumes: true";
    let (service, warnings) = taken(&web(text));
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(service.spec.mode, ServiceMode::Global);
    assert_eq!(service.spec.endpoint_mode, EndpointMode::Dnsrr);
    let placement = service.spec.template.placement;
    assert_eq!(placement.spread, [ConstraintKey::NodeLabel("zone".into())]);
    assert_eq!(placement.max_replicas_per_node, Some(2));
    assert!(placement.ignore_volumes);
    let (_, warnings) = taken(&web("deploy: {mode: global, replicas: 2}"));
    assert_eq!(
        warnings,
        [
            "stack.yml:4: services.web.deploy.replicas: ignored: mode: global runs one task on each node"
        ]
    );
    let (job, warnings) = taken(&web("deploy: {mode: replicated-job, replicas: 2}"));
    assert_eq!(job.spec.mode.replicas(), Some(2));
    assert_eq!(
        job.spec.template.restart.condition,
        RestartCondition::OnFailure
    );
    assert!(job.spec.job);
    assert_eq!(warnings, Vec::<String>::new());
}

#[test]
fn names_of_containers_and_links_become_names_of_the_service() {
    let text = "
services:
  web:
    image: nginx
    container_name: shop-front
    hostname: www.example.com
    links: [db, 'db:database', 'mariadb:mysql']
    networks: [front, back]
  db:
    image: mariadb
    container_name: mariadb
    networks: [back]
  other:
    image: nginx
    container_name: web
    hostname: '{{.Node.Hostname}}'
networks: {front: , back: }";
    let (spec, warnings) = all(text);
    assert_eq!(warnings, Vec::<String>::new());
    let names = |service: &str, network: &str| spec.services[service].networks[network].clone();
    let front = ["web", "shop-front", "www.example.com"];
    assert_eq!(names("shop_web", "shop_front"), front);
    assert_eq!(names("shop_web", "shop_back"), front);
    assert_eq!(
        names("shop_db", "shop_back"),
        ["db", "database", "mariadb", "mysql"]
    );
    // A service's own name isn't given to another one.
    assert_eq!(names("shop_other", "shop_default"), ["other"]);
    // Links also say what starts first.
    let on = &spec.services["shop_web"].spec.depends_on;
    assert_eq!(on.len(), 1);
    assert_eq!(on[0].service, "shop_db");
}

#[test]
fn dockers_own_networks_are_known() {
    let outside = |name: &str| {
        web("networks: [outside]")
            + &format!("networks: {{outside: {{external: true, name: {name}}}}}")
    };
    let (service, warnings) = taken(&outside("host"));
    assert_eq!(service.spec.template.network_mode, NetworkMode::Host);
    assert_eq!(service.networks, [].into());
    assert_eq!(warnings, Vec::<String>::new());
    let (spec, warnings) = all(&outside("bridge"));
    assert_eq!(spec.external_networks, Vec::<String>::new());
    assert!(spec.networks.keys().eq(["shop_default-bridge"]));
    assert_eq!(warnings, Vec::<String>::new());
}

#[test]
fn network_modes_are_read() {
    let text = "
services:
  vpn: {image: a, ports: ['8080:80']}
  web: {image: a, network_mode: 'service:vpn'}
  agent: {image: a, network_mode: host, ports: ['9100:9100']}
  batch: {image: a, network_mode: none}
  old: {image: a, network_mode: bridge}";
    let (spec, warnings) = all(text);
    let mode = |name: &str| spec.services[name].spec.template.network_mode.clone();
    assert_eq!(mode("shop_web"), NetworkMode::Service("shop_vpn".into()));
    assert_eq!(mode("shop_agent"), NetworkMode::Host);
    assert_eq!(mode("shop_batch"), NetworkMode::None);
    assert_eq!(mode("shop_old"), NetworkMode::Networks);
    assert_eq!(spec.services["shop_agent"].spec.ports, []);
    assert_eq!(spec.services["shop_agent"].networks, [].into());
    assert_eq!(
        spec.services["shop_web"].spec.depends_on[0].service,
        "shop_vpn"
    );
    assert_eq!(warnings, [""; 0]);
    for (text, want) in [
        (
            "network_mode: host\nnetworks: [default]",
            "stack.yml:5: services.web.networks: a service with a network_mode joins no networks; remove networks or network_mode",
        ),
        (
            "network_mode: demo",
            "stack.yml:4: services.web.network_mode: \"demo\" is not a network mode; use host, none or service:NAME; to join a network, list it under networks:",
        ),
        (
            "network_mode: none\nports: ['80:80']",
            "stack.yml:5: services.web.ports: a service without a network can't publish ports; remove ports, or network_mode: none",
        ),
    ] {
        assert_eq!(refused(&web(text)), [want]);
    }
}

#[test]
fn fixed_addresses_need_a_subnet_where_another_setting_refers_to_them() {
    let text = |host: &str, more: &str| {
        format!(
            "services:
  dns: {{image: a, networks: {{default: {{ipv4_address: 10.9.0.5}}}}}}
  web: {{image: a, environment: {{DNS: '{host}'}}}}
{more}"
        )
    };
    let (_, warnings) = all(&text("dns:53", ""));
    assert_eq!(
        warnings,
        [
            "stack.yml:2: services.dns.networks.default.ipv4_address: ignored: the cluster chooses the address; other services find this one by its name"
        ]
    );
    let errors = refused(&text("10.9.0.5:53", ""));
    assert!(
        errors[0].contains("write the service's name there"),
        "{errors:?}"
    );
    let network = |subnet: &str| {
        format!("networks: {{default: {{ipam: {{config: [{{subnet: {subnet}}}]}}}}}}")
    };
    let (spec, warnings) = all(&text("10.9.0.5:53", &network("10.9.0.0/24")));
    assert_eq!(warnings, [""; 0]);
    let addresses = &spec.services["shop_dns"].addresses;
    assert_eq!(addresses["shop_default"].to_string(), "10.9.0.5");
    let errors = refused(&text("", &network("10.8.0.0/24")));
    assert!(
        errors[0].contains("10.9.0.5 can't be used in the subnet 10.8.0.0/24"),
        "{errors:?}"
    );
}

#[test]
fn networks_keep_addresses_free_and_have_driver_options() {
    let config = "{subnet: 10.5.0.0/24, ip_range: 10.5.0.128/25, gateway: 10.5.0.254, aux_addresses: {printer: 10.5.0.9, first: 10.5.0.1}}";
    let config = format!("{config}, {{subnet: 'fd00:5::/64'}}");
    let config = config.as_str();
    let options = "{com.docker.network.driver.mtu: 1400, encrypted: ''}, enable_ipv6: true";
    let text = |config: &str, options: &str| {
        let network = format!("{{ipam: {{config: [{config}]}}, driver_opts: {options}}}");
        web("networks: [a]") + &format!("networks: {{a: {network}}}")
    };
    let (spec, warnings) = all(&text(config, options));
    assert_eq!(warnings, [""; 0]);
    let network = &spec.networks["shop_a"];
    assert_eq!((network.mtu, network.encrypted), (Some(1400), true));
    assert_eq!(
        (network.ipv6, network.subnet6),
        (true, "fd00:5::/64".parse().ok())
    );
    assert_eq!(network.ip_range, "10.5.0.128/25".parse().ok());
    let reserved: Vec<String> = network.reserved.iter().map(ToString::to_string).collect();
    assert_eq!(reserved, ["10.5.0.9", "10.5.0.254"]);
    for (config, options, want) in [
        (
            "{subnet: 10.5.0.0/24, ip_range: 10.6.0.0/25}",
            "{}",
            "not a part of the subnet",
        ),
        (
            config,
            "{com.docker.network.driver.mtu: 90}",
            "not a usable MTU",
        ),
        (
            "{subnet: 10.5.0.0/24, gateway: x}",
            "{}",
            "not an IP address",
        ),
    ] {
        let errors = refused(&text(config, options));
        assert!(errors[0].contains(want), "{errors:?}");
    }
}

#[test]
fn settings_of_external_objects_are_ignored_with_one_notice() {
    let text = web("networks: [front]")
        + "networks: {front: {external: true, driver: overlay, attachable: true}}";
    let (service, warnings) = taken(&text);
    assert_eq!(service.networks["front"], ["web"]);
    assert_eq!(
        warnings,
        [
            "stack.yml:5: networks.front: driver, attachable: ignored, because it exists already (external: true)"
        ]
    );
}

#[test]
fn networks_that_would_be_less_safe_are_refused() {
    for (options, want) in [
        (
            "com.docker.network.bridge.enable_ip_masquerade: 'false'",
            "containers always reach addresses outside the network",
        ),
        (
            "com.docker.network.bridge.enable_icc: 'false'",
            "containers on a network always reach each other",
        ),
    ] {
        let text = web("") + &format!("networks: {{a: {{driver_opts: {{{options}}}}}}}");
        let errors = refused(&text);
        assert!(errors[0].contains(want), "{errors:?}");
    }
}

#[test]
fn checks_conditions_and_updates_are_read_as_in_docker() {
    let text = "
services:
  web:
    image: nginx
    build: .
    depends_on:
      db: {condition: service_healthy, restart: false}
    deploy:
      update_config: {parallelism: 2, delay: 10s, order: start-first, failure_action: rollback}
      rollback_config: {parallelism: 0}
  db:
    image: redis
    healthcheck: {test: redis-cli ping, interval: 10s, timeout: 3s, retries: '5'}";
    let (spec, warnings) = all(text);
    let web = &spec.services["shop_web"].spec;
    assert_eq!(
        web.depends_on,
        [Dependency {
            service: "shop_db".into(),
            condition: DependencyCondition::Healthy,
            restart: false,
        }]
    );
    let update = UpdatePolicy {
        parallelism: 2,
        delay_ms: 10_000,
        order: UpdateOrder::StartFirst,
        failure_action: FailureAction::Rollback,
        ..UpdatePolicy::default()
    };
    assert_eq!((&web.update, web.rollback.parallelism), (&update, 0));
    let check = HealthCheck {
        test: vec!["CMD-SHELL".into(), "redis-cli ping".into()],
        interval_ms: Some(10_000),
        timeout_ms: Some(3_000),
        retries: Some(5),
        ..HealthCheck::default()
    };
    let container = &spec.services["shop_db"].spec.template.container;
    assert_eq!(container.healthcheck, Some(check));
    assert_eq!(
        warnings,
        [
            "stack.yml:5: services.web.build: the image is not built: there is no /home/me/shop/Dockerfile",
        ]
    );
}

#[test]
fn names_of_services_may_have_dots_and_end_with_an_underscore() {
    let (spec, _) = all("services: {api.v1: {image: a}, web_: {image: a}}");
    let names: Vec<_> = spec.services.keys().collect();
    assert_eq!(names, ["shop_api.v1", "shop_web_"]);
}

#[test]
fn the_last_of_several_values_in_a_list_applies() {
    let (service, _) = taken(&web(
        "environment: [LEVEL=info, LEVEL=debug]\nlabels: [a=1, a=2]",
    ));
    let container = service.spec.template.container;
    assert_eq!(container.env, ["LEVEL=debug"]);
    assert_eq!(container.labels["a"], "2");
}

#[test]
fn templates_of_programs_are_left_alone() {
    let (service, _) = taken(&web(
        "environment: {NODE: '{{.Node.Hostname}}', RULE: 'Host(`{{ normalize .Name }}`)'}",
    ));
    assert_eq!(
        service.spec.template.container.env,
        [
            "NODE={{.Node.Hostname}}",
            "RULE=Host(`{{ normalize .Name }}`)"
        ]
    );
    assert!(refused(&web("environment: {A: '{{.Node.Name}}'}"))[0].contains("unknown placeholder"));
}

#[test]
fn permission_bits_are_read_as_docker_reads_them() {
    let mode = |text: &str| {
        let text = web(&format!("secrets: [{{source: a, mode: {text}}}]"));
        let (service, warnings) = taken(&(text + "secrets: {a: {content: b}}"));
        (service.payloads[0].mode, warnings.len())
    };
    for (text, want) in [
        ("0440", (0o440, 0)),
        ("\"0440\"", (0o440, 0)),
        ("\"440\"", (0o440, 0)),
        ("0o440", (0o440, 0)),
        ("292", (0o444, 0)),
        // 440 is a decimal number in YAML.
        ("440", (0o670, 1)),
        ("644", (0o644, 1)),
    ] {
        assert_eq!(mode(text), want, "{text}");
    }
}

#[test]
fn volumes_of_another_service_are_mounted_at_the_same_paths() {
    let text = "
services:
  data: {image: a, volumes: ['files:/files', './conf:/conf', 'files:/own']}
  web: {image: a, volumes_from: ['data:ro'], volumes: ['files:/own']}
volumes: {files: }";
    let (service, warnings) = taken(text);
    assert_eq!(warnings, Vec::<String>::new());
    let mounts = service.spec.template.container.mounts;
    let mounts: Vec<_> = mounts
        .iter()
        .map(|mount| (mount.target.as_str(), mount.read_only))
        .collect();
    assert_eq!(mounts, [("/own", false), ("/files", true), ("/conf", true)]);
    assert_eq!(service.spec.depends_on[0].service, "shop_data");
    let text = text.replace("'./conf:/conf'", "/conf");
    assert_eq!(
        refused(&text),
        [
            "stack.yml:4: services.web.volumes_from[0]: the volume \"/conf\" of the service \"data\" has no name, so its data can't be shared; declare a volume under volumes:, and use its name there"
        ]
    );
}

#[test]
fn spaces_around_the_equals_sign_stay_as_written() {
    let (service, warnings) = taken(&web("environment: ['LEVEL = info']"));
    assert_eq!(service.spec.template.container.env, ["LEVEL = info"]);
    assert_eq!(
        warnings,
        [
            "stack.yml:4: services.web.environment[0]: the name \"LEVEL \" contains the space beside it; write KEY=value if you don't mean that"
        ]
    );
}

#[test]
fn dockers_bridge_is_a_network_apart_from_the_default_one() {
    let text = "
services:
  db: {image: a}
  old: {image: a, network_mode: bridge, ports: ['8080:80']}
  named: {image: a, networks: [bridge]}
networks: {bridge: {external: true}}";
    let (spec, _) = all(text);
    for (service, network) in [
        ("shop_db", "shop_default"),
        ("shop_old", "shop_default-bridge"),
        ("shop_named", "shop_default-bridge"),
    ] {
        assert!(spec.services[service].networks.keys().eq([network]));
        assert!(spec.networks.contains_key(network));
    }
    assert_eq!(spec.services["shop_old"].spec.ingress_ports.len(), 1);

    let errors = refused(&web("network_mode: bridge\nnetworks: [default]"));
    assert!(errors[0].ends_with("remove networks or network_mode"));
}
