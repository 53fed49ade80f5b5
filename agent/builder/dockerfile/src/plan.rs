//! Groups instructions into stages, and finds the stages that the target needs.

use crate::command::Command;
use crate::error::Error;
use crate::expand::{Scope, Variables};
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
    Image(String),
}

impl Plan {
    /// Plans a build with the values of `--build-arg`, on a node with an architecture such as `amd64`.
    pub fn new(
        file: Dockerfile,
        args: &Variables,
        target: Option<&str>,
        architecture: &str,
    ) -> Result<Self, Error> {
        let mut plan = Self {
            stages: Vec::new(),
            target: 0,
            needed: BTreeSet::new(),
            globals: Scope {
                variables: platform_args(architecture),
                escape: file.escape,
            },
        };
        for instruction in &file.instructions {
            plan.add(instruction, args)
                .map_err(|problem| instruction.error(problem))?;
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
            .or_else(|| self.find(name))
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

    fn find(&self, name: &str) -> Option<usize> {
        self.stages
            .iter()
            .position(|stage| stage.name.eq_ignore_ascii_case(name))
    }

    fn find_target(&self, target: Option<&str>) -> Result<usize, String> {
        let last = self
            .stages
            .len()
            .checked_sub(1)
            .ok_or("the file has no FROM instruction")?;
        let Some(name) = target else { return Ok(last) };
        self.find(name).ok_or_else(|| {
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
                if self.find(&name).is_some() {
                    return Err(format!("another stage is named {name}; rename one of them"));
                }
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

fn platform_args(architecture: &str) -> Variables {
    let platform = format!("linux/{architecture}");
    let values = [
        ("PLATFORM", platform.as_str()),
        ("OS", "linux"),
        ("ARCH", architecture),
        ("VARIANT", ""),
    ];
    let of_side = |side| values.map(|(name, value)| (format!("{side}{name}"), value.to_owned()));
    ["BUILD", "TARGET"].into_iter().flat_map(of_side).collect()
}
