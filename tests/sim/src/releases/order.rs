//! The checks that hold at each moment of a release.

use super::file::{DATABASE, FRONT, File, JOB, SCHEDULED, Version, WEB};
use super::world::World;
use crate::edits::{Checked, fault};
use api::model::{ReleasePhase, Task};

/// The change that the user has asked for.
#[derive(Debug, Clone, Copy)]
pub struct Goal {
    pub file: File,
    pub is_rollback: bool,
    /// The request has interrupted an automatic rollback, whose tasks go on starting.
    pub overtakes_return: bool,
}

impl World {
    /// Checks a task whose container starts, and records its version.
    pub fn check_start(&mut self, task: &Task, version: Version) -> Checked {
        let Goal {
            file,
            is_rollback,
            overtakes_return,
        } = self.goal;
        let name = task.name();
        let service = &*task.service_name;
        let wanted = file.version_of(service);
        let last = (self.last_started).insert((service.into(), task.slot), version);
        if last != Some(version) {
            self.note(format!("{name} starts with version {version}"));
        }
        self.check_background_start(task, version)?;
        // A web server needs no database, and a scheduled job starts at its own times.
        if service == FRONT || service == SCHEDULED {
            return Ok(());
        }
        // A service that stays for its data restarts beside the earlier versions of the others.
        if self
            .newest()
            .is_some_and(|release| release.returned().is_some())
        {
            return Ok(());
        }
        let switched_at = self.phases.range(ReleasePhase::Switching..).next();
        if switched_at.is_none_or(|(_, at)| task.meta.created_at < *at) {
            return Ok(());
        }
        if is_rollback && service != JOB && last == Some(wanted) && version != wanted {
            let text = format!("{name} has had version {wanted}, and starts with {version} again");
            return fault(
                "a rollback never returns to the version that it leaves",
                text,
            );
        }
        if version != wanted || last == Some(wanted) || (is_rollback && overtakes_return) {
            return Ok(());
        }
        // An update doesn't wait for a dependency that fails meanwhile.
        if self.has_rebooted {
            return Ok(());
        }
        for member in file.needs(service) {
            let mut ready = self.containers.values().filter(|own| own.listens());
            if !ready.any(|own| own.service == member && own.version == file.version_of(member)) {
                let check = match is_rollback {
                    true => "a rollback keeps the start order",
                    false => "a deploy keeps the start order",
                };
                return fault(check, format!("{name} starts before {member} is ready"));
            }
            if is_rollback {
                self.count("check: a rollback kept the start order");
            }
        }
        Ok(())
    }

    /// Checks the applications that are connected to a database which this rollback has restored.
    pub fn check_writers(&self) -> Checked {
        let file = self.goal.file;
        if !self.restored.contains(DATABASE) || !file.needs(WEB).all(|name| self.listens(name)) {
            return Ok(());
        }
        let mut writers = (self.containers.values()).filter(|own| own.service == WEB);
        match writers.find(|own| own.listens() && self.files[&own.version].format != file.format) {
            Some(own) => fault(
                "nothing writes into restored data in the format that is left",
                format!("version {} writes into the restored database", own.version),
            ),
            None => Ok(()),
        }
    }
}
