//! Translates options into a service of a Compose file, whose reader checks the values.

use super::routes;
use super::settings::{Lists, Settings};
use crate::commands::payload;
use anyhow::{Context, Result, bail};
use api::model::StackService;
use api::syntax::mount::MountOption;
use compose::{Input, Warning};
use serde_json::{Map, Value, json};
use std::path::PathBuf;

/// Name of the stack that the reader is told, and that prefixes the service's name.
const STACK: &str = "x";

/// The options of a service.
pub struct Options<'a> {
    pub name: &'a str,
    pub image: &'a str,
    /// A list of words, or one text in a shell's notation.
    pub command: Option<Value>,
    /// `deploy.mode` of a Compose file.
    pub mode: Option<&'a str>,
    pub settings: &'a Settings,
    pub lists: &'a Lists,
}

/// Reads the options as a service without a stack.
///
/// # Errors
/// All invalid values.
pub fn read(options: Options<'_>) -> Result<(StackService, Vec<Warning>)> {
    let name = options.name;
    let mut file = build(options)?;
    escape(&mut file);
    let here = std::env::current_dir().context("can't get the current folder")?;
    let env = |name: &str| std::env::var(name).ok();
    let input = Input {
        stack: STACK,
        files: vec![(PathBuf::from("options"), file.to_string().into_bytes())],
        // Variables are not replaced: the shell has done that.
        env_files: vec![PathBuf::from("/dev/null")],
        profiles: Vec::new(),
        env: &env,
        read_file: &payload::read_file,
        base_dir: &here,
    };
    let (mut stack, warnings) = compose::read(input).map_err(|errors| {
        let texts = errors.iter().map(|error| {
            let path = error.path.strip_prefix("services.").unwrap_or(&error.path);
            let cure = error.cure.iter().map(|cure| format!(": {cure}"));
            format!("{path}: {}{}", error.problem, cure.collect::<String>())
        });
        anyhow::anyhow!(texts.collect::<Vec<_>>().join("\n"))
    })?;
    let (_, mut service) = stack
        .services
        .pop_first()
        .context("the options describe no service")?;
    name.clone_into(&mut service.spec.name);
    service.spec.stack = None;
    // A service outside a stack always restarts by default, which is Swarm's behaviour.
    service.spec.may_finish = false;
    // The network that the reader adds for services without networks.
    service
        .networks
        .retain(|name, _| !stack.networks.contains_key(name));
    Ok((service, warnings))
}

/// Returns the Compose file.
fn build(options: Options<'_>) -> Result<Value> {
    let Options {
        name,
        image,
        command,
        mode,
        settings,
        lists,
    } = options;
    let mut service = Value::Object(Map::new());
    let Value::Object(given) = serde_json::to_value(settings)? else {
        bail!("the options can't be translated");
    };
    for (place, value) in given.into_iter().filter(|(_, value)| !value.is_null()) {
        set(&mut service, &place, value);
    }
    if let Some(mode) = mode {
        set(&mut service, "deploy.mode", json!(mode));
    }
    if let Some(command) = command {
        set(&mut service, "command", command);
    }
    let mut list = |place: &str, values: Vec<Value>| {
        if !values.is_empty() {
            set(&mut service, place, values.into());
        }
    };
    let texts = |values: &[String]| values.iter().map(|text| json!(text)).collect::<Vec<_>>();
    list("environment", texts(&lists.env));
    let env_file = |path: &String| json!({"path": path, "format": "raw"});
    list("env_file", lists.env_file.iter().map(env_file).collect());
    list("deploy.labels", texts(&lists.label));
    list("labels", texts(&lists.container_label));
    list("deploy.placement.constraints", texts(&lists.constraint));
    list("dns", texts(&lists.dns));
    list("dns_opt", texts(&lists.dns_option));
    list("dns_search", texts(&lists.dns_search));
    list("extra_hosts", texts(&lists.add_host));
    list("sysctls", texts(&lists.sysctl));
    list("group_add", texts(&lists.group));
    list("cap_add", texts(&lists.cap_add));
    list("cap_drop", texts(&lists.cap_drop));
    let each = |texts: &[String], read: fn(&str) -> Result<Value>| {
        texts
            .iter()
            .map(|text| read(text))
            .collect::<Result<Vec<_>>>()
    };
    list(
        "deploy.placement.preferences",
        each(&lists.placement_pref, preference)?,
    );
    list("ports", each(&lists.publish, port)?);
    let route_items = each(&lists.route, routes::item)?;
    let route_secrets = external(routes::names(
        &route_items,
        &["basic_auth", "certificate", "key"],
    ));
    let route_configs = external(routes::names(&route_items, &["error_page"]));
    list("x-routes", route_items);
    list("volumes", each(&lists.mount, mount)?);
    list("secrets", each(&lists.secret, payload_file)?);
    list("configs", each(&lists.config, payload_file)?);
    for text in &lists.ulimit {
        let (name, limits) = split(text, "NAME=SOFT[:HARD]")?;
        let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
        set(
            &mut service,
            "ulimits",
            json!({name: {"soft": number(soft), "hard": number(hard)}}),
        );
    }
    for text in &lists.log_opt {
        let (key, value) = split(text, "KEY=VALUE")?;
        set(&mut service, "logging.options", json!({key: value}));
    }
    for text in &lists.network {
        match text.as_str() {
            "host" | "none" => set(&mut service, "network_mode", json!(text)),
            _ => {
                let (name, aliases) = network(text)?;
                set(
                    &mut service,
                    "networks",
                    json!({name: {"aliases": aliases}}),
                );
            }
        }
    }
    if service.get("networks").is_none() && service.get("network_mode").is_none() {
        // Removed again after reading. Some settings, such as ports, need a network.
        set(&mut service, "networks", json!({"default": {}}));
    }
    service["image"] = json!(image);

    let named = |list: &str, key: &str| {
        let entries = service.get(list).and_then(Value::as_array);
        let names = entries
            .into_iter()
            .flatten()
            .filter(|entry| list != "volumes" || entry["type"] == "volume");
        let names = names.filter_map(|entry| entry.get(key)?.as_str().map(str::to_owned));
        external(names)
    };
    let networks = service.get("networks").and_then(Value::as_object);
    let networks = networks
        .into_iter()
        .flat_map(Map::keys)
        .filter(|name| *name != "default");
    let mut file = json!({
        "networks": external(networks.cloned()),
        "volumes": named("volumes", "source"),
        "secrets": named("secrets", "source"),
        "configs": named("configs", "source"),
    });
    set(&mut file, "secrets", route_secrets);
    set(&mut file, "configs", route_configs);
    for text in &lists.mount {
        declare_driver(&mut file["volumes"], text.parse()?)?;
    }
    file["services"] = json!({name: service});
    Ok(file)
}

/// Declares the volume of a mount that has a driver or its options.
fn declare_driver(volumes: &mut Value, mount: MountOption) -> Result<()> {
    if mount.volume_driver.is_none() && mount.volume_options.is_empty() {
        return Ok(());
    }
    let Some(name) = mount.source.filter(|_| mount.kind == "volume") else {
        bail!(
            "mount {}: volume-driver and volume-opt need type=volume and source=NAME",
            mount.target
        );
    };
    volumes[&name] =
        json!({"name": name, "driver": mount.volume_driver, "driver_opts": mount.volume_options});
    Ok(())
}

/// Declares objects that exist outside the stack.
fn external(names: impl Iterator<Item = String>) -> Value {
    let declare = |name: String| (name.clone(), json!({"external": true, "name": name}));
    Value::Object(names.map(declare).collect())
}

/// Sets the value at a place such as `deploy.replicas`. Merges mappings.
fn set(service: &mut Value, place: &str, value: Value) {
    let mut at = service;
    for key in place.split('.') {
        if !at.is_object() {
            *at = json!({});
        }
        at = &mut at[key];
    }
    match (at, value) {
        (Value::Object(there), Value::Object(more)) => there.extend(more),
        (at, value) => *at = value,
    }
}

/// Keeps the reader from replacing variables in texts.
fn escape(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace('$', "$$"),
        Value::Array(list) => list.iter_mut().for_each(escape),
        Value::Object(map) => map.values_mut().for_each(escape),
        _ => {}
    }
}

/// Splits `KEY=VALUE`.
fn split<'a>(text: &'a str, form: &str) -> Result<(&'a str, &'a str)> {
    let parts = text.split_once('=').filter(|(key, _)| !key.is_empty());
    parts.with_context(|| format!("invalid value {text:?}: use {form}"))
}

/// Returns a number if the text is one, and the text otherwise, for the reader to refuse.
fn number(text: &str) -> Value {
    text.parse::<i64>()
        .map_or_else(|_| json!(text), Value::from)
}

/// Returns the pairs of a list such as `source=data,target=/data,readonly`. Keys without a value have an empty one.
fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = text.split(',').map(str::trim);
    parts.map(|part| part.split_once('=').unwrap_or((part, "")))
}

fn preference(text: &str) -> Result<Value> {
    let (strategy, key) = split(text, "spread=ATTRIBUTE, such as spread=node.labels.zone")?;
    Ok(json!({strategy: key}))
}

/// Reads `8080:80/tcp` or `published=8080,target=80,protocol=tcp,mode=ingress`.
fn port(text: &str) -> Result<Value> {
    if !text.contains('=') {
        return Ok(json!(text));
    }
    let mut port = json!({});
    for (key, value) in pairs(text) {
        match key {
            "target" | "published" => port[key] = number(value),
            "protocol" | "mode" => port[key] = json!(value),
            _ => bail!("port {text:?}: unknown key {key:?}; use published, target, protocol, mode"),
        }
    }
    Ok(port)
}

/// Reads `type=volume,source=data,target=/data,readonly`.
fn mount(text: &str) -> Result<Value> {
    let written: MountOption = text
        .parse()
        .map_err(|error| anyhow::anyhow!("mount {text:?}: {error}"))?;
    let mut mount = json!({"type": written.kind, "target": written.target});
    for (place, value) in [
        ("source", json!(written.source)),
        ("read_only", json!(written.read_only)),
        ("bind.propagation", json!(written.bind_propagation)),
        ("volume.nocopy", json!(written.volume_nocopy)),
        ("volume.subpath", json!(written.volume_subpath)),
        (
            "volume.labels",
            json!(Some(written.volume_labels).filter(|labels| !labels.is_empty())),
        ),
        ("tmpfs.size", json!(written.tmpfs_bytes)),
        ("tmpfs.mode", json!(written.tmpfs_mode)),
    ] {
        if !value.is_null() {
            set(&mut mount, place, value);
        }
    }
    Ok(mount)
}

/// Reads `NAME` or `source=NAME,target=PATH,uid=ID,gid=ID,mode=0440`.
fn payload_file(text: &str) -> Result<Value> {
    if !text.contains('=') {
        return Ok(json!({"source": text}));
    }
    let mut file = json!({});
    for (key, value) in pairs(text) {
        match key {
            "source" | "src" => file["source"] = json!(value),
            "target" => file["target"] = json!(value),
            "uid" | "gid" => file[key] = json!(value),
            "mode" => match u32::from_str_radix(value, 8) {
                Ok(mode) => file["mode"] = json!(mode),
                Err(_) => bail!("{text:?}: {value:?} is not an octal number, such as 0440"),
            },
            _ => bail!("{text:?}: unknown key {key:?}; use source, target, uid, gid, mode"),
        }
    }
    Ok(file)
}

/// Reads `NAME` or `name=NAME,alias=ALIAS`.
fn network(text: &str) -> Result<(String, Vec<&str>)> {
    if !text.contains('=') {
        return Ok((text.into(), Vec::new()));
    }
    let (mut name, mut aliases) = (None, Vec::new());
    for (key, value) in pairs(text) {
        match key {
            "name" => name = Some(value.to_owned()),
            "alias" => aliases.push(value),
            _ => bail!("network {text:?}: unknown key {key:?}; use name, alias"),
        }
    }
    let name = name.with_context(|| format!("network {text:?} has no name="))?;
    Ok((name, aliases))
}

/// Returns the options of a simple service.
#[cfg(test)]
pub fn example<'a>(settings: &'a Settings, lists: &'a Lists) -> Options<'a> {
    Options {
        name: "web",
        image: "web:1",
        command: None,
        mode: None,
        settings,
        lists,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_lists(lists: &Lists) -> Result<StackService> {
        read(example(&Settings::default(), lists)).map(|(service, _)| service)
    }

    #[test]
    fn options_are_read_as_in_docker() {
        let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        let lists = Lists {
            env: texts(&["PRICE=5$ or $HOME"]),
            mount: texts(&[
                "source=data,target=/data,ro",
                "type=bind,src=/etc,dst=/host",
            ]),
            publish: texts(&["8080:80", "published=53,target=53,protocol=udp,mode=host"]),
            network: texts(&["front", "name=back,alias=shop"]),
            secret: texts(&["password", "source=key,target=tls.key,mode=0400"]),
            ulimit: texts(&["nofile=1024:2048"]),
            ..Lists::default()
        };
        let service = read_lists(&lists).unwrap();
        let container = &service.spec.template.container;
        assert_eq!(container.env, ["PRICE=5$ or $HOME"]);
        let targets: Vec<_> = container
            .mounts
            .iter()
            .map(|m| (&*m.target, m.read_only))
            .collect();
        assert_eq!(targets, [("/data", true), ("/host", false)]);
        assert_eq!(
            container.mounts[0].source,
            api::model::MountSource::Volume("data".into())
        );
        assert_eq!(service.spec.ingress_ports[0].published, 8080);
        assert_eq!(service.spec.ports[0].published, 53);
        assert_eq!(service.networks["back"], ["web", "shop"]);
        assert!(service.networks.contains_key("front"));
        assert_eq!(service.payloads[1].source.name, "key");
        assert_eq!(service.payloads[1].mode, 0o400);
        assert_eq!(container.ulimits[0].hard, 2048);
        assert_eq!((&*service.spec.name, &service.spec.stack), ("web", &None));
    }

    #[test]
    fn a_service_without_networks_has_none_of_the_reader() {
        let service = read_lists(&Lists::default()).unwrap();
        assert!(service.networks.is_empty());
    }

    #[test]
    fn invalid_options_are_named() {
        let lists = Lists {
            publish: vec!["8080:many".into()],
            ..Lists::default()
        };
        let error = read_lists(&lists).unwrap_err().to_string();
        assert!(
            error.contains("web.ports") && error.contains("many"),
            "{error}"
        );
        let lists = Lists {
            mount: vec!["source=data,path=/data".into()],
            ..Lists::default()
        };
        let error = read_lists(&lists).unwrap_err().to_string();
        assert!(error.contains("\"path\""), "{error}");
    }
}
