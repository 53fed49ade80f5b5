//! The settings of routes in `clusterctl cluster update` and `inspect`.

use crate::commands::payload::{read_file, read_token};
use crate::output;
use anyhow::{Context, Result, ensure};
use api::model::RouteSettings;
use api::proto::{RouteSettingsChange, StringList};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// Maximum size of the file of `--acme-ca`, in bytes.
const ROOTS_MAX: usize = 64 << 10;

// Options for routes.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Routes (the value \"none\" clears a setting)")]
pub struct RouteArgs {
    /// Order certificates for public names, with this contact; accepts the terms of the CA
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// Directory of the CA [new cluster: Let's Encrypt]
    #[arg(long, value_name = "URL")]
    acme_directory: Option<String>,
    /// Certificates in PEM format to trust for that directory, in place of the system's
    #[arg(long, value_name = "FILE")]
    acme_ca: Option<String>,
    /// Key id of your account at a CA that requires one (external account binding)
    #[arg(long, value_name = "ID")]
    acme_eab_id: Option<String>,
    /// File with the HMAC key of that account, or "-" for standard input
    #[arg(long, value_name = "FILE", requires = "acme_eab_id")]
    acme_eab_key: Option<PathBuf>,
    /// Serve routes only on nodes that meet all of these constraints (node.labels.edge==true); replaces the list
    #[arg(long, value_name = "CONSTRAINT")]
    route_constraint: Vec<String>,
    /// Accept X-Forwarded-For and X-Forwarded-Proto from this address or subnet; replaces the list
    #[arg(long, value_name = "SUBNET", value_delimiter = ',')]
    trusted_proxy: Vec<String>,
    /// Expect the PROXY protocol on connections from this address or subnet; replaces the list
    #[arg(long, value_name = "SUBNET", value_delimiter = ',')]
    proxy_protocol: Vec<String>,
    /// Let the managers serve the dashboard at this URL, to users who log in
    #[arg(long, value_name = "https://NAME")]
    dashboard: Option<String>,
}

fn is_clearing(text: &str) -> bool {
    matches!(text, "" | "none")
}

impl RouteArgs {
    /// Returns the requested change, or `None` without an option.
    ///
    /// # Errors
    /// If the file of `--acme-ca` can't be read.
    pub fn change(self) -> Result<Option<RouteSettingsChange>> {
        let text = |given: Option<String>| {
            given.map(|text| {
                if is_clearing(&text) {
                    String::new()
                } else {
                    text
                }
            })
        };
        let list = |mut values: Vec<String>| {
            let is_given = !values.is_empty();
            values.retain(|text| !is_clearing(text));
            is_given.then_some(StringList { values })
        };
        let roots = text(self.acme_ca).map(|path| match path.as_str() {
            "" => Ok(String::new()),
            path => roots(Path::new(path)).with_context(|| format!("--acme-ca: can't read {path}")),
        });
        let change = RouteSettingsChange {
            acme_email: text(self.acme_email),
            acme_directory: text(self.acme_directory),
            acme_ca_pem: roots.transpose()?,
            constraints: list(self.route_constraint),
            trusted_proxies: list(self.trusted_proxy),
            dashboard: text(self.dashboard),
            proxy_protocol: list(self.proxy_protocol),
            acme_eab_id: text(self.acme_eab_id),
            acme_eab_key: self
                .acme_eab_key
                .map(|file| read_token(&file))
                .transpose()?,
        };
        Ok(Some(change).filter(|change| *change != RouteSettingsChange::default()))
    }
}

fn roots(path: &Path) -> Result<String> {
    let bytes = read_file(path, ROOTS_MAX)?;
    ensure!(
        (1..=ROOTS_MAX).contains(&bytes.len()),
        "it is empty, or larger than {} KiB",
        ROOTS_MAX >> 10
    );
    String::from_utf8(bytes)
        .ok()
        .context("it is not in PEM format")
}

/// The settings as `cluster inspect --format json` prints them.
#[derive(Serialize)]
pub struct Shown {
    acme_email: String,
    acme_directory: String,
    /// True if the directory has its own roots.
    acme_ca: bool,
    constraints: Vec<String>,
    trusted_proxies: Vec<String>,
    proxy_protocol: Vec<String>,
    dashboard: Option<String>,
}

impl From<RouteSettings> for Shown {
    fn from(settings: RouteSettings) -> Self {
        Self {
            acme_directory: settings.directory().into(),
            acme_email: settings.acme_email,
            acme_ca: !settings.acme_ca_pem.is_empty(),
            constraints: settings
                .constraints
                .iter()
                .map(ToString::to_string)
                .collect(),
            trusted_proxies: settings.trusted_proxies,
            proxy_protocol: settings.proxy_protocol,
            dashboard: settings.dashboard.map(|route| route.url()),
        }
    }
}

impl Shown {
    /// Returns the names and values for people.
    pub fn lines(&self, has_strict_workers: bool) -> [(&'static str, String); 4] {
        let or = |text: String, default: &str| {
            if text.is_empty() {
                default.into()
            } else {
                text
            }
        };
        let roots = if self.acme_ca { " (own roots)" } else { "" };
        let acme = match self.acme_email.as_str() {
            "" => format!("off; directory {}{roots}", self.acme_directory),
            email => format!("{email} at {}{roots}", self.acme_directory),
        };
        let nodes = if has_strict_workers {
            "managers"
        } else {
            "all"
        };
        let balancers = match output::join(&self.proxy_protocol).as_str() {
            "" => String::new(),
            subnets => format!("; PROXY protocol from {subnets}"),
        };
        [
            ("ACME", acme),
            ("Route nodes", or(output::join(&self.constraints), nodes)),
            (
                "Proxies",
                format!(
                    "{} trusted{balancers}",
                    or(output::join(&self.trusted_proxies), "none")
                ),
            ),
            (
                "Dashboard",
                or(output::join(&self.dashboard), "not published"),
            ),
        ]
    }
}
