//! `build:`, the source of a service's image. The caller builds it before it deploys the stack.

use super::build_contexts::{self, BuildContext};
use super::{Scope, hosts, image};
use crate::field::{Field, Report};
use crate::keys::{Keys, extensions};
use crate::{Lack, labels, paths};
use api::model::{ContainerSpec, Labels, PayloadData, PullPolicy};
use api::yaml::shorten;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// An image to build before a stack is deployed.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Build {
    /// Names of the image, for all services that share it.
    pub tags: Vec<String>,
    /// Absolute path of the build context.
    pub context: PathBuf,
    /// Further contexts, by their names in the Dockerfile.
    pub contexts: BTreeMap<String, BuildContext>,
    /// Absolute path of the Dockerfile.
    pub dockerfile: PathBuf,
    /// Text that replaces the Dockerfile.
    pub dockerfile_inline: Option<String>,
    pub args: BTreeMap<String, String>,
    pub labels: Labels,
    pub target: Option<String>,
    pub network: Option<String>,
    pub platform: Option<String>,
    /// Entries of `/etc/hosts`, as `NAME:ADDRESS`.
    pub extra_hosts: Vec<String>,
    /// Content of the secrets, by their id in the Dockerfile.
    pub secrets: BTreeMap<String, PayloadData>,
    pub no_cache: bool,
    pub pull: bool,
}

impl Build {
    /// Adds this build to a list. One that differs only in its names gets these names instead.
    pub(crate) fn add_to(self, builds: &mut Vec<Self>) {
        let is_same = |other: &&mut Self| {
            let tags = other.tags.clone();
            **other
                == Self {
                    tags,
                    ..self.clone()
                }
        };
        let Some(same) = builds.iter_mut().find(is_same) else {
            return builds.push(self);
        };
        for tag in self.tags {
            if !same.tags.contains(&tag) {
                same.tags.push(tag);
            }
        }
    }
}

/// Reads `build:`, and names the image if the service doesn't. If the image can't be built, a service with `image` only gets
/// a warning: many projects publish their Compose file without the sources.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    service: &Field<'_>,
    key: &Field<'_>,
    container: &mut ContainerSpec,
    report: &mut Report<'_>,
) -> Option<Build> {
    let has_image = service.get("image").is_some();
    if !has_image {
        container.image = format!("{}-{}", scope.input.stack, service.key).to_lowercase();
        if let Err(problem) = image::check(&container.image) {
            report.refuse_with(key, problem, "add image: NAME");
        }
    }
    let reason = if container.pull_policy == PullPolicy::Always {
        "pull_policy asks for the image of a registry".to_owned()
    } else if container.image.contains('@') {
        "its name has a digest".to_owned()
    } else {
        match settings(scope, key, container, report) {
            Ok(build) => return Some(build),
            Err(Obstacle {
                reason,
                has_sources,
            }) if has_image => {
                let lack = Lack::Build {
                    image: container.image.clone(),
                    has_sources,
                };
                report.lacks(
                    lack,
                    key.at,
                    &key.path,
                    format!("the image is not built: {reason}"),
                );
                return None;
            }
            Err(obstacle) => obstacle.reason,
        }
    };
    if has_image {
        report.warn(key, format!("the image is not built: {reason}"));
    } else {
        report.refuse_with(
            key,
            format!("the image can't be built: {reason}"),
            "correct that, or name an existing image with image: NAME",
        );
    }
    None
}

/// Reason why an image can't be built.
struct Obstacle {
    reason: String,
    /// The project has the Dockerfile.
    has_sources: bool,
}

/// Returns the build, or the reason why there can't be one.
fn settings(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    container: &ContainerSpec,
    report: &mut Report<'_>,
) -> Result<Build, Obstacle> {
    let mut build = Build {
        tags: vec![container.image.clone()],
        platform: container.platform.clone(),
        ..Build::default()
    };
    let (mut context, mut dockerfile, mut keys) = (None, None, Vec::new());
    if field.is_map() {
        keys = field.fields(report, "a mapping").unwrap_or_default();
    } else {
        context = field.text(report, "a folder, or a mapping with context");
    }
    let mut unsupported = None;
    for key in keys.iter().filter(|key| !key.is_off()) {
        match key.key {
            "context" => context = key.text(report, "a folder"),
            "dockerfile" => dockerfile = key.text(report, "a path"),
            "dockerfile_inline" => build.dockerfile_inline = key.scalar(report, "a Dockerfile"),
            "target" => build.target = key.scalar(report, "the name of a stage"),
            "network" => build.network = key.scalar(report, "the name of a network"),
            "labels" => build.labels = labels::read(report, key),
            "no_cache" => build.no_cache = key.flag(report).unwrap_or_default(),
            "pull" => build.pull = key.flag(report).unwrap_or_default(),
            "secrets" => match secrets(scope, key, report) {
                Ok(secrets) => build.secrets = secrets,
                Err(reason) => unsupported = Some(reason),
            },
            "additional_contexts" => match build_contexts::read(scope, key, report) {
                Ok(contexts) => build.contexts = contexts,
                Err(reason) => unsupported = Some(reason),
            },
            "args" => {
                for (item, name, value) in key.pairs(report, "arguments") {
                    match value.or_else(|| (scope.input.env)(&name)) {
                        Some(value) => drop(build.args.insert(name, value)),
                        None => {
                            let text = format!(
                                "the variable {} has no value here or in your environment; the image is built without it",
                                shorten(&name)
                            );
                            report.lacks(Lack::Variable, item.at, &item.path, text);
                        }
                    }
                }
            }
            "tags" => {
                let tags = key.strings(report, "an image name");
                build.tags.extend(tags.into_iter().map(|(_, tag)| tag));
            }
            "extra_hosts" => {
                let mut step = ContainerSpec::default();
                hosts::read(report, key, &mut step);
                let entries = step.extra_hosts.iter();
                build.extra_hosts = entries
                    .map(|host| format!("{}:{}", host.name, host.address))
                    .collect();
            }
            "cache_from" | "cache_to" => {
                report.warn(key, "ignored: builds use the node's own cache")
            }
            "platforms" => report.warn(key, "ignored: the image is built for the node's platform"),
            other if other.starts_with("x-") => extensions::check(report, key, &Keys::new(&[])),
            other => unsupported = Some(format!("the key {} is not supported", shorten(other))),
        }
    }
    let context = context.unwrap_or(".");
    if paths::is_url(context) {
        return Err(Obstacle {
            reason: "the context is a URL, not a folder".into(),
            has_sources: false,
        });
    }
    build.context = paths::simplify(&scope.input.base_dir.join(context));
    build.dockerfile = build.context.join(dockerfile.unwrap_or("Dockerfile"));
    if build.dockerfile_inline.is_none()
        && let Err(error) = (scope.input.read_file)(&build.dockerfile, 0)
    {
        let path = build.dockerfile.display();
        let has_sources = error.kind() != std::io::ErrorKind::NotFound;
        let reason = if has_sources {
            format!("can't read {path}: {error}")
        } else {
            format!("there is no {path}")
        };
        return Err(Obstacle {
            reason: unsupported.unwrap_or(reason),
            has_sources,
        });
    }
    match unsupported {
        Some(reason) => Err(Obstacle {
            reason,
            has_sources: true,
        }),
        None => Ok(build),
    }
}

fn secrets(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Result<BTreeMap<String, PayloadData>, String> {
    let mut secrets = BTreeMap::new();
    for item in field.items(report, "a list of secrets").unwrap_or_default() {
        let source = item
            .get("source")
            .unwrap_or(item.node)
            .scalar()
            .unwrap_or_default();
        let key = scope.secrets.find(&source);
        let own = key.and_then(|key| scope.secrets.own.iter().find(|own| own.name == key.name));
        let own = own.ok_or_else(|| {
            format!(
                "the secret {:?} is not declared with file or environment",
                shorten(&source)
            )
        })?;
        let target = item.get("target").and_then(|node| node.scalar());
        secrets.insert(target.unwrap_or(source), own.data.clone());
    }
    Ok(secrets)
}
