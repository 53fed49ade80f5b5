//! Tests of invalid values and their error messages.

use super::*;

/// Returns the only error of a service `web` with these lines.
fn one(lines: &str) -> String {
    let errors = refused(&web(lines));
    assert_eq!(errors.len(), 1, "{lines}: {errors:#?}");
    let error = errors[0]
        .strip_prefix("stack.yml:4: services.web.")
        .unwrap_or(&errors[0]);
    error.to_owned()
}

fn table(cases: &[(&str, &str)]) {
    for (lines, want) in cases {
        assert_eq!(one(lines), *want, "{lines}");
    }
}

#[test]
fn errors_for_wrong_types_name_the_expected_and_the_found_value() {
    table(&[
        (
            "command: {a: b}",
            "command: expected a string or a list, found a mapping",
        ),
        (
            "command: 5",
            "command: expected a string or a list, found the number 5; write it in quotes",
        ),
        (
            "command: [{}]",
            "command[0]: expected a string, found a mapping",
        ),
        (
            "environment: x",
            "environment: expected a mapping or a list of variables, found the string \"x\"",
        ),
        (
            "environment: {A: [1]}",
            "environment.A: expected a string, a number or no value, found a list",
        ),
        (
            "environment: [1]",
            "environment[0]: expected a variable such as KEY=value, found the number 1; write it in quotes",
        ),
        (
            "networks: x",
            "networks: expected a list or a mapping of networks, found the string \"x\"",
        ),
        (
            "networks: [{}]",
            "networks[0]: expected the name of a network, found a mapping",
        ),
        (
            "networks: {default: x}",
            "networks.default: expected a mapping or no value, found the string \"x\"",
        ),
        (
            "ports: 80",
            "ports: expected a list of ports, found the number 80",
        ),
        (
            "ports: [[]]",
            "ports[0]: expected a port such as \"8080:80\", or a mapping, found a list",
        ),
        (
            "ports: [80.5]",
            "ports[0]: expected a port such as \"8080:80\", or a mapping, found the number 80.5; write it in quotes",
        ),
        (
            "volumes: {a: b}",
            "volumes: expected a list of volumes, found a mapping",
        ),
        (
            "volumes: [true]",
            "volumes[0]: expected a volume such as data:/data, or a mapping, found the boolean true; write it in quotes",
        ),
        ("deploy: []", "deploy: expected a mapping, found a list"),
        (
            "deploy: {replicas: two}",
            "deploy.replicas: expected a whole number from 0 to 4294967295, found the string \"two\"",
        ),
        (
            "deploy: {replicas: -1}",
            "deploy.replicas: expected a whole number from 0 to 4294967295, found the number -1",
        ),
        (
            "deploy: {replicas: 1.5}",
            "deploy.replicas: expected a whole number from 0 to 4294967295, found the number 1.5",
        ),
        (
            "deploy: {replicas: 4294967296}",
            "deploy.replicas: expected a whole number from 0 to 4294967295, found the number 4294967296",
        ),
        (
            "deploy: {mode: swarm}",
            "deploy.mode: expected one of replicated, global, replicated-job, global-job, found \"swarm\"",
        ),
        (
            "deploy: {exclusive: sometimes}",
            "deploy.exclusive: expected true or false, found the string \"sometimes\"",
        ),
        (
            "deploy: {disconnect: {stop_after: 500ms}}",
            "deploy.disconnect.stop_after: shorter than 1s, so every brief network failure would stop the task; use 1s or more, or remove this key to keep the task running on a disconnected node",
        ),
        (
            "deploy: {disconnect: {stop_afer: 5s}}",
            "deploy.disconnect.stop_afer: unknown key; did you mean stop_after?",
        ),
        (
            "deploy: {labels: 1}",
            "deploy.labels: expected a mapping or a list of labels, found the number 1",
        ),
        (
            "deploy: {placement: x}",
            "deploy.placement: expected a mapping, found the string \"x\"",
        ),
        (
            "deploy: {placement: {constraints: node.id==x}}",
            "deploy.placement.constraints: expected a list of constraints, found the string \"node.id==x\"",
        ),
        (
            "deploy: {restart_policy: any}",
            "deploy.restart_policy: expected a mapping, found the string \"any\"",
        ),
        (
            "deploy: {restart_policy: {condition: always}}",
            "deploy.restart_policy.condition: expected one of none, on-failure, any, found \"always\"",
        ),
        (
            "deploy: {restart_policy: {delay: 5}}",
            "deploy.restart_policy.delay: expected a duration such as 5s or 1m30s, found the number 5",
        ),
        (
            "deploy: {restart_policy: {window: soon}}",
            "deploy.restart_policy.window: expected a duration such as 5s or 1m30s, found \"soon\"",
        ),
        ("labels: ['=x']", "labels[0]: the label has no key"),
    ]);
    assert_eq!(
        refused("services: {web: {image: 7}}"),
        [
            "stack.yml:1: services.web.image: expected an image reference, found the number 7; write it in quotes"
        ]
    );
}

#[test]
fn invalid_constraints_are_refused() {
    table(&[
        (
            "deploy: {placement: {constraints: [node.disk==ssd]}}",
            "deploy.placement.constraints[0]: constraint \"node.disk==ssd\": unknown key \"node.disk\"; use one of node.id, node.hostname, node.ip, node.role, node.platform.os, node.platform.arch, node.labels.KEY, engine.labels.KEY",
        ),
        (
            "deploy: {placement: {constraints: [node.id]}}",
            "deploy.placement.constraints[0]: constraint \"node.id\": write KEY==VALUE or KEY!=VALUE",
        ),
        (
            "deploy: {placement: {constraints: [node.role==boss]}}",
            "deploy.placement.constraints[0]: constraint \"node.role==boss\": a role is manager or worker, not \"boss\"",
        ),
    ]);
}

#[test]
fn an_error_names_the_unset_variables_of_its_value() {
    let errors = refused("services:\n  web:\n    image: 'redis:$NOPE${NO_MORE}$NOPE'\n");
    let want = "stack.yml:3: services.web.image: \"redis:\" is not an image reference: \"\" is not a valid tag; the variables NOPE and \
                NO_MORE are not set and default to an empty string";
    assert_eq!(errors, [want]);
    // An error that has a cure doesn't mention unset variables.
    let error = one("restart: x$NOPE");
    assert!(error.contains("use no, always"), "{error}");
}

#[test]
fn invalid_variables_are_refused() {
    table(&[
        (
            "environment: {A: '${5}'}",
            "environment.A: \"${5}\" is not a variable; write ${NAME} or ${NAME:-default}, or $$ for a dollar sign",
        ),
        (
            "deploy: {replicas: $NOPE}",
            "deploy.replicas: expected a whole number from 0 to 4294967295, found the string \"\"; the variable NOPE is not set and defaults to an empty string",
        ),
        (
            "command: '${NOPE?set it}'",
            "command: the variable NOPE is not set: set it",
        ),
        (
            "environment: ['=1']",
            "environment[0]: \"\" is not a valid variable name",
        ),
        (
            "environment: [' =1']",
            "environment[0]: \" \" is not a valid variable name",
        ),
        (
            "environment: {A=B: 1}",
            "environment.A=B: \"A=B\" is not a valid variable name",
        ),
        (
            "command: 'a ''b'",
            "command: \"a 'b\" has a ' that is not closed",
        ),
    ]);
}

#[test]
fn invalid_networks_are_refused() {
    table(&[
        (
            "networks: [front]",
            "networks[0]: the network \"front\" is not declared; declare it under networks:",
        ),
        (
            "networks: [default, default]",
            "networks[1]: the network \"default\" is listed twice",
        ),
        (
            "networks: {default: {aliases: x}}",
            "networks.default.aliases: expected a list of names, found the string \"x\"",
        ),
        (
            "networks: {default: {aliases: [a b]}}",
            "networks.default.aliases[0]: the alias name \"a b\" contains ' '; use only letters, digits, - and _",
        ),
    ]);
    for (text, want) in [
        (
            "networks: []",
            "networks: expected a mapping of networks, found a list",
        ),
        (
            "networks: {a: x}",
            "networks.a: expected a mapping or no value, found the string \"x\"",
        ),
        (
            "networks: {a: {driver: weave}}",
            "networks.a.driver: the driver \"weave\" is not supported; use overlay, or remove this key",
        ),
        (
            "networks: {a: {internal: maybe}}",
            "networks.a.internal: expected true or false, found the string \"maybe\"",
        ),
        (
            "networks: {a b: }",
            "networks.a b: the network name \"shop_a b\" contains ' '; use only letters, digits, -, _ and .",
        ),
        (
            "networks: {a: {name: -x}}",
            "networks.a: the network name \"-x\" must start with a letter or a digit",
        ),
        (
            "networks: {a: {name: x}, b: {name: x}}",
            "networks.b: another network in this file is also named \"x\"; rename one of them",
        ),
        (
            "networks: {a: {external: {name: x}, name: y}}",
            "networks.a.external.name: the name is also set next to external; remove one of the two",
        ),
        (
            "networks: {a: {ipam: {config: [{subnet: 10.0.0.1/24}]}}}",
            "networks.a.ipam.config[0].subnet: \"10.0.0.1/24\" is an address inside a subnet; did you mean 10.0.0.0/24?",
        ),
        (
            "networks: {a: {ipam: {config: [{subnet: ten}]}}}",
            "networks.a.ipam.config[0].subnet: \"ten\" is not a subnet; write an address and a prefix length, such as 10.1.0.0/24",
        ),
        (
            "networks: {a: {ipam: {config: [{subnet: 10.0.0.0/31}]}}}",
            "networks.a.ipam.config[0].subnet: \"10.0.0.0/31\" is too large or too small; use a prefix length from /8 to /29",
        ),
        (
            "networks: {a: {ipam: {config: [{subnet: 10.0.0.0/24}, {subnet: 10.0.1.0/24}]}}}",
            "networks.a.ipam.config[1]: more than one subnet is not supported yet; use one that is large enough",
        ),
        (
            "networks: {a: {name: shop_default}}",
            "services: services that set no networks need the default network shop_default, but another network in this file has that name; rename that network, or add networks: to these services",
        ),
    ] {
        let errors = refused(&(web("") + text));
        assert_eq!(errors.len(), 1, "{text}: {errors:?}");
        let error = errors[0].split_once(": ").map(|(_, rest)| rest);
        assert_eq!(error, Some(want), "{text}");
    }
}

#[test]
fn invalid_volumes_are_refused() {
    table(&[
        (
            "volumes: [data:/data]",
            "volumes[0]: the volume \"data\" is not declared; declare it under volumes:",
        ),
        (
            "volumes: [a/b:/data]",
            "volumes[0]: \"a/b\" is neither a volume name nor a path; write ./a/b for a path in the Compose file's folder",
        ),
        (
            "volumes: [~you/x:/data]",
            "volumes[0]: \"~you/x\" is another user's home folder; write the full path",
        ),
        (
            "volumes: [/a:b]",
            "volumes[0]: the target \"b\" is not an absolute path; write a path in the container, such as /data",
        ),
        (
            "volumes: [/a:/]",
            "volumes[0]: the target can't be the container's root folder",
        ),
        (
            "volumes: [/a:/b/../c]",
            "volumes[0]: the target \"/b/../c\" contains \"..\"",
        ),
        (
            "volumes: [/a:/b:y]",
            "volumes[0]: unknown option \"y\"; use ro, rw, nocopy, rprivate, private, rshared, shared, rslave, slave",
        ),
        (
            "volumes: ['/a:/b:ro:x']",
            "volumes[0]: \"/a:/b:ro:x\" has too many colons; write NAME:/PATH or ./PATH:/PATH, and add :ro for read-only",
        ),
        (
            "volumes: [/a:/x, /b:/x/]",
            "volumes[1]: the target \"/x\" is used twice; remove one of the two",
        ),
        (
            "volumes: [{type: npipe, target: /x}]",
            "volumes[0].type: Linux nodes have no named pipes of Windows; use type: bind",
        ),
        (
            "volumes: [{target: /x}]",
            "volumes[0]: the type is missing; add type: volume, type: bind or type: tmpfs",
        ),
        (
            "volumes: [{type: bind, source: /x}]",
            "volumes[0]: the target is missing; add target: with the path in the container",
        ),
        (
            "volumes: [{type: bind, target: /x}]",
            "volumes[0]: the source is missing; add source: with a path on the node",
        ),
    ]);
    for (text, want) in [
        (
            "volumes: {a: {driver: 'n f s'}}",
            "volumes.a.driver: \"n f s\" is not the name of a driver; use local, or the name of a volume plugin",
        ),
        (
            "volumes: {a/b: }",
            "volumes.a/b: the volume name \"shop_a/b\" contains '/'; use only letters, digits, -, _ and .",
        ),
        (
            "volumes: {a: , b: {name: shop_a}}",
            "volumes.b: another volume in this file is also named \"shop_a\"; rename one of them",
        ),
    ] {
        assert_eq!(
            refused(&(web("") + text)),
            [format!("stack.yml:4: {want}")],
            "{text}"
        );
    }
}

#[test]
fn errors_for_undeclared_names_suggest_the_nearest_declared_name() {
    let text =
        web("networks: [fornt]\nvolumes: [dtaa:/data]") + "networks: {front: }\nvolumes: {data: }";
    assert_eq!(
        refused(&text),
        [
            "stack.yml:4: services.web.networks[0]: the network \"fornt\" is not declared; did you mean front?",
            "stack.yml:5: services.web.volumes[0]: the volume \"dtaa\" is not declared; did you mean data?",
        ]
    );
}

#[test]
fn invalid_ports_are_refused() {
    table(&[
        (
            "ports: [\"8080:80\", \"8080:81\"]",
            "ports[1]: port 8080/tcp is published twice",
        ),
        (
            "ports: [{target: 80, mode: host}]",
            "ports[0]: a port in mode: host needs a published port, on all addresses of the node; add published: and remove host_ip, or remove mode",
        ),
        (
            "ports: [{published: 80}]",
            "ports[0]: the target is missing; add target: with the port in the container",
        ),
        (
            "ports: [{target: 0, published: 80}]",
            "ports[0].target: expected a whole number from 1 to 65535, found the number 0",
        ),
        (
            "ports: [{target: 80, published: 70000}]",
            "ports[0].published: expected a whole number from 1 to 65535, found the number 70000",
        ),
        (
            "ports: [{target: 80, published: 80, protocol: dccp}]",
            "ports[0].protocol: the protocol \"dccp\" is not supported; use tcp, udp or sctp",
        ),
        (
            "ports: [{target: 80, published: 80, mode: mesh}]",
            "ports[0].mode: expected one of host, ingress, found \"mesh\"",
        ),
        (
            "ports: [{target: 80, published: 80, host_ip: \"::1\"}]",
            "ports[0]: ports can't be published on an IPv6 address yet; use an IPv4 address, or none for all addresses",
        ),
    ]);
}

#[test]
fn invalid_service_names_are_refused() {
    let long = "a".repeat(60);
    for (name, want) in [
        (
            "we+b",
            "the service name \"we+b\" contains '+'; use only letters, digits, -, _ and .",
        ),
        (
            "-web",
            "the service name \"-web\" must start and end with a letter or a digit",
        ),
        (
            long.as_str(),
            &format!(
                "the service name {:?} has 65 characters, but the limit is 63",
                format!("shop_{}…", "a".repeat(55))
            ),
        ),
    ] {
        let errors = refused(&format!("services: {{{name}: {{image: a}}}}"));
        assert_eq!(errors, [format!("stack.yml:1: services.{name}: {want}")]);
    }
    assert_eq!(
        refused("services: {web: {image: a}, Web: {image: a}}"),
        [
            "stack.yml:1: services.Web: another service's name differs only in letter case, which DNS ignores; rename one of them"
        ]
    );
}
