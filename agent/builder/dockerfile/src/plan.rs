//! Groups instructions into stages, and finds the stages that the target needs.

use crate::command::Command;
use crate::error::Error;
use crate::expand::{Scope, Variables};
use crate::mount::{Mount, MountKind};
use crate::parse::{Dockerfile, Instruction};
use std::collections::BTreeSet;

/// Maximum number of stages. The builder gives each one a thread.
const STAGES_MAX: usize = 256;

/// The stages of a build. A stage depends only on earlier ones.
#[derive(Debug)]
pub struct Plan {
    pub stages: Vec<Stage>,
    /// Index of the stage that becomes the image.
    pub target: usize,
    /// Indexes of the target and of all stages that it depends on.
    pub needed: BTreeSet<usize>,
    /// Arguments that are declared before the first FROM.
    pub globals: Scope,
}

#[derive(Debug)]
pub struct Stage {
    /// Name behind AS, or else the index.
    pub name: String,
    pub from: Instruction,
    pub base: Origin,
    pub platform: Option<String>,
    pub instructions: Vec<Instruction>,
}

/// File system that FROM or `--from` names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    Scratch,
    Stage(usize),
    /// An image, or a named context.
    Image(String),
}

/// Input of a plan besides the Dockerfile.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    /// Values of `--build-arg`.
    pub args: &'a Variables,
    /// Name of the stage to build; absent for the last one.
    pub target: Option<&'a str>,
    /// Architecture of the node, such as `amd64`.
    pub architecture: &'a str,
    /// Names of the named contexts. Each replaces the stage with its name.
    pub contexts: &'a [&'a str],
}

impl Plan {
    /// Plans a build.
    pub fn new(file: Dockerfile, inputs: Inputs<'_>) -> Result<Self, Error> {
        let Inputs { args, target, .. } = inputs;
        let mut plan = Self {
            stages: Vec::new(),
            target: 0,
            needed: BTreeSet::new(),
            globals: Scope {
                variables: builtin_args(&file, inputs),
                escape: file.escape,
            },
        };
        for instruction in &file.instructions {
            plan.add(instruction, args)
                .map_err(|problem| instruction.error(problem))?;
        }
        for stage in &mut plan.stages {
            if inputs.contexts.contains(&stage.name.as_str()) {
                stage.base = Origin::Image(stage.name.clone());
                stage.instructions.clear();
            }
        }
        plan.target = plan.find_target(target).map_err(Error::File)?;
        plan.needed.insert(plan.target);
        for index in (0..=plan.target).rev() {
            if plan.needed.contains(&index) {
                plan.needed.extend(plan.dependencies(index)?);
            }
        }
        Ok(plan)
    }

    /// Resolves the value of `--from` in the stage `user`.
    pub fn origin(&self, name: &str, user: usize) -> Result<Origin, String> {
        match name
            .parse::<u16>()
            .ok()
            .map(usize::from)
            .or_else(|| self.find(name, user))
            .or_else(|| self.find(name, self.stages.len()))
        {
            Some(index) if index < user => Ok(Origin::Stage(index)),
            Some(_) => Err(format!(
                "the stage {name} must be defined before the stage that uses it"
            )),
            None if name == "scratch" => Ok(Origin::Scratch),
            None => Ok(Origin::Image(name.into())),
        }
    }

    /// Returns the number of instructions in the needed stages before `index`.
    pub fn steps_before(&self, index: usize) -> usize {
        self.needed
            .range(..index)
            .map(|index| 1 + self.stages[*index].instructions.len())
            .sum()
    }

    /// Returns the paths and patterns that the needed stages read from a named context, or else from the build context.
    /// Leaves out those with variables, whose values may come from a base image.
    pub fn sources(&self, context: Option<&str>) -> Vec<String> {
        let mut sources = Vec::new();
        let literal = |text: &str| self.globals.word(text).ok().filter(|_| !text.contains('$'));
        let stages = self.needed.iter().map(|index| &self.stages[*index]);
        for instruction in stages.flat_map(|stage| &stage.instructions) {
            match &instruction.command {
                Command::Transfer(transfer) if transfer.from.as_deref() == context => {
                    let paths = transfer.sources.iter().filter(|text| !text.contains("://"));
                    sources.extend(paths.filter_map(|text| literal(text)));
                }
                Command::Run(run) => {
                    let mounts = run.mounts.iter();
                    let mounts = mounts.filter_map(|text| Mount::parse(&literal(text)?).ok());
                    let binds = mounts.filter(|mount| {
                        mount.kind == MountKind::Bind && mount.from.as_deref() == context
                    });
                    sources.extend(binds.map(|mount| mount.source));
                }
                _ => {}
            }
        }
        sources
    }

    /// Returns the last stage with this name before the stage `end`.
    fn find(&self, name: &str, end: usize) -> Option<usize> {
        self.stages[..end]
            .iter()
            .rposition(|stage| stage.name.eq_ignore_ascii_case(name))
    }

    fn find_target(&self, target: Option<&str>) -> Result<usize, String> {
        let last = self
            .stages
            .len()
            .checked_sub(1)
            .ok_or("the file has no FROM instruction")?;
        let Some(name) = target else { return Ok(last) };
        self.find(name, last + 1).ok_or_else(|| {
            let names: Vec<&str> = self
                .stages
                .iter()
                .map(|stage| stage.name.as_str())
                .collect();
            format!("there is no stage {name}; use one of: {}", names.join(", "))
        })
    }

    fn add(&mut self, instruction: &Instruction, args: &Variables) -> Result<(), String> {
        let index = self.stages.len();
        match (&instruction.command, self.stages.last_mut()) {
            (Command::From { .. }, _) if index == STAGES_MAX => {
                return Err(format!("the file has more than {STAGES_MAX} stages"));
            }
            (
                Command::From {
                    image,
                    name,
                    platform,
                },
                _,
            ) => {
                let name = name.clone().unwrap_or_else(|| index.to_string());
                let image = self.globals.option(Some(image))?;
                let image = image.ok_or(
                    "the image name is empty; declare its ARG before the first FROM and set it",
                )?;
                self.stages.push(Stage {
                    name,
                    from: instruction.clone(),
                    base: self.origin(&image, index)?,
                    platform: self.globals.option(platform.as_deref())?,
                    instructions: Vec::new(),
                });
            }
            (_, Some(stage)) => stage.instructions.push(instruction.clone()),
            (Command::Arg(declared), None) => {
                for (name, default) in declared {
                    let value = match (args.get(name), default) {
                        (Some(value), _) => value.clone(),
                        (None, Some(default)) => self.globals.word(default)?,
                        (None, None) => continue,
                    };
                    self.globals.variables.insert(name.clone(), value);
                }
            }
            (_, None) => return Err("only ARG may come before the first FROM".into()),
        }
        Ok(())
    }

    /// Returns the stages that a stage names. Those behind a variable or in an ONBUILD trigger are built on first use.
    fn dependencies(&self, index: usize) -> Result<Vec<usize>, Error> {
        let stage = &self.stages[index];
        let mut origins = vec![stage.base.clone()];
        for instruction in &stage.instructions {
            let names: Vec<&str> = match &instruction.command {
                Command::Transfer(transfer) => transfer.from.as_deref().into_iter().collect(),
                Command::Run(run) => {
                    let fields = run.mounts.iter().flat_map(|mount| mount.split(','));
                    fields
                        .filter_map(|field| field.strip_prefix("from="))
                        .collect()
                }
                _ => continue,
            };
            for name in names {
                origins.push(
                    self.origin(name, index)
                        .map_err(|problem| instruction.error(problem))?,
                );
            }
        }
        let stage_of = |origin| match origin {
            Origin::Stage(index) => Some(index),
            _ => None,
        };
        Ok(origins.into_iter().filter_map(stage_of).collect())
    }
}

/// Returns the arguments that exist without a declaration before the first FROM.
fn builtin_args(file: &Dockerfile, inputs: Inputs<'_>) -> Variables {
    let platform = format!("linux/{}", inputs.architecture);
    let values = [
        ("PLATFORM", platform.as_str()),
        ("OS", "linux"),
        ("OSVERSION", ""),
        ("ARCH", inputs.architecture),
        ("VARIANT", ""),
    ];
    let of_side = |side| values.map(|(name, value)| (format!("{side}{name}"), value.to_owned()));
    let mut builtin: Variables = ["BUILD", "TARGET"].into_iter().flat_map(of_side).collect();
    let mut instructions = file.instructions.iter().rev();
    let last = instructions.find_map(|instruction| match &instruction.command {
        Command::From { name, .. } => Some(name.as_deref()),
        _ => None,
    });
    let stage = inputs.target.or(last.flatten()).unwrap_or("default");
    builtin.insert("TARGETSTAGE".into(), stage.into());
    for (name, value) in &mut builtin {
        if let Some(given) = inputs.args.get(name) {
            value.clone_from(given);
        }
    }
    builtin
}
