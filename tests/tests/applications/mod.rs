//! Compose files, services, jobs and releases.

mod assets;
mod automatic_rollback;
mod availability;
mod builds;
mod causes;
mod compose_files;
mod examples;
mod handover;
mod helpers;
mod members;
mod one_off;
mod outage;
mod partial;
mod project_folder;
mod refused_commits;
mod releases;
mod scheduled_jobs;
mod secrets;
mod sources;
mod stacks;
mod stops;
mod uncovered;
mod update_waits;
mod updates;
mod uploads;
mod verdicts;
