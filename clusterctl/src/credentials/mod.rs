//! The user's credentials for registries, which `clusterctl` shares with `docker`.
//!
//! Credentials that can't be read cause a warning only, since most images need none.

mod config_file;
mod helper;

pub use config_file::ConfigFile;

use crate::screen;
use anyhow::{Context, Result};
use api::model::{RegistryAuth, ServiceSpec, registry_of};
use data_encoding::BASE64URL;
use docker_types::image::Credentials;
use std::collections::BTreeMap;
use std::io::Read;

/// Option of the commands that deploy.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct RegistryAuthArg {
    /// Let the nodes pull with your credentials; =false sends none and removes the stored ones
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value = "true", default_missing_value = "true", action = clap::ArgAction::Set)]
    with_registry_auth: bool,
}

impl RegistryAuthArg {
    /// Gives each service the credentials for its registry.
    pub fn attach<'a>(self, services: impl IntoIterator<Item = &'a mut ServiceSpec>) {
        let mut known = BTreeMap::new();
        for spec in services {
            let image = &spec.template.container.image;
            let auth = known
                .entry(registry_of(image).to_owned())
                .or_insert_with(|| match self.with_registry_auth {
                    true => for_image(image),
                    false => Some(RegistryAuth::default()),
                });
            spec.registry_auth.clone_from(auth);
        }
    }
}

/// Returns the stored credentials for an image's registry.
pub fn for_image(image: &str) -> Option<RegistryAuth> {
    or_warn(or_warn(ConfigFile::read())?.get(registry_of(image)))?
}

/// Returns the header `X-Registry-Auth`.
pub fn header(auth: Option<RegistryAuth>) -> String {
    encode(&convert(auth))
}

/// Returns the header `X-Registry-Config`, which has the credentials of all registries.
pub fn header_for_build() -> String {
    let mut all = BTreeMap::new();
    if let Some(file) = or_warn(ConfigFile::read()) {
        for registry in file.registries() {
            all.insert(
                registry.to_owned(),
                convert(or_warn(file.get(registry)).flatten()),
            );
        }
    }
    encode(&all)
}

/// Reads a password from standard input, without its line ending.
pub fn password_from_stdin() -> Result<String> {
    let text = std::io::read_to_string(std::io::stdin().take(64 << 10))
        .context("can't read the password")?;
    Ok(text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n'])
        .to_owned())
}

fn convert(auth: Option<RegistryAuth>) -> Credentials {
    let auth = auth.unwrap_or_default();
    Credentials {
        username: auth.username,
        password: auth.password,
        identity_token: auth.identity_token,
        registry_token: auth.registry_token,
        ..Credentials::default()
    }
}

fn encode(value: &impl serde::Serialize) -> String {
    // Credentials consist of texts, which can't fail.
    BASE64URL.encode(&serde_json::to_vec(value).unwrap_or_default())
}

fn or_warn<T>(result: Result<T>) -> Option<T> {
    result
        .inspect_err(|error| screen::warn(format!("continuing without credentials: {error:#}")))
        .ok()
}
