//! The steps of a history. Each names its objects, so any step can be dropped without changing the others.

use super::file::{Edit, MOVED_IMAGE, Setting};
use api::model::is_folder;
use std::fmt;

/// One action of the user, or the loss of a node.
#[derive(Debug, Clone)]
pub enum Step {
    /// Edits the file of a stack, and deploys it.
    Deploy {
        stack: &'static str,
        edits: Vec<Edit>,
        /// Service that gets an image that no node gets, in this release only.
        broken: Option<String>,
    },
    /// `stack rollback`.
    Rollback {
        stack: &'static str,
        /// It comes before the nodes have collected the files that the last change has left.
        is_prompt: bool,
    },
    RemoveStack(&'static str),
    /// `service update`.
    Update(String, Setting),
    /// `service rollback`.
    Revert(String),
    Scale(String, u32),
    RemoveService(String),
    /// `service run`. The command lasts for a night.
    Command(String),
    /// A node is lost for some minutes, and returns with its files.
    Lose(usize),
    /// Gives these nodes the label `disk=slow`, and takes it from the others.
    Label(Vec<usize>),
    /// Drains some nodes, and activates them again.
    Drain(Vec<usize>),
    /// `volume move`.
    Move(String, usize),
    /// `volume restore` of the last snapshot, optionally to a node.
    Restore(String, Option<usize>),
    /// `volume rm` of each volume of a stack that no service mounts.
    RemoveVolumes(&'static str),
    /// `volume restore` of the newest copy in the bins of each volume of a stack.
    Undelete(&'static str),
}

impl Step {
    /// Returns the names under which a run counts the step.
    pub fn kinds(&self) -> Vec<&'static str> {
        vec![match self {
            Self::Deploy { edits, broken, .. } => {
                let broken = broken.as_ref().map(|_| "step: bad release");
                return edits.iter().map(kind_of).chain(broken).collect();
            }
            Self::Rollback { .. } => "step: roll a stack back",
            Self::RemoveStack(_) => "step: remove a stack",
            Self::Update(..) => "step: update by hand",
            Self::Revert(_) => "step: roll a service back",
            Self::Scale(..) => "step: scale",
            Self::RemoveService(_) => "step: remove a service by hand",
            Self::Command(_) => "step: run a command",
            Self::Lose(_) => "step: lose a node",
            Self::Label(_) => "step: label nodes",
            Self::Drain(_) => "step: drain nodes",
            Self::Move(..) => "step: move a volume",
            Self::Restore(..) => "step: restore a volume",
            Self::RemoveVolumes(_) => "step: move volumes to the bin",
            Self::Undelete(_) => "step: restore from the bin",
        }]
    }
}

fn kind_of(edit: &Edit) -> &'static str {
    match edit {
        Edit::AddService(..) => "edit: add a service",
        Edit::RemoveService(_) => "edit: remove a service",
        Edit::RenameService(..) => "edit: rename a service",
        Edit::RenameData(old, _) if is_folder(old) => "edit: rename a folder",
        Edit::RenameData(..) => "edit: rename a volume",
        Edit::Set(_, Setting::Image(image)) if image == MOVED_IMAGE => {
            "edit: move an image's volume"
        }
        Edit::Set(_, Setting::Image(_)) => "edit: change an image",
        Edit::Set(service, Setting::Mount(_, mount)) => match &mount.source {
            None => "edit: mount an anonymous volume",
            Some(it) if is_folder(it) => "edit: mount a folder",
            Some(it) if stack_of(it) == stack_of(service) => "edit: mount a volume",
            Some(_) => "edit: mount a volume of the other stack",
        },
        Edit::Set(_, Setting::Unmount(_)) => "edit: remove a mount",
        Edit::Set(_, Setting::Constraint(_)) => "edit: change a constraint",
        Edit::Replicas(..) => "edit: change the replicas",
        Edit::Policy(..) => "edit: change a policy",
    }
}

/// Returns the stack in the name of a service or a volume.
pub fn stack_of(name: &str) -> &str {
    name.split_once('_').map_or(name, |(stack, _)| stack)
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deploy {
                stack,
                edits,
                broken,
            } => {
                write!(f, "deploy {stack}")?;
                edits.iter().try_for_each(|edit| write!(f, "; {edit}"))?;
                let mut broken = broken.iter();
                broken.try_for_each(|name| write!(f, "; no node gets the image of {name}"))
            }
            Self::Rollback { stack, is_prompt } => {
                let when = if *is_prompt { " at once" } else { "" };
                write!(f, "roll {stack} back{when}")
            }
            Self::RemoveStack(stack) => write!(f, "remove the stack {stack}"),
            Self::Update(name, setting) => write!(f, "give {name} {setting} by hand"),
            Self::Revert(name) => write!(f, "roll the service {name} back"),
            Self::Scale(name, count) => write!(f, "scale {name} to {count}"),
            Self::RemoveService(name) => write!(f, "remove {name} by hand"),
            Self::Command(name) => write!(f, "run a command of {name}"),
            Self::Lose(node) => write!(f, "lose node{} for some minutes", node + 1),
            Self::Label(nodes) => write!(f, "label only {:?} as slow", hostnames(nodes)),
            Self::Drain(nodes) => write!(f, "drain and activate {:?}", hostnames(nodes)),
            Self::Move(name, node) => write!(f, "move {name} to node{}", node + 1),
            Self::RemoveVolumes(stack) => write!(f, "remove the unused volumes of {stack}"),
            Self::Undelete(stack) => write!(f, "restore the volumes of {stack} from the bin"),
            Self::Restore(name, None) => write!(f, "restore {name}"),
            Self::Restore(name, Some(node)) => write!(f, "restore {name} to node{}", node + 1),
        }
    }
}

/// Returns the names of the nodes with these indexes.
pub fn hostnames(nodes: &[usize]) -> Vec<String> {
    Vec::from_iter(nodes.iter().map(|node| format!("node{}", node + 1)))
}
