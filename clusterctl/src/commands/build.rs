//! `clusterctl build` (and `clusterctl image build`)

mod context;
mod secrets;

use super::payload;
use crate::client::Client;
use crate::engine::Engine;
use crate::exit::Interrupted;
use crate::output::{self, Format, FormatArg};
use anyhow::{Context, Result, ensure};
use compose::{Build, FILE_LIMIT};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Build an image from a Dockerfile
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the steps to standard error, and the image's id to standard output. Other nodes fetch the image when they need it.

Examples:
  clusterctl build -t web:1 .
  clusterctl build -t web:test --target test --build-arg VERSION=3.13 -f docker/Dockerfile .
  clusterctl build -t web:1 --secret id=pip,src=pip.conf --node node2 .")]
pub struct Args {
    /// Name of the image; may be repeated
    #[arg(short, long, value_name = "NAME[:TAG]")]
    tag: Vec<String>,
    /// Path to the Dockerfile, or "-" to read from standard input [default: FOLDER/Dockerfile]
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Set an ARG of the Dockerfile; without a value, take it from the environment
    #[arg(long, value_name = "NAME[=VALUE]")]
    build_arg: Vec<String>,
    /// Build this stage instead of the last one
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Provide a secret for RUN --mount=type=secret: id=NAME,src=FILE or id=NAME,env=VARIABLE
    #[arg(long, value_name = "SECRET")]
    secret: Vec<String>,
    /// Add a label to the image
    #[arg(long, value_name = "KEY=VALUE")]
    label: Vec<String>,
    /// Run all steps, even those in the cache
    #[arg(long)]
    no_cache: bool,
    /// Ask the registries for newer base images
    #[arg(long)]
    pull: bool,
    /// Network of RUN instructions: host, none, or the name of a network [default: bridge]
    #[arg(long, value_name = "NETWORK")]
    network: Option<String>,
    /// Add an entry to /etc/hosts of RUN instructions
    #[arg(long, value_name = "NAME:ADDRESS")]
    add_host: Vec<String>,
    /// Fail unless the node has this platform, such as linux/amd64
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    /// Build on this node instead of the connected one
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Print only the image's id
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    format: FormatArg,
    // Scripts for docker pass these. Containers of steps are always removed, and the output is always plain.
    #[arg(long, hide = true, alias = "force-rm")]
    rm: bool,
    #[arg(long, hide = true, value_name = "TYPE")]
    progress: Option<String>,
    /// Build context: the folder with the files that COPY and ADD can use
    #[arg(value_name = "FOLDER")]
    pub context: PathBuf,
}

pub async fn run(client: &Client, args: Args) -> Result<()> {
    let from_stdin = args.file.as_deref() == Some(Path::new("-"));
    let inline = from_stdin.then(|| std::io::read_to_string(std::io::stdin()));
    let build = Build {
        tags: args.tag,
        dockerfile: args
            .file
            .filter(|_| !from_stdin)
            .unwrap_or_else(|| default_dockerfile(&args.context)),
        dockerfile_inline: inline
            .transpose()
            .context("can't read the Dockerfile from standard input")?,
        context: args.context,
        contexts: BTreeMap::new(),
        args: arguments(&args.build_arg),
        labels: pairs(&args.label, |_| Some(String::new())),
        target: args.target,
        network: args.network,
        platform: args.platform,
        extra_hosts: args.add_host,
        secrets: args
            .secret
            .iter()
            .map(|text| secrets::read(text))
            .collect::<Result<_>>()?,
        no_cache: args.no_cache,
        pull: args.pull,
    };
    let engine = client.engine(args.node.as_deref());
    let id = tokio::select! {
        id = send(&engine, &build, args.quiet, &[]) => id?,
        _ = tokio::signal::ctrl_c() => return Err(Interrupted("the build was cancelled".into()).into()),
    };
    match args.format.format {
        Format::Json => output::json(&json!({ "id": id, "names": build.tags })),
        Format::Table => output::line(id),
    }
}

fn archive(build: &Build) -> Result<context::Archive> {
    ensure!(
        build.context.is_dir(),
        "the build context {} is not a folder",
        build.context.display()
    );
    let path = build.dockerfile.display();
    let dockerfile = match &build.dockerfile_inline {
        Some(text) => text.clone().into_bytes(),
        None => payload::read_file(&build.dockerfile, FILE_LIMIT)
            .with_context(|| format!("can't read {path}"))?,
    };
    ensure!(
        dockerfile.len() <= FILE_LIMIT,
        "{path} is larger than {FILE_LIMIT} bytes"
    );
    // Reports a mistake before a large context is sent.
    dockerfile::parse(&dockerfile::decode(&dockerfile)).with_context(|| path.to_string())?;
    let mut archive = context::Archive::new(&build.context, &build.dockerfile, dockerfile)?;
    for (name, context) in &build.contexts {
        archive.add_context(name, context)?;
    }
    Ok(archive)
}

/// Writes all files that a build would send, without their times and owners.
///
/// # Errors
/// If a file can't be read.
pub fn write_inputs(build: &Build, out: &mut dyn std::io::Write) -> Result<()> {
    Ok(archive(build)?.write(out, tar::HeaderMode::Deterministic)?)
}

/// Returns true if a build would send a path below its context, or a part of it.
///
/// # Errors
/// If its Dockerfile or its `.dockerignore` can't be read.
pub fn sends(build: &Build, path: &str) -> Result<bool> {
    let ignore = archive(build)?.main.ignore;
    Ok(!ignore.excludes(path) || ignore.may_include_below(path))
}

/// Returns the images that the stages of a build start from. The node reports the mistakes of the Dockerfile.
pub fn bases(build: &Build) -> Vec<String> {
    let plan = archive(build).ok().and_then(|archive| {
        let inputs = dockerfile::Inputs {
            args: &build.args,
            target: build.target.as_deref(),
            architecture: "amd64",
            contexts: &[],
        };
        dockerfile::Plan::new(
            dockerfile::parse(&dockerfile::decode(&archive.dockerfile)).ok()?,
            inputs,
        )
        .ok()
    });
    let origins = plan
        .iter()
        .flat_map(|plan| plan.needed.iter().map(|index| &plan.stages[*index].base));
    origins
        .filter_map(|it| match it {
            dockerfile::Origin::Image(name) => Some(name.clone()),
            _ => None,
        })
        .collect()
}

/// Builds an image on a node, prints the progress and returns the image's id. `limits` are further parameters of the request.
///
/// # Errors
/// If a file can't be read, or the build fails.
pub async fn send(
    engine: &Engine,
    build: &Build,
    is_quiet: bool,
    limits: &[(&str, &str)],
) -> Result<String> {
    let (archive, request) = (
        archive(build)?,
        engine.request(docker_types::BuildOp::Build),
    );
    let request = (limits.iter())
        .fold(request, |request, (key, value)| request.query(key, value))
        .query("dockerfile", &archive.dockerfile_name)
        .query("contexts", json!(archive.contexts))
        .query("buildargs", json!(build.args))
        .query("labels", json!(build.labels))
        .query("nocache", build.no_cache)
        .query("pull", build.pull)
        .query("color", false)
        .query_each("t", &build.tags)
        .query_each("target", &build.target)
        .query_each("networkmode", &build.network)
        .query_each("platform", &build.platform)
        .query_each("extrahosts", &build.extra_hosts)
        .header("x-build-secrets", &secrets::header(&build.secrets)?)
        .header("x-registry-config", &crate::credentials::header_for_build())
        .tar_written(move |out| archive.write(out, tar::HeaderMode::Complete));
    let is_for_deploy = build.labels.contains_key(api::model::DEPLOY_BUILD_LABEL);
    let results = match is_for_deploy && crate::screen::is_brief() {
        true => request.send().await?.print_briefly().await?,
        false => request.send().await?.print_progress(is_quiet).await?,
    };
    let id = results.into_iter().find_map(|result| result.id);
    Ok(id.ok_or_else(|| crate::engine::Lost("the node ended the build without an image".into()))?)
}

fn default_dockerfile(context: &Path) -> PathBuf {
    let paths = ["Dockerfile", "dockerfile", "Containerfile"].map(|name| context.join(name));
    paths
        .iter()
        .find(|path| path.is_file())
        .unwrap_or(&paths[0])
        .clone()
}

/// Returns the values of `--build-arg`.
pub fn arguments(texts: &[String]) -> BTreeMap<String, String> {
    pairs(texts, |name| std::env::var(name).ok())
}

/// Splits each `NAME=VALUE`. A name alone gets its value from `default`.
fn pairs<T: FromIterator<(String, String)>>(
    texts: &[String],
    default: fn(&str) -> Option<String>,
) -> T {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Some((name.into(), value.into())),
        None => Some((text.clone(), default(text)?)),
    };
    texts.iter().filter_map(pair).collect()
}
