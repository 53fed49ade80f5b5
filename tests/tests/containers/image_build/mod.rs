//! Builds images with `docker`, buildx, Compose, docker-py and `clusterctl`, and deploys one without a registry.
//!
//! Most Dockerfiles check their own results: a RUN instruction fails the build if a file is wrong. The scripts stop at
//! the first command that fails.

mod cache;
mod clients;
mod failures;
mod instructions;
mod project;

use anyhow::Result;
use cluster_tests::{Lab, paths};

/// Runs scenarios in a cluster whose first node has `busybox:1`.
fn run(nodes: usize, scenarios: &[fn(&Lab) -> Result<()>]) -> Result<()> {
    let lab = Lab::builder().nodes(nodes).up()?;
    lab.node(1).run_ok([
        "docker",
        "load",
        "-i",
        &paths::image("busybox")?.to_string_lossy(),
    ])?;
    lab.passes(scenarios.iter().try_for_each(|scenario| scenario(&lab)));
    Ok(())
}

#[test]
fn dockerfiles_are_built_and_cached() -> Result<()> {
    run(
        1,
        &[
            instructions::files_and_settings,
            instructions::programs_of_root_alone,
            instructions::downloads,
            instructions::stages_run_in_parallel,
            cache::only_changed_steps_run,
            cache::the_folders_of_parents_are_part_of_the_key,
            failures::errors_show_the_line,
            failures::a_disconnect_leaves_nothing,
        ],
    )
}

#[test]
fn all_clients_build() -> Result<()> {
    run(
        2,
        &[
            clients::python_clients,
            clients::secrets_on_another_node,
            clients::deploy_builds,
        ],
    )
}

/// Runs a script behind `plugins.sh`.
fn run_with_plugins(lab: &Lab, script: &str) -> Result<()> {
    let project = project::Project::new(lab, "")?;
    project.write("test.sh", &[include_str!("plugins.sh"), script].concat())?;
    let plugins = paths::docker_plugins()?;
    project
        .run(&format!("PLUGINS='{}' bash test.sh", plugins.display()))
        .map(drop)
}

#[test]
fn buildx_and_compose_build_with_their_defaults() -> Result<()> {
    run(
        1,
        &[
            |lab| run_with_plugins(lab, include_str!("buildkit.sh")),
            |lab| run_with_plugins(lab, include_str!("compose.sh")),
        ],
    )
}

#[test]
fn dockerfiles_result_in_the_same_files_as_with_docker() -> Result<()> {
    run(
        1,
        &[|lab| run_with_plugins(lab, include_str!("same_as_docker.sh"))],
    )
}

#[test]
#[ignore = "Debian has no BuildKit: set BUILDX to the plugin's path, and BUILDKIT_ARCHIVE to a saved moby/buildkit"]
fn buildx_builds_with_its_container_driver() -> Result<()> {
    run(
        1,
        &[|lab| {
            project::Project::new(lab, "")?
                .run(concat!("set -ux\n", include_str!("buildx.sh")))
                .map(drop)
        }],
    )
}
