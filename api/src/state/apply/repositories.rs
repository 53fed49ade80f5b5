//! Operations on repositories.

use super::{Outcome, Run, missing, refuse, same_revision};
use crate::message;
use crate::model::{KeptPolicy, Repository, Stack, data_title};
use crate::state::{ErrorKind, State};
use std::sync::Arc;

impl State {
    /// Returns the schedules and restores that need a repository.
    #[must_use]
    pub fn repository_users(&self, name: &str) -> Vec<String> {
        let is_idle = |volume: &str| {
            self.record::<KeptPolicy>(volume).is_some() && self.writers_of(volume).next().is_none()
        };
        let policies = self.all_policies().filter(|(volume, _)| !is_idle(volume));
        let scheduled = policies
            .filter(|(_, policy)| {
                policy
                    .backup
                    .as_ref()
                    .is_some_and(|to| to.repository == name)
            })
            .map(|(volume, _)| format!("volume {volume}"));
        let restored = self
            .volumes
            .values()
            .filter(|volume| {
                volume
                    .restoring()
                    .is_some_and(|from| from.repository == name)
            })
            .map(|volume| format!("the restore of {}", data_title(&volume.name)));
        let schedule = self.cluster().and_then(|it| it.recovery.schedule.as_ref());
        let of_state = schedule.filter(|it| it.repository == name);
        let of_state = of_state.map(|_| crate::model::Command::backup_schedule().to_string());
        scheduled.chain(restored).chain(of_state).collect()
    }
}

impl Run<'_> {
    pub(super) fn put_repository(&mut self, mut repository: Repository) -> Outcome {
        let name = repository.name.clone();
        let old = self.state.repositories.get(name.as_str());
        let old = old.map(|old| old.meta);
        same_revision(
            &format!("repository {name}"),
            old.unwrap_or_default().revision,
            repository.meta.revision,
        )?;
        repository.meta = old.map_or_else(|| self.new_meta(), |old| self.changed_meta(old));
        let event = self.state.set_repository(&name, Some(Arc::new(repository)));
        self.events.push(event);
        Ok(())
    }

    pub(super) fn remove_repository(&mut self, name: &str) -> Outcome {
        if !self.state.repositories.contains_key(name) {
            return Err(missing("repository", name));
        }
        if let Some(user) = self.state.repository_users(name).first() {
            let message = format!("repository {name} is in use by {user}");
            return refuse(ErrorKind::InUse, message);
        }
        let event = self.state.set_repository(name, None);
        self.events.push(event);
        Ok(())
    }

    /// Refuses a stack whose backups would go nowhere.
    pub(super) fn check_repositories(&self, stack: &Stack) -> Outcome {
        let unknown = stack.policies.iter().find_map(|(volume, policy)| {
            let name = policy.backup.as_ref()?.repository.as_str();
            (!self.state.repositories.contains_key(name)).then_some((volume, name))
        });
        let Some((volume, name)) = unknown else {
            return Ok(());
        };
        refuse(
            ErrorKind::NotFound,
            message!(
                "volume {volume}: x-backup: no repository {name:?}";
                "see {command}," => repository_ls();
                "or run {command}" => repository_create(&name)
            ),
        )
    }
}
