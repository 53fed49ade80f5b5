//! Executes the instructions of one stage.

mod reporter;
mod run;
mod source;
mod stage;
mod transfer;

pub(crate) use run::is_proxy;
pub(crate) use stage::{Build, State};

use crate::error::{Error, Result};
use crate::files::Writer;
use crate::options::NamedContext;
use dockerfile::{Command, Instruction, Origin, Setting, Transfer};
use stage::{Load, Stage};
use std::path::Path;

pub(crate) fn run_stage(build: &Build<'_>, index: usize, load: Load<'_>) -> Result<State> {
    let (plan, planned) = (build.plan, &build.plan.stages[index]);
    let is_planned = plan.needed.contains(&index);
    let name = (plan.needed.len() > 1 || !is_planned).then_some(planned.name.as_str());
    let (first, total) = (
        plan.steps_before(index) + 1,
        plan.steps_before(plan.stages.len()),
    );
    let position = |number| is_planned.then_some((number, total));
    let step = &build.step(name, position(first), &planned.from.text);
    let started = step.run(|| {
        check_platform(planned.platform.as_deref())?;
        let state = load(&planned.base)?;
        start(Stage {
            build,
            index,
            load,
            step,
            state,
        })
    });
    let mut state = started.map_err(|error| locate(build, &planned.from, &error))?;
    for (number, instruction) in (first + 1..).zip(&planned.instructions) {
        if build.cancel.is_cancelled() {
            return Err(Error::Cancelled);
        }
        let step = &build.step(name, position(number), &instruction.text);
        let mut stage = Stage {
            build,
            index,
            load,
            step,
            state,
        };
        step.run(|| execute(&mut stage, instruction))
            .map_err(|error| locate(build, instruction, &error))?;
        state = stage.state;
    }
    Ok(state)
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
        Error::Exit { code, .. } | Error::OutOfMemory { code } => Some(*code),
        _ => None,
    };
    Error::Dockerfile {
        file: build.options.dockerfile.clone(),
        content: build.text.clone(),
        error: instruction.error(error),
        code,
    }
}

/// Copies a base that is a folder of the client, and executes the ONBUILD instructions of a base image.
fn start(mut stage: Stage<'_, '_>) -> Result<State> {
    let build = stage.build;
    if let Origin::Image(name) = &build.plan.stages[stage.index].base
        && let Some(NamedContext::Folder(folder)) = build.options.context(name)
    {
        let source = source::Source::of_folder(&stage, folder);
        let all = Transfer {
            sources: vec!["/".into()],
            destination: "/".into(),
            unpack: Some(false),
            ..Transfer::default()
        };
        let text = format!("COPY --from={name} / /");
        stage.state = transfer::copy_from(&stage, &text, &all, &source)?;
    }
    let triggers = dockerfile::parse(&stage.state.settings.start_stage().join("\n"));
    let triggers =
        triggers.map_err(|error| format!("the base image has an invalid ONBUILD: {error}"))?;
    let Stage {
        index,
        load,
        step: from,
        mut state,
        ..
    } = stage;
    for trigger in &triggers.instructions {
        let text = format!("ONBUILD {}", trigger.text);
        let step = &build.step(from.step.stage, None, &text);
        let mut stage = Stage {
            build,
            index,
            load,
            step,
            state,
        };
        step.run(|| execute(&mut stage, trigger))
            .map_err(|error| format!("{text}: {error}"))?;
        state = stage.state;
    }
    Ok(state)
}

fn execute(stage: &mut Stage<'_, '_>, instruction: &Instruction) -> Result<()> {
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

fn declare(stage: &mut Stage<'_, '_>, declared: &[(String, Option<String>)]) -> Result<()> {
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
fn create_workdir(stage: &Stage<'_, '_>, text: &str) -> Result<State> {
    let (path, user) = (
        stage.state.settings.absolute("."),
        stage.state.settings.user(),
    );
    stage.add_layer(text, &(&path, "owner", user), &|root| {
        let mut writer = Writer::new(root);
        // A later instruction may create the user.
        writer.owner = transfer::owner(root, user).ok();
        writer
            .create_dirs(Path::new(&path))
            .map(drop)
            .map_err(Error::io("create", &path))
    })
}
