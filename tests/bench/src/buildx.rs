//! Row `buildx`: builds on node1 through the same buildx. dockerd serves them with BuildKit.

use std::{fs, os::unix::fs::symlink, path::Path, process::Command, time::Duration};

use anyhow::{Result, ensure};

use super::checks::checked_count;
use super::docker::{Docker, repeat_ms};
use super::{IMAGE, System, figure::Figure, images};
use cluster_tests::{paths, run};

const LIMIT: Duration = Duration::from_secs(600);
const REPEATS: usize = 7;
/// The large context has 500 MB in 20,000 files.
const FOLDERS: usize = 200;
const FILES_PER_FOLDER: usize = 100;
const FILE_BYTES: usize = 25_000;

/// Measures one system, and passes each figure to `found`.
pub fn measure(
    system: &dyn System,
    mut found: impl FnMut(Option<Figure>) -> Result<()>,
) -> Result<()> {
    let folder = tempfile::tempdir_in(system.lab().record().dir()?)?;
    let [config, small, large] = ["config", "small", "large"].map(|name| folder.path().join(name));
    for dir in [&config, &small, &large] {
        fs::create_dir(dir)?;
    }
    symlink(paths::docker_plugins()?, config.join("cli-plugins"))?;
    let host = format!("unix://{}", system.docker_socket(1)?.display());
    let build = |context: &Path, cache: &str| {
        let mut command = Command::new("docker");
        command
            .args(["buildx", "build", cache, "-t", "built"])
            .arg(context)
            .env("DOCKER_HOST", &host)
            .env("DOCKER_CONFIG", &config);
        run::with_timeout(&mut command, b"", LIMIT)?.checked()
    };
    let mut report = |row: &str, runs, context: &Path, cache| {
        let image_before = built_image(system)?;
        let times = repeat_ms(runs, || build(context, cache))?;
        let is_same = built_image(system)? == image_before;
        ensure!(
            is_same == row.ends_with("-cached"),
            "{row}: a build must give the same image only if it uses the cache"
        );
        found(Figure::of(row, system.name(), "ms", &times))
    };
    images::write_context(&small)?;
    // The first step creates the default network.
    build(&small, "--no-cache=true")?;
    report("buildx-ten-steps", REPEATS, &small, "--no-cache=true")?;
    report(
        "buildx-ten-steps-cached",
        REPEATS,
        &small,
        "--no-cache=false",
    )?;
    write_large_context(&large)?;
    report("buildx-500mb-first", 1, &large, "--no-cache=false")?;
    nix::unistd::syncfs(fs::File::open(&large)?)?;
    report("buildx-500mb-cached", REPEATS, &large, "--no-cache=false")?;

    let sizes = copied_file_sizes(system)?;
    let expected = FOLDERS * FILES_PER_FOLDER;
    let files = checked_count("files in the image", sizes.len(), expected)?;
    let bytes = checked_count(
        "bytes in the image",
        sizes.iter().sum(),
        expected * FILE_BYTES,
    )?;
    found(Figure::of(
        "buildx-500mb-count",
        system.name(),
        "files",
        &[files],
    ))?;
    found(Figure::of(
        "buildx-500mb-size",
        system.name(),
        "MB",
        &[bytes / 1e6],
    ))
}

/// Returns the time of creation and the layers of the last build's image.
fn built_image(system: &dyn System) -> Result<String> {
    let format = "{{.Created}} {{.RootFS.Layers}}";
    Docker::of(system, 1)?.cli(&["image", "inspect", "-f", format, "built"])
}

/// Returns the size of each file that the last build has copied from the folders of the large context.
fn copied_file_sizes(system: &dyn System) -> Result<Vec<usize>> {
    let script = "for folder in /app/*/; do stat -c %s $folder*; done";
    let words = ["run", "--pull=never", "--rm", "built", "sh", "-ec", script];
    let printed = Docker::of(system, 1)?.cli(&words)?;
    let sizes: Result<Vec<usize>, _> = printed.lines().map(str::parse).collect();
    Ok(sizes?)
}

fn write_large_context(root: &Path) -> Result<()> {
    fs::write(
        root.join("Dockerfile"),
        format!("FROM {IMAGE}\nCOPY . /app\n"),
    )?;
    for folder in 0..FOLDERS {
        let dir = root.join(folder.to_string());
        fs::create_dir(&dir)?;
        for file in 0..FILES_PER_FOLDER {
            let line = format!("{folder:4} {file:4}\n");
            fs::write(
                dir.join(file.to_string()),
                line.repeat(FILE_BYTES / line.len()),
            )?;
        }
    }
    Ok(())
}
