//! The options that BuildKit's clients pass to the frontend for Dockerfiles.

use super::messages::{Definition, Name, Op};
use super::query::{self, Settings};
use crate::protocol::{ApiError, Result};
use api::model::Ulimit;
use builder::{NamedContext, NoCache};
use images::{Digest, ImageId};
use prost::Message;
use std::collections::BTreeMap;

/// Address by which clients replace `host-gateway`, since the real one depends on the step's network. It is the dummy
/// address of RFC 7600, which no host has.
pub(super) const HOST_GATEWAY: &str = "192.0.0.8";
/// Start of the URL of an archive that the client reads from its standard input.
const UPLOAD: &str = "http://buildkit-session";
/// Start of the source in the definition of a built image.
const BUILT: &str = "clusterd-image://";

/// A build, as the client has described it.
pub(super) struct Frontend {
    pub options: builder::Options,
    pub settings: Settings,
    /// Path of the context in the session's uploads; absent for a folder.
    pub upload: Option<String>,
}

/// Reads the options. Like BuildKit, it skips unknown keys.
pub(super) fn parse(
    given: &BTreeMap<String, String>,
    inputs: &BTreeMap<String, Definition>,
) -> Result<Frontend> {
    let (mut options, mut settings, mut upload) =
        (builder::Options::default(), Settings::default(), None);
    options.dockerfile = "Dockerfile".into();
    let container = &mut settings.container;
    container.resources = query::resources(|name| given.get(name).map(String::as_str))?;
    for (key, value) in given {
        let (kind, name) = key.split_once(':').unwrap_or((key, ""));
        let items = || value.split(',').filter(|item| !item.is_empty());
        let text = || Some(value.clone()).filter(|value| !value.is_empty());
        let invalid = || ApiError::invalid(format!("the build option {key}={value} is invalid"));
        match kind {
            "build-arg" if name == "BUILDKIT_SANDBOX_HOSTNAME" => container.hostname = text(),
            "build-arg" => drop(options.args.insert(name.into(), value.clone())),
            "label" => drop(options.labels.insert(name.into(), value.clone())),
            "filename" if !value.is_empty() => options.dockerfile.clone_from(value),
            "target" => options.target = text(),
            "platform" => options.platform = text(),
            "no-cache" if value.is_empty() => options.no_cache = NoCache::All,
            "no-cache" => options.no_cache = NoCache::Stages(items().map(Into::into).collect()),
            "image-resolve-mode" => settings.always_pulls = value == "pull",
            "force-network-mode" => settings.network = text().filter(|mode| mode != "sandbox"),
            "hostname" => container.hostname = text(),
            "cgroup-parent" => container.cgroup_parent = text(),
            "shm-size" => container.shm_size = Some(value.parse().map_err(|_| invalid())?),
            "ulimit" => {
                container.ulimits = items()
                    .map(ulimit)
                    .collect::<Option<_>>()
                    .ok_or_else(invalid)?
            }
            "add-hosts" => {
                for item in items() {
                    let mut host = query::host(item)?;
                    if host.address == HOST_GATEWAY {
                        host.address = "host-gateway".into();
                    }
                    container.extra_hosts.push(host);
                }
            }
            "context" if name.is_empty() => {
                upload = Some(
                    value
                        .strip_prefix(UPLOAD)
                        .ok_or_else(|| remote(value))?
                        .to_owned(),
                );
            }
            "context" => drop(
                options
                    .contexts
                    .insert(name.into(), named_context(value, inputs)?),
            ),
            "requestid" => {
                return Err(ApiError::unsupported(
                    "clusterd does not support --check and --call; build without them",
                ));
            }
            _ => {}
        }
    }
    if inputs.contains_key("context") && !options.contexts.contains_key("context") {
        return Err(remote("of a remote definition"));
    }
    if upload.is_some() && given.contains_key("dockerfilekey") {
        return Err(ApiError::unsupported(
            "the Dockerfile must be in the archive with the context; name it by its path there",
        ));
    }
    Ok(Frontend {
        options,
        settings,
        upload,
    })
}

fn remote(context: &str) -> ApiError {
    // Credentials in a URL stay out of the error.
    let context = context.rsplit('@').next().unwrap_or_default();
    ApiError::unsupported(format!(
        "clusterd does not download the build context {context}; clone or download it, and name its folder"
    ))
}

/// Parses `NAME=SOFT[:HARD]`.
fn ulimit(text: &str) -> Option<Ulimit> {
    let (name, limits) = text.split_once('=')?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    Some(Ulimit {
        name: name.into(),
        soft: soft.parse().ok()?,
        hard: hard.parse().ok()?,
    })
}

fn named_context(value: &str, inputs: &BTreeMap<String, Definition>) -> Result<NamedContext> {
    let context = match value.split_once(':') {
        Some(("local", folder)) => Some(NamedContext::Folder(folder.into())),
        Some(("docker-image", name)) => {
            Some(NamedContext::Image(name.trim_start_matches('/').into()))
        }
        Some(("input", key)) => inputs.get(key).and_then(image_of).map(NamedContext::Built),
        _ => None,
    };
    context.ok_or_else(|| remote(value))
}

/// Returns the graph that stands for a built image. A client passes it to the builds that use the image as a context.
pub(super) fn definition_of(id: ImageId) -> Definition {
    let source = Op {
        source: Some(Name {
            name: format!("{BUILT}{}", id.hex()),
        }),
        ..Op::default()
    };
    let source = source.encode_to_vec();
    let digest = Digest::of(&source).to_string();
    let end = Op {
        inputs: vec![Name {
            name: digest.clone(),
        }],
        ..Op::default()
    };
    Definition {
        ops: vec![source.into(), end.encode_to_vec().into()],
        metadata: [(digest, ())].into(),
    }
}

fn image_of(definition: &Definition) -> Option<ImageId> {
    let [source, _end] = definition.ops.as_slice() else {
        return None;
    };
    let source = Op::decode(source.clone()).ok()?.source?;
    Digest::from_hex(source.name.strip_prefix(BUILT)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_one(key: &str, value: &str) -> Result<Frontend> {
        let inputs = [("built".into(), definition_of(Digest::of(b"")))];
        parse(&[(key.into(), value.into())].into(), &inputs.into())
    }

    #[test]
    fn each_kind_of_named_context_is_read() {
        for (value, expected) in [
            ("local:docs", NamedContext::Folder("docs".into())),
            ("docker-image://a:1", NamedContext::Image("a:1".into())),
            ("input:built", NamedContext::Built(Digest::of(b""))),
        ] {
            let contexts = parse_one("context:base:1", value).unwrap().options.contexts;
            assert_eq!(contexts["base:1"], expected);
        }
    }

    #[test]
    fn resource_limits_apply_to_the_steps() {
        let limits = |key| {
            parse_one(key, "50000")
                .unwrap()
                .settings
                .container
                .resources
        };
        assert_eq!(limits("memory").memory_bytes_max, Some(50_000));
        assert_eq!(limits("cpuquota").nano_cpus_max, Some(500_000_000));
    }

    #[test]
    fn options_that_would_change_the_result_are_refused() {
        for (key, value, expected) in [
            (
                "context",
                "https://me:secret@a.test/b.git",
                "context a.test/b.git",
            ),
            ("context:a", "oci-layout://b", "does not download"),
            ("context:a", "input:missing", "does not download"),
            ("requestid", "frontend.lint", "--check"),
            ("ulimit", "nofile=many", "is invalid"),
            ("add-hosts", "a=b", "is invalid"),
            ("cpusetmems", "0", "leave it out"),
        ] {
            let message = parse_one(key, value).err().unwrap().message;
            assert!(message.contains(expected), "{message}");
        }
    }
}
