//! Takes one application through its cells, on a server that they share.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use cluster_lab::{Output, wait_for};

use crate::apps::App;
use crate::cell::Cell;
use crate::change::{Change, Good};
use crate::judge::{Before, Deployed, START_LIMIT, retry};
use crate::outcome::{Check, Outcome};
use crate::project::{Edit, Project};
use crate::server::{STACK, Server};
use crate::site::Site;
use crate::{versions, visitors};

/// Text of each example's home page, which a release replaces with its label.
const GREETING: &str = "Hello World!";

pub struct Trial {
    app: &'static App,
    server: Server,
    project: Project,
    labels_used: u32,
    /// Label of the running release. Absent if the next cell must first deploy the unchanged example.
    clean_label: Option<String>,
    /// Rows that the site has acknowledged.
    rows: Vec<u64>,
}

impl Trial {
    /// Starts a server, and deploys the example.
    pub fn start(app: &'static App, bin_dir: &Path, log: &File) -> Result<Self> {
        let mut trial = Self {
            app,
            server: Server::start(bin_dir, app.images)?,
            project: Project::new(app.name)?,
            labels_used: 0,
            clean_label: None,
            rows: Vec::new(),
        };
        trial.clean_label = Some(trial.deploy_working(&[], log)?);
        Ok(trial)
    }

    /// Brings the stack into the state from which a cell starts.
    pub fn prepare(&mut self, cell: &Cell, log: &File) -> Result<Before> {
        let outage = &cell.variant.outage;
        let label = match self.clean_label.take() {
            Some(label) if outage.is_none() => label,
            _ => self.deploy_working(outage.as_slice(), log)?,
        };
        let end = Instant::now() + START_LIMIT;
        self.rows.extend(retry(end, || self.site().add_row())?);
        let before = Before {
            release: self.server.last_release()?.number,
            label,
            versions: retry(end, || versions::read(&self.server))?,
        };
        if outage.is_some() {
            let earlier = self.server.failed_tasks()?;
            self.project.begin_outage()?;
            wait_for("a service keeps crashing", START_LIMIT, || {
                Ok(self.server.failed_tasks()?.difference(&earlier).count() >= 3)
            })?;
        }
        Ok(before)
    }

    /// Releases the change of the outcome's cell, and records the checks.
    pub fn run(&mut self, before: Before, outcome: &mut Outcome, log: &File) -> Result<()> {
        let label = self.write_project(&outcome.cell.variant.edits)?;
        if outcome.cell.has_visitors {
            let visited =
                visitors::during(self.site(), || self.release(&before, &label, outcome, log));
            outcome.reads = Some(visited.reads);
            self.rows.extend(visited.rows);
            visited.result?;
        } else {
            self.release(&before, &label, outcome, log)?;
        }
        if outcome.cell.variant.outage.is_some() {
            self.project.end_outage()?;
        }

        let change = outcome.cell.change;
        if outcome.has_failed(Check::Exit)
            || outcome.has_failed(Check::Site)
            || change == Change::Good(Good::MaintenancePage)
        {
            // The site can't list its rows. The next cell checks them.
            return Ok(());
        }
        outcome.record(Check::Rows, self.check_rows());
        if outcome
            .failures
            .iter()
            .all(|failure| failure.check == Check::Cause)
        {
            self.clean_label = match change {
                Change::Bad(change) => (!change.keeps_site()).then_some(before.label),
                Change::Good(_) => outcome.cell.variant.edits.is_empty().then_some(label),
            };
        }
        Ok(())
    }

    fn release(
        &self,
        before: &Before,
        label: &str,
        outcome: &mut Outcome,
        log: &File,
    ) -> Result<()> {
        let start = Instant::now();
        let output = self.server.deploy(self.project.dir())?;
        outcome.deploy_time = start.elapsed();
        save(log, "deploy    # the change", &output)?;
        let deployed = Deployed {
            server: &self.server,
            site: self.site(),
            before,
            label,
            output: &output,
        };
        deployed.judge(outcome);
        for command in [
            "status",
            &format!("stack history {STACK}"),
            &format!("stack ps {STACK}"),
            &format!("service logs --tail 20 {STACK}_{}", self.app.service),
        ] {
            save(log, command, &self.server.clusterctl(command)?)?;
        }
        Ok(())
    }

    fn check_rows(&mut self) -> Result<()> {
        self.rows.extend(self.site().add_row()?);
        self.site().check_rows(&self.rows)
    }

    /// Deploys a version that must work, waits until it serves, and returns its label.
    fn deploy_working(&mut self, edits: &[Edit], log: &File) -> Result<String> {
        let label = self.write_project(edits)?;
        let output = self.server.deploy(self.project.dir())?;
        save(log, "deploy    # the working version", &output)?;
        ensure!(
            output.success(),
            "the working version fails: {}",
            output.stdout.lines().last().unwrap_or_default()
        );
        retry(Instant::now() + START_LIMIT, || {
            self.site().check_page(200, &label)
        })
        .context("the working version doesn't serve")?;
        Ok(label)
    }

    /// Writes the example with these edits and a new label, which it returns.
    fn write_project(&mut self, edits: &[Edit]) -> Result<String> {
        self.labels_used += 1;
        let label = format!("Hello from version {}!", self.labels_used);
        let mut edits = edits.to_vec();
        edits.push(Edit::replace(self.app.page, GREETING, &label));
        self.project.write(&edits)?;
        Ok(label)
    }

    fn site(&self) -> Site<'_> {
        Site {
            app: self.app,
            node: self.server.node(),
        }
    }
}

fn save(mut log: &File, command: &str, output: &Output) -> Result<()> {
    writeln!(log, "$ clusterctl {command}")?;
    writeln!(
        log,
        "{}{}[{}]\n",
        output.stdout, output.stderr, output.status
    )?;
    Ok(())
}
