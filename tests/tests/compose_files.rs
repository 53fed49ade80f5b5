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

/// Deploys each example and removes it again. Returns the errors of those that fail.
fn deploy_all(lab: &Lab) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let examples = examples(dir.path())?;
    ensure!(examples.len() >= 40, "{} examples", examples.len());
    let archive = dir.path().join("images.tar");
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

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn published_files_deploy_unchanged_on_three_nodes() {
        let lab = Lab::builder().nodes(3).up().expect("a lab");
        lab.passes(deploy_all(&lab));
    }
}
