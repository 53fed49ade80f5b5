//! Compose files, services, jobs and releases.

mod availability;
mod causes;
mod compose_files;
mod examples;
mod handover;
mod members;
mod one_off;
mod outage;
mod project_folder;
mod releases;
mod scheduled_jobs;
mod secrets;
mod sources;
mod stacks;
mod update_waits;
mod updates;
mod way_back;
