//! Creation and removal of volumes, with their events. The agent's [`agent::shared::Volumes`] stores them.

use crate::{Engine, Result, names};
use agent::shared::{ANONYMOUS_LABEL, Removal, VolumeError, VolumeInfo, VolumeRecord};
use api::model::Labels;

/// These methods block.
impl Engine {
    /// Creates a volume unless it exists, and returns its name. An anonymous one gets a random name.
    pub fn create_volume(
        &self,
        name: Option<&str>,
        mut labels: Labels,
        plugin: String,
        driver_opts: Labels,
    ) -> Result<String> {
        if name.is_none() {
            labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
        }
        let name = name.map_or_else(names::random_id, str::to_owned);
        let record = VolumeRecord {
            created_at: rpc::now().0,
            labels,
            driver_opts,
            plugin,
            is_of_service: Some(false),
            ..VolumeRecord::default()
        };
        if self.volumes().create(&name, &record)? {
            self.publish_volume("create", &name, self.volumes().record(&name));
        }
        Ok(name)
    }

    pub(crate) fn publish_volume(&self, action: &str, name: &str, record: Option<VolumeRecord>) {
        let record = record.unwrap_or_default();
        self.events()
            .publish("volume", action, name, &[("driver", record.driver())]);
    }

    pub fn volume(&self, name: &str) -> Result<VolumeInfo> {
        let found = match self.volumes().list_without_sizes(&[name.to_owned()]).pop() {
            None => self.volumes().find_in_plugins(name)?,
            found => found,
        };
        Ok(found.ok_or_else(|| VolumeError::NotFound(name.to_owned()))?)
    }

    /// Removes a volume that no container or task uses, and returns the freed bytes. With `force`, the node forgets a volume
    /// whose plugin doesn't run.
    pub fn remove_volume(&self, name: &str, force: bool) -> Result<u64> {
        let record = self.volumes().record(name);
        let removal = if force {
            Removal::Forced
        } else {
            Removal::Usual
        };
        let size = self.volumes().remove_volume(name, removal)?.size;
        self.publish_volume("destroy", name, record);
        Ok(size.unwrap_or(0))
    }
}
