//! The replication slot that keeps a database's log for its archive. Its name contains the identity of the archive.

use super::server::{Server, Trouble, failed};
use api::message;
use api::model::CopyId;
use repository::archive::{Span, is_id};
use repository::postgres::{LIMIT_MARK_MB, SLOT_PREFIX};
use serde::Deserialize;

/// Amount of log that the slot may keep on any disk. PostgreSQL itself keeps as much.
pub(super) const HELD_BYTES_MIN: u64 = 64 << 20;

/// Newest major version whose files are known to have the layout that we read.
const TESTED_VERSION_MAX: u32 = 19;

/// The state of a server.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Facts {
    /// Milliseconds since the epoch. All commits that were confirmed before this time precede `flushed`.
    pub now: i64,
    /// Position up to which the log is on the disk; absent on a replica.
    pub flushed: Option<u64>,
    /// Our slots, if there are any.
    slots: Option<Vec<Slot>>,
    version: u32,
    allows_slots: bool,
    has_tablespaces: bool,
    /// Libraries that a replay needs, if there are any.
    pub preload: Option<String>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Slot {
    pub archive: String,
    /// First position that it keeps; absent once PostgreSQL has given it up.
    pub position: Option<u64>,
}

pub(super) fn is_of_line(archive: &str, line: CopyId) -> bool {
    is_id(archive) && archive.starts_with(&format!("{:032x}", line.0))
}

impl Facts {
    /// Returns the slot with which the archive of a line can continue, on a disk that has `spare_bytes`.
    pub fn slot(&self, line: CopyId, spare_bytes: u64) -> Option<&Slot> {
        let [only] = self.slots.as_deref()? else {
            return None;
        };
        (only.position.is_some()
            && is_of_line(&only.archive, line)
            && (spare_bytes > 0 || self.held_bytes() <= HELD_BYTES_MIN))
            .then_some(only)
    }

    /// Refuses a server whose volume and log can't give an exact restore.
    pub fn check(&self, server: &Server) -> Result<(), Trouble> {
        let folder = server.folder.path();
        Err(Trouble::Unsuitable(if self.version < 150_000 {
            message!("it has PostgreSQL {}", self.version / 10_000; "upgrade to 15 or later,"; "or remove point_in_time")
        } else if self.flushed.is_none()
            || folder
                .join("patroni.dynamic.json")
                .symlink_metadata()
                .is_ok()
        {
            message!("its database is a replica, or Patroni manages it"; "use dump in x-backup in place of point_in_time")
        } else if !self.allows_slots {
            message!("its database allows no replication slot"; "set wal_level to replica, and max_replication_slots above 0")
        } else if self.has_tablespaces || server.folder.log().is_err() {
            message!("its database keeps a tablespace or pg_wal outside its data folder"; "move those files into that folder,"; "or remove point_in_time")
        } else {
            return Ok(());
        }))
    }

    /// Returns the amount of log that our slots keep.
    pub fn held_bytes(&self) -> u64 {
        let first = self
            .slots
            .iter()
            .flatten()
            .filter_map(|slot| slot.position)
            .min();
        self.flushed
            .zip(first)
            .map_or(0, |(end, first)| end.saturating_sub(first))
    }

    /// Returns the end of a warning about a version that is newer than this program.
    pub fn version_warning(&self) -> Option<String> {
        let major = self.version / 10_000;
        (major > TESTED_VERSION_MAX).then(|| {
            format!("has PostgreSQL {major}, with which this version of clusterd is untested")
        })
    }

    pub fn has_slots(&self) -> bool {
        self.slots.is_some()
    }
}

fn own_slots() -> String {
    format!("pg_replication_slots where slot_name ~ '^{SLOT_PREFIX}[0-9a-f]{{48}}$'")
}

/// Lets the server delete the log that is `archived`, except for its last segment, and returns the server's state.
///
/// With `synchronous_commit = off`, confirmed commits may be only in memory. So if the insert position is ahead of the disk, a
/// synchronous commit of an empty message writes them.
pub(super) async fn advance(server: &Server, archived: Option<&Span>) -> Result<Facts, Trouble> {
    let (own, (archive, end)) = (
        own_slots(),
        archived.map_or(("", 0), |span| (&span.archive, span.end.saturating_sub(1))),
    );
    let position = format!("'{:X}/{:X}'", end >> 32, end & 0xffff_ffff);
    let statements = format!(
        "select pg_replication_slot_advance(slot_name, {position}) from {own}
            and slot_name = '{SLOT_PREFIX}{archive}' and restart_lsn < {position} and wal_status <> 'lost';
        select floor(extract(epoch from now()) * 1000)::bigint as now_ms \\gset
        select current_setting('server_version_num')::int >= 150000 as lists_managers, false as has_own_records \\gset
        \\if :lists_managers
            select exists(select from pg_get_wal_resource_managers() where not rm_builtin) as has_own_records \\gset
        \\endif
        set synchronous_commit = local;
        select pg_logical_emit_message(true, 'clusterd', '')
            where case when not pg_is_in_recovery() then pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn() end;
        select jsonb_build_object(
            'now', :now_ms,
            'flushed', case when not pg_is_in_recovery() then pg_current_wal_flush_lsn() - '0/0' end,
            'slots', (select jsonb_agg(jsonb_build_object(
                'archive', right(slot_name, 48), 'position', case when wal_status <> 'lost' then restart_lsn - '0/0' end)) from {own}),
            'preload', case when :'has_own_records' then current_setting('shared_preload_libraries') end,
            'version', current_setting('server_version_num')::int,
            'allows_slots', current_setting('wal_level') <> 'minimal' and current_setting('max_replication_slots') <> '0',
            'has_tablespaces', exists(select from pg_tablespace where pg_tablespace_location(oid) like '/%'));"
    );
    serde_json::from_str(&server.sql(&statements).await?).map_err(failed)
}

/// Replaces our slots with that of a new archive. After the checkpoint, each base needs only log that the new slot keeps.
pub(super) async fn create(server: &Server, line: CopyId) -> Result<(), Trouble> {
    let statements = format!(
        "select pg_drop_replication_slot(slot_name) from {}; checkpoint;
        select pg_create_physical_replication_slot('{SLOT_PREFIX}{:032x}{:016x}', true);",
        own_slots(),
        line.0,
        rand::random::<u64>()
    );
    server.sql(&statements).await.map(drop)
}

/// Lets the server give up the slot at a quarter of the disk's room, which also works while clusterd is down.
pub(super) async fn limit(server: &Server, room_bytes: u64) -> Result<(), Trouble> {
    let megabytes = ((room_bytes / 4).clamp(HELD_BYTES_MIN, 1 << 40) >> 24) * 16 + LIMIT_MARK_MB;
    server
        .sql(&limit_statement(&megabytes.to_string()))
        .await
        .map(drop)
}

/// Removes our slots and our limit.
pub(super) async fn remove(server: &Server) -> Result<(), Trouble> {
    let statements = format!(
        "select pg_drop_replication_slot(slot_name) from {}; {}",
        own_slots(),
        limit_statement("default")
    );
    server.sql(&statements).await.map(drop)
}

fn limit_statement(value: &str) -> String {
    format!(
        "select 'alter system set max_slot_wal_keep_size = {value}', 'select pg_reload_conf()'
        from pg_size_bytes(current_setting('max_slot_wal_keep_size')) bytes where bytes < 0 or (bytes >> 20) % 16 = {LIMIT_MARK_MB} \\gexec\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_continues_only_with_an_intact_slot_of_its_line_that_fills_no_disk() {
        const END: u64 = 1 << 30;
        for (line, position, spare_bytes, continues) in [
            (1, Some(0), 1, true),
            (2, Some(END), 1, false),
            (1, None, 1, false),
            (1, Some(0), 0, false),
            (1, Some(END - 1), 0, true),
        ] {
            let slots = Some(vec![Slot {
                archive: format!("{line:032x}{:016x}", 9),
                position,
            }]);
            let facts = Facts {
                flushed: Some(END),
                slots,
                ..Facts::default()
            };
            assert_eq!(
                facts.slot(CopyId(1), spare_bytes).is_some(),
                continues,
                "{facts:?}"
            );
        }
    }
}
