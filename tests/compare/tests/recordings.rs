//! The small cases of `make compare`, without Docker.

use anyhow::{Result, ensure};
use cluster_compare::{Case, Options, Outcome};

#[test]
fn compose_projects_behave_as_recorded_under_docker() -> Result<()> {
    let options = Options::of_this_build()?;
    let outcomes = cluster_compare::run(&Case::small()?, &options);
    ensure!(
        !outcomes.iter().any(Outcome::is_wrong),
        "{}\nEach case's output is in {}.",
        cluster_compare::summary(&outcomes),
        options.log_dir.display()
    );
    Ok(())
}
