//! The cache of steps, and cache mounts.

use super::project::Project;
use anyhow::{Result, ensure};
use cluster_tests::Lab;

pub fn only_changed_steps_run(lab: &Lab) -> Result<()> {
    let dockerfile = "
        FROM busybox:1
        COPY a /
        ARG V
        RUN --mount=type=cache,target=/runs echo >>/runs/all; echo run $(wc -l </runs/all)
        COPY b /";
    let project = Project::new(lab, dockerfile)?;
    let check = |before: &str, options: &str, cached: usize, text: &str| {
        let output = project.run(&format!("{before}; docker build -t cached {options} ."))?;
        ensure!(
            output.matches("Using cache").count() == cached && output.contains(text),
            "{before} {options}:\n{output}"
        );
        Ok(())
    };
    check("touch a b", "", 0, "run 1")?;
    project.node.stop()?;
    project.node.start()?;
    check(
        "touch -d 2001-01-01 a other",
        "",
        3,
        "Successfully tagged cached:latest",
    )?;
    check("echo new >b", "", 2, "Step 5/5")?;
    check("true", "--build-arg V=2", 1, "run 2")?;
    check("chmod +x a", "", 0, "run 3")?;
    check("true", "--no-cache", 0, "run 4")?;
    check("docker builder prune -af", "", 0, "run 1")
}

pub fn the_folders_of_parents_are_part_of_the_key(lab: &Lab) -> Result<()> {
    let dockerfile = "
        FROM busybox:1
        COPY --parents d/f /
        RUN echo mode $(stat -c %a /d)";
    let project = Project::new(lab, dockerfile)?;
    for mode in ["750", "700"] {
        let output = project.run(&format!(
            "mkdir -p d; touch d/f; chmod {mode} d; docker build ."
        ))?;
        ensure!(output.contains(&format!("mode {mode}")), "{output}");
    }
    Ok(())
}
