//! Containers, images, builds and the `docker` command.

mod docker_containers;
mod docker_images;
mod docker_networks;
mod docker_swarm;
mod docker_tasks;
mod exec_and_logs;
mod image_build;
mod image_distribution;
mod remote;
mod settings;
