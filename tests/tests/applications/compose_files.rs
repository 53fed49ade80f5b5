//! Compose and stack files in the manner of what popular applications publish, in `tests/compose`, deploy unchanged. One
//! image stands in for all of theirs.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use api::model::StackSpec;
use cluster_tests::{Lab, paths};
use serde_json::json;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compose");
/// Names that the main file of a folder may have, the most specific first.
const FILES: [&str; 7] = [
    "stack.yml",
    "docker-stack.yml",
    "agent-stack.yml",
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];

/// The questions for consent that the examples raise.
const QUESTIONS: [&str; 0] = [];

/// A published file in a folder of its own.
struct Example {
    /// Name of the folder and of the stack.
    name: String,
    file: PathBuf,
    spec: StackSpec,
}

/// Copies all examples to `dir`, where their containers may write, and reads them.
fn examples(dir: &Path) -> Result<Vec<Example>> {
    let copied = std::process::Command::new("cp")
        .args(["-a", FOLDER])
        .arg(dir)
        .status()?;
    ensure!(copied.success(), "cp failed");
    let mut examples = Vec::new();
    for entry in fs::read_dir(dir.join("compose"))? {
        let folder = entry?.path();
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        let mut files = FILES.iter().map(|file| folder.join(file));
        let file = files.find(|file| file.exists());
        let file = file.with_context(|| format!("{name} has no Compose file"))?;
        examples.push(Example {
            spec: read(&name, &file)?,
            name: name.into_owned(),
            file,
        });
    }
    examples.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(examples)
}

fn read(stack: &str, file: &Path) -> Result<StackSpec> {
    let input = compose::Input {
        stack,
        files: vec![(file.to_owned(), fs::read(file)?)],
        env_files: Vec::new(),
        profiles: Vec::new(),
        env: &|_| None,
        read_file: &|path, _| fs::read(path),
        base_dir: file.parent().context("the file has a folder")?,
    };
    let read = compose::read(input).map(|(spec, _)| spec);
    read.map_err(|errors| {
        let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
        anyhow!("{stack}:\n{}", errors.join("\n"))
    })
}

/// Writes an archive that has the stand-in image under all names of the examples.
fn image(examples: &[Example], archive: &Path) -> Result<()> {
    let services = examples.iter().flat_map(|e| e.spec.services.values());
    let names = services.map(|service| service.spec.template.container.image.clone());
    let with_tag = |name: String| match name.rsplit('/').next() {
        Some(last) if last.contains(':') => name,
        _ => format!("{name}:latest"),
    };
    let names: BTreeSet<String> = names.map(with_tag).collect();
    let mut original = tar::Archive::new(File::open(paths::image("stand-in")?)?);
    let mut copy = tar::Builder::new(File::create(archive)?);
    for entry in original.entries()? {
        let mut entry = entry?;
        let (mut header, path) = (entry.header().clone(), entry.path()?.into_owned());
        if path != Path::new("manifest.json") {
            copy.append_data(&mut header, path, entry)?;
            continue;
        }
        let mut text = String::new();
        entry.read_to_string(&mut text)?;
        let mut manifest: serde_json::Value = serde_json::from_str(&text)?;
        manifest[0]["RepoTags"] = json!(names);
        let text = manifest.to_string();
        header.set_size(text.len().try_into()?);
        copy.append_data(&mut header, path, text.as_bytes())?;
    }
    Ok(copy.finish()?)
}

/// Copies the examples to a folder, and gives the cluster their images and external networks.
fn prepare(lab: &Lab, dir: &Path) -> Result<Vec<Example>> {
    let examples = examples(dir)?;
    ensure!(examples.len() >= 40, "{} examples", examples.len());
    let archive = dir.join("images.tar");
    image(&examples, &archive)?;
    for node in lab.nodes() {
        let archive = archive.display().to_string();
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let node1 = lab.node(1);
    let external: BTreeSet<&String> = examples
        .iter()
        .flat_map(|example| &example.spec.external_networks)
        .collect();
    for network in external {
        node1.run_ok(["clusterctl", "network", "create", "-d", "overlay", network])?;
    }
    Ok(examples)
}

/// Deploys each example and removes it again. Returns the errors of those that fail.
fn deploy_all(lab: &Lab) -> Result<()> {
    let (dir, node1) = (tempfile::tempdir()?, lab.node(1));
    let examples = prepare(lab, dir.path())?;
    let mut failed = Vec::new();
    for Example { name, file, .. } in &examples {
        let file = file.display().to_string();
        let deployed = node1.run_ok(["clusterctl", "deploy", "--timeout", "60", "-c", &file, name]);
        if let Err(error) = deployed {
            failed.push(format!("{name}: {error:#}"));
        }
        node1.run_ok(["clusterctl", "stack", "rm", name])?;
    }
    ensure!(
        failed.is_empty(),
        "{} of {} examples fail:\n{}",
        failed.len(),
        examples.len(),
        failed.join("\n")
    );
    Ok(())
}

#[test]
#[ignore = "long: make test-long"]
fn published_files_deploy_unchanged_on_one_node() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(deploy_all(&lab));
}

/// Plans the first deploy of each example, deploys it, and plans it again.
fn ask_nothing(lab: &Lab) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let node = cluster_tests::shell::Shell(lab.node(1));
    let examples = prepare(lab, dir.path())?;
    // No task is needed.
    node.ok("c node update --availability pause node1")?;
    let mut questions = Vec::new();
    for Example { name, file, .. } in &examples {
        let deploy = format!("c deploy -c '{}' {name}", file.display());
        let plan = format!("{deploy} --plan --format json 2>/dev/null | jq -r '.[].effects[]?.id'");
        let first = node.ok(&plan)?;
        let options: String = first
            .lines()
            .map(|id| format!(" --accept '{id}'"))
            .collect();
        node.ok(&format!("{deploy} --detach{options}"))?;
        let second = node.ok(&plan)?;
        questions.extend(
            first
                .lines()
                .chain(second.lines())
                .map(|id| format!("{name} {id}")),
        );
        node.ok(&format!("c stack rm --detach {name}"))?;
    }
    ensure!(questions == QUESTIONS, "{questions:#?}");
    Ok(())
}

#[test]
fn published_files_need_no_consent() {
    let lab = Lab::builder().nodes(1).up().expect("a lab");
    lab.passes(ask_nothing(&lab));
}

mod long {
    use super::*;
    use cluster_tests::shell::Shell;

    /// Prints the services of `$S`, without the places of relative paths on the nodes, and the count of restarts that these cause.
    const SERVICES: &str = r#"c stack services --format json --show-values $S | jq -S 'map(.spec) | sort_by(.name) | map(del(.template.force) | .template.container.mounts |= map(if .options.project then del(.source, .options.project.root) else . end))'"#;
    /// Reasons for which a commit fails where a deploy by hand warns.
    const REFUSALS: [&str; 3] = ["--env-file FILE", "remove build:", "the commit lacks"];

    #[test]
    #[ignore = "long: make test-long"]
    fn a_commit_of_a_published_file_gives_the_stack_of_a_deploy_by_hand() {
        let lab = Lab::builder().nodes(1).neighbour().up().expect("a lab");
        let compare = || {
            let (dir, git, node) = (
                tempfile::tempdir()?,
                cluster_tests::git::Repository::start(&lab)?,
                Shell(lab.node(1)),
            );
            let examples = prepare(&lab, dir.path())?;
            git.push("Add all", &format!("cp -a '{FOLDER}'/. .; git add -Af"))?;
            let (mut same, mut problems) = (0, Vec::new());
            for Example { name, file, spec } in &examples {
                let by_hand = node.ok(&format!(
                    "S={name}; c deploy -d -c '{}' $S >/dev/null 2>&1; {SERVICES}",
                    file.display()
                ))?;
                let containers = spec.services.values().map(|it| &it.spec.template.container);
                let images = containers.map(|it| format!(" --allow 'image:{}'", it.image));
                let networks = spec
                    .networks
                    .keys()
                    .chain(&spec.external_networks)
                    .map(|it| format!(" --allow network:{it}"));
                let link = format!(
                    "c stack link {name} {} --folder {name} -c {} --allow power{}",
                    git.url,
                    file.file_name().unwrap_or_default().display(),
                    String::from_iter(
                        images.chain(networks).chain(
                            spec.volumes
                                .keys()
                                .map(|it| format!(" --allow 'volume:{it}'"))
                        )
                    )
                );
                match node
                    .ok(&link)
                    .and_then(|_| node.ok(&format!("S={name}; {SERVICES}")))
                {
                    Ok(by_commit) if by_commit == by_hand && by_hand.contains("image") => same += 1,
                    Ok(by_commit) => problems.push(format!(
                        "{name}: {:?}",
                        by_hand
                            .lines()
                            .zip(by_commit.lines())
                            .find(|it| it.0 != it.1)
                    )),
                    Err(error) if REFUSALS.iter().any(|it| format!("{error:#}").contains(it)) => {}
                    Err(error) => problems.push(format!("{name}: {error:#}")),
                }
                node.ok(&format!("c stack rm {name}"))?;
            }
            println!("{same} of {} are the same", examples.len());
            ensure!(
                problems.is_empty() && same >= 30,
                "{same} are the same; {}",
                problems.join("\n")
            );
            Ok(())
        };
        lab.passes(compare());
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn published_files_deploy_unchanged_on_three_nodes() {
        let lab = Lab::builder().nodes(3).up().expect("a lab");
        lab.passes(deploy_all(&lab));
    }
}
