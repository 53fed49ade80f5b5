//! Settings for registries on the command line.

use images::{Mirror, PullOptions};
use std::path::PathBuf;

#[derive(Debug, Clone, clap::Args)]
pub struct RegistryArgs {
    /// Mirror to try before a registry, by default before Docker Hub; repeatable
    #[arg(
        long,
        value_name = "[REGISTRY=]URL",
        env = "CLUSTERD_REGISTRY_MIRRORS",
        value_delimiter = ','
    )]
    registry_mirror: Vec<Mirror>,
    /// Registry that may use plain HTTP or an unverified certificate; repeatable
    #[arg(long, value_name = "HOST[:PORT]", env = "CLUSTERD_INSECURE_REGISTRIES", value_delimiter = ',', value_parser = host)]
    insecure_registry: Vec<String>,
    /// Folder with the CA of each private registry, as HOST[:PORT]/ca.crt; repeatable
    #[arg(
        long,
        value_name = "DIR",
        env = "CLUSTERD_CERTS_DIRS",
        value_delimiter = ',',
        default_value = "/etc/clusterd/certs.d,/etc/docker/certs.d"
    )]
    certs_dir: Vec<PathBuf>,
}

impl RegistryArgs {
    pub fn options(&self) -> PullOptions {
        PullOptions {
            mirrors: self.registry_mirror.clone(),
            insecure_registries: self.insecure_registry.clone(),
            certs_dirs: self.certs_dir.clone(),
            ..PullOptions::default()
        }
    }
}

fn host(text: &str) -> Result<String, &'static str> {
    match text.contains(['/', ' ']) {
        true => Err("write HOST[:PORT] as in image names; URLs and subnets are not supported"),
        false => Ok(text.to_owned()),
    }
}
