//! Executes the instructions of one stage.

mod output;
mod run;
mod source;
mod stage;
mod transfer;

pub(crate) use run::is_proxy;
pub(crate) use stage::{Build, State};

use crate::error::{Error, Result};
use crate::files::Writer;
use dockerfile::{Command, Instruction, Setting};
use output::Output;
use stage::{Load, Stage};
use std::path::Path;

pub(crate) fn run_stage(build: &Build<'_>, index: usize, load: Load<'_>) -> Result<State> {
    let (plan, planned) = (build.plan, &build.plan.stages[index]);
    let output = Output::new(build.host, (plan.needed.len() > 1).then_some(&planned.name));
    let (first, total) = (
        plan.steps_before(index) + 1,
        plan.steps_before(plan.stages.len()),
    );
    let announce = |number: usize, instruction: &Instruction| match plan.needed.contains(&index) {
        true => output.line(&format!("Step {number}/{total} : {}", instruction.text)),
        false => output.line(&format!("Step of {} : {}", planned.name, instruction.text)),
    };
    let start = || -> Result<_> {
        announce(first, &planned.from);
        check_platform(planned.platform.as_deref())?;
        let mut stage = Stage {
            build,
            index,
            load,
            output: &output,
            state: load(&planned.base)?,
        };
        run_triggers(&mut stage)?;
        Ok(stage)
    };
    let mut stage = start().map_err(|error| locate(build, &planned.from, &error))?;
    for (number, instruction) in (first + 1..).zip(&planned.instructions) {
        if build.cancel.is_cancelled() {
            return Err(Error::Cancelled);
        }
        announce(number, instruction);
        execute(&mut stage, instruction).map_err(|error| locate(build, instruction, &error))?;
    }
    Ok(stage.state)
}

/// Refuses a platform other than the node's.
pub(crate) fn check_platform(platform: Option<&str>) -> Result<()> {
    let Some(platform) = platform else {
        return Ok(());
    };
    let own = images::Platform::host().architecture;
    match platform.split('/').find(|part| *part != "linux") {
        Some(other) if other != own && other != std::env::consts::ARCH => {
            Err(format!("this node is linux/{own} and can't build for {platform}; build on a node of that platform").into())
        }
        _ => Ok(()),
    }
}

/// Adds the failed instruction to an error.
fn locate(build: &Build<'_>, instruction: &Instruction, error: &Error) -> Error {
    let code = match error {
        Error::Exit(code) => Some(*code),
        _ => None,
    };
    Error::Dockerfile {
        file: build.options.dockerfile.clone(),
        error: instruction.error(error),
        code,
    }
}

/// Executes the ONBUILD instructions of the base image.
fn run_triggers(stage: &mut Stage<'_>) -> Result<()> {
    let triggers = dockerfile::parse(&stage.state.settings.start_stage().join("\n"));
    let triggers =
        triggers.map_err(|error| format!("the base image has an invalid ONBUILD: {error}"))?;
    for trigger in &triggers.instructions {
        stage.output.line(&format!("ONBUILD {}", trigger.text));
        execute(stage, trigger).map_err(|error| format!("ONBUILD {}: {error}", trigger.text))?;
    }
    Ok(())
}

fn execute(stage: &mut Stage<'_>, instruction: &Instruction) -> Result<()> {
    let text = &instruction.text;
    match &instruction.command {
        Command::From { .. } => return Err(Error::Invalid("FROM can't be a trigger".into())),
        Command::Run(run) => stage.state = run::execute(stage, text, run)?,
        Command::Transfer(transfer) => stage.state = transfer::execute(stage, text, transfer)?,
        Command::Arg(declared) => declare(stage, declared)?,
        Command::Set(setting) => {
            stage.state.settings.apply(setting)?;
            match setting {
                Setting::Workdir(_) => stage.state = create_workdir(stage, text)?,
                _ => stage.state.settings.record(text, None),
            }
        }
    }
    Ok(())
}

fn declare(stage: &mut Stage<'_>, declared: &[(String, Option<String>)]) -> Result<()> {
    let settings = &mut stage.state.settings;
    for (name, default) in declared {
        let value = match (stage.build.options.args.get(name), default) {
            (Some(value), _) => Some(value.clone()),
            (None, Some(default)) => Some(settings.scope().word(default)?),
            (None, None) => stage.build.plan.globals.variables.get(name).cloned(),
        };
        settings
            .args
            .extend(value.map(|value| (name.clone(), value)));
    }
    Ok(())
}

/// Creates the working directory. New folders belong to the current user, as with BuildKit.
fn create_workdir(stage: &Stage<'_>, text: &str) -> Result<State> {
    let (path, user) = (
        stage.state.settings.absolute("."),
        stage.state.settings.user(),
    );
    stage.add_layer(text, &(&path, user), &|root| {
        let mut writer = Writer::new(root);
        // A later instruction may create the user.
        writer.owner = images::resolve_user(root, user)
            .ok()
            .map(|user| (user.uid, user.gid));
        writer
            .create_dirs(Path::new(&path))
            .map(drop)
            .map_err(Error::io("create", &path))
    })
}
