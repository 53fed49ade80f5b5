//! The parameters of `POST /build`.

use crate::protocol::{ApiError, Request, Result, typed};
use api::model::{ContainerSpec, HostEntry, Resources, Ulimit};
use builder::NamedContext;
use serde::{Deserialize, de::DeserializeOwned};
use std::collections::BTreeMap;

/// Header with the secrets of `clusterctl build`: a form whose values are in Base64.
const SECRETS: &str = "x-build-secrets";
const CPU_PERIOD_DEFAULT_US: u64 = 100_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Limit {
    name: String,
    soft: i64,
    hard: i64,
}

/// The settings of a build that the builder leaves to its host.
#[derive(Default)]
pub(super) struct Settings {
    /// Settings that the containers of all RUN instructions share.
    pub container: ContainerSpec,
    /// Absent for the default bridge.
    pub network: Option<String>,
    pub always_pulls: bool,
    /// Value of `X-Registry-Config`. If it is empty, the session has the credentials.
    pub credentials: String,
    /// Secrets that came with the request, by id.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// For the source of a stack: repositories whose images the build may not read, and whether it may use the node's network.
    pub foreign_images: Option<Vec<images::Reference>>,
    pub lacks_power: bool,
    /// For a closed source: the only repositories whose images may come from a node.
    pub given_images: Option<Vec<images::Reference>>,
    /// Command that lets the source use more, without its last option.
    pub allow_command: String,
}

pub(super) fn options(request: &Request) -> Result<builder::Options> {
    refuse(request, &["squash", "outputs", "securityopt"])?;
    // Docker 20.10 announces the archive in one request, and sends it in a second one.
    let is_upload = |text: &str| text.starts_with("upload-request");
    if ["remote", "buildid"]
        .iter()
        .any(|name| request.param(name).is_some_and(is_upload))
    {
        return Err(ApiError::invalid(
            "this client can't send a context from standard input with BuildKit; set DOCKER_BUILDKIT=0, or name a folder",
        ));
    }
    if !has_folders(request) {
        refuse(request, &["remote"])?;
    }
    Ok(builder::Options {
        dockerfile: request.param("dockerfile").unwrap_or("Dockerfile").into(),
        tags: request
            .params("t")
            .into_iter()
            .map(tag)
            .collect::<Result<_>>()?,
        args: arguments(request)?,
        labels: json(request, "labels")?,
        target: request.param("target").map(Into::into),
        platform: request.param("platform").map(Into::into),
        no_cache: match request.flag("nocache") {
            true => builder::NoCache::All,
            false => builder::NoCache::None,
        },
        scope: request.param("scope").unwrap_or_default().into(),
        contexts: named_contexts(request)?,
        ..builder::Options::default()
    })
}

/// Returns the further contexts of `clusterctl deploy`.
fn named_contexts(request: &Request) -> Result<BTreeMap<String, NamedContext>> {
    let mut contexts = BTreeMap::new();
    for (name, value) in json::<BTreeMap<String, String>>(request, "contexts")? {
        let context = match value.split_once(':') {
            Some(("folder", folder)) => Some(NamedContext::Folder(folder.into())),
            Some(("image", image)) => Some(NamedContext::Image(image.into())),
            Some(("built", id)) => id.parse().ok().map(NamedContext::Built),
            _ => None,
        };
        let context = context
            .ok_or_else(|| ApiError::invalid(format!("the build context {name:?} is invalid")))?;
        contexts.insert(name, context);
    }
    Ok(contexts)
}

/// Returns true if the session has the Dockerfile and the context, instead of the body.
pub(super) fn has_folders(request: &Request) -> bool {
    request.param("remote") == Some("client-session") && request.param("session").is_some()
}

pub(super) fn settings(request: &Request) -> Result<Settings> {
    let network = request.param("networkmode");
    let images = |key| {
        request
            .params(key)
            .iter()
            .flat_map(|name| name.parse())
            .collect()
    };
    Ok(Settings {
        container: container(request)?,
        network: network.filter(|name| *name != "default").map(Into::into),
        always_pulls: request.flag("pull"),
        credentials: request
            .header("x-registry-config")
            .unwrap_or_default()
            .into(),
        secrets: secrets(request)?,
        allow_command: request.param("scope").unwrap_or_default().into(),
        foreign_images: request.param("scope").map(|_| images("foreign")),
        given_images: request.flag("closed").then(|| images("given")),
        lacks_power: request.flag("powerless"),
    })
}

pub(super) fn tag(name: &str) -> Result<images::Reference> {
    let tag: images::Reference = name.parse()?;
    tag.check_new()?;
    Ok(tag)
}

/// Parses `NAME:ADDRESS` or `NAME=ADDRESS`.
pub(super) fn host(text: &str) -> Result<HostEntry> {
    match text.split_once([':', '=']) {
        Some((name, address))
            if address == "host-gateway" || address.parse::<std::net::IpAddr>().is_ok() =>
        {
            Ok(HostEntry {
                name: name.into(),
                address: address.into(),
            })
        }
        _ => Err(ApiError::invalid(format!(
            "the extra host {text:?} is invalid; write NAME:ADDRESS"
        ))),
    }
}

/// Reads the limits of the steps. The query and the options of BuildKit's clients have the same names for them.
pub(super) fn resources<'a>(option: impl Fn(&str) -> Option<&'a str>) -> Result<Resources> {
    if option("cpusetmems").is_some() {
        return Err(ApiError::invalid(
            "clusterd does not support the build option cpusetmems; leave it out",
        ));
    }
    let number = |name| {
        let parsed = option(name).map(str::parse::<i64>).transpose();
        parsed.map_err(|_| ApiError::invalid(format!("the build option {name} is not a number")))
    };
    let positive = |name| number(name).map(above_zero);
    let period = positive("cpuperiod")?.unwrap_or(CPU_PERIOD_DEFAULT_US);
    Ok(Resources {
        memory_bytes_max: positive("memory")?,
        memory_swap_bytes_max: number("memswap")?.filter(|bytes| *bytes != 0),
        nano_cpus_max: positive("cpuquota")?
            .map(|quota| quota.saturating_mul(1_000_000_000) / period),
        cpu_shares: positive("cpushares")?,
        cpuset: option("cpusetcpus").map(Into::into),
        ..Resources::default()
    })
}

fn above_zero(value: Option<i64>) -> Option<u64> {
    value.filter(|value| *value > 0).map(i64::unsigned_abs)
}

fn container(request: &Request) -> Result<ContainerSpec> {
    let limits: Vec<Limit> = json(request, "ulimits")?;
    Ok(ContainerSpec {
        extra_hosts: request
            .params("extrahosts")
            .into_iter()
            .map(host)
            .collect::<Result<_>>()?,
        shm_size: above_zero(request.number("shmsize")?),
        cgroup_parent: request.param("cgroupparent").map(Into::into),
        ulimits: limits
            .into_iter()
            .map(|Limit { name, soft, hard }| Ulimit { name, soft, hard })
            .collect(),
        resources: resources(|name| request.param(name))?,
        ..ContainerSpec::default()
    })
}

/// Returns true if a parameter has a value other than zero or an empty list.
pub(super) fn is_set(request: &Request, name: &str) -> bool {
    request.flag(name) && !matches!(request.param(name), Some("[]" | "null"))
}

fn refuse(request: &Request, names: &[&str]) -> Result<()> {
    match names.iter().find(|name| is_set(request, name)) {
        Some(name) => Err(ApiError::invalid(format!(
            "clusterd does not support the build option {name}; leave it out"
        ))),
        None => Ok(()),
    }
}

/// Returns the build arguments. `docker` sends null for one whose variable is not set.
fn arguments(request: &Request) -> Result<BTreeMap<String, String>> {
    let all: BTreeMap<String, Option<String>> = json(request, "buildargs")?;
    let set = all
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    Ok(set.collect())
}

fn json<T: DeserializeOwned + Default>(request: &Request, name: &str) -> Result<T> {
    let value = serde_json::from_str(request.param(name).unwrap_or("null"));
    let value =
        value.map_err(|error| ApiError::invalid(format!("{name} is not valid JSON: {error}")))?;
    Ok(typed::<Option<T>>(&value)?.unwrap_or_default())
}

fn secrets(request: &Request) -> Result<BTreeMap<String, Vec<u8>>> {
    form_urlencoded::parse(request.header(SECRETS).unwrap_or_default().as_bytes())
        .map(
            |(id, text)| match data_encoding::BASE64URL_NOPAD.decode(text.as_bytes()) {
                Ok(content) => Ok((id.into_owned(), content)),
                Err(_) => Err(ApiError::invalid(format!(
                    "the secret {id} is not in Base64"
                ))),
            },
        )
        .collect()
}
