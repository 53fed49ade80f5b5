//! The user's named hosts, in `~/.config/clusterctl/contexts.json`.

mod failover;
mod target;

pub use target::{Reach, Target};

use crate::host::{DEFAULT_HOST, Host};
use anyhow::{Context, Result, bail, ensure};
use api::message;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use target::Known;

/// Context of this machine's clusterd, which always exists.
pub const DEFAULT_NAME: &str = "default";
const FILE: &str = "contexts.json";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Contexts {
    current: Option<String>,
    pub hosts: BTreeMap<String, String>,
    /// Earlier releases read only `hosts`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    known: BTreeMap<String, Known>,
}

/// Returns the cluster to connect to: of `--context` or `--host`, else of `CLUSTERCTL_HOST`, else of the current context.
pub fn choose(host: Option<String>, context: Option<&str>, reach: Reach) -> Result<Target> {
    match (host, context) {
        (Some(host), None) => Ok(Target::of_host(&host)),
        (host @ Some(_), Some(_)) if host != std::env::var("CLUSTERCTL_HOST").ok() => {
            bail!("give either --host or --context")
        }
        (_, context) => {
            let contexts = Contexts::load()?;
            contexts.target(context.unwrap_or(contexts.current()), reach)
        }
    }
}

fn folder() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")))?;
    Some(config.join("clusterctl"))
}

impl Contexts {
    pub fn load() -> Result<Self> {
        let Some(path) = folder()
            .map(|folder| folder.join(FILE))
            .filter(|path| path.exists())
        else {
            return Ok(Self::default());
        };
        let text =
            fs::read_to_string(&path).with_context(|| format!("can't read {}", path.display()))?;
        serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .with_context(|| format!("{} is invalid; correct or remove it", path.display()))
    }

    /// Changes the file as a whole or not at all, one process at a time.
    pub fn change(edit: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let folder =
            folder().context("there is no folder for contexts; set HOME or XDG_CONFIG_HOME")?;
        let failed = || format!("can't write to {}", folder.display());
        let lock = fs::create_dir_all(&folder)
            .and_then(|()| File::create(folder.join("lock")))
            .with_context(failed)?;
        lock.lock().with_context(failed)?;
        let mut contexts = Self::load()?;
        edit(&mut contexts)?;
        let write = || -> io::Result<()> {
            let text = serde_json::to_string_pretty(&contexts)? + "\n";
            support::atomic_file::write(&folder.join(FILE), text.as_bytes())
        };
        write().with_context(failed)
    }

    pub fn current(&self) -> &str {
        self.current.as_deref().unwrap_or(DEFAULT_NAME)
    }

    fn host(&self, name: &str) -> Result<&str> {
        match self.hosts.get(name) {
            _ if name == DEFAULT_NAME => Ok(DEFAULT_HOST),
            Some(host) => Ok(host),
            None => bail!(message!("no context {name:?}"; "see {command}" => context_ls())),
        }
    }

    pub fn target(&self, name: &str, reach: Reach) -> Result<Target> {
        Ok(Target {
            context: Some(name.to_owned()),
            host: self.host(name)?.to_owned(),
            known: self.known.get(name).cloned().unwrap_or_default(),
            reach,
        })
    }

    fn check_new_name(&self, name: &str) -> Result<()> {
        let is_valid = name.starts_with(char::is_alphanumeric)
            && name
                .chars()
                .all(|c| c.is_alphanumeric() || "-_.".contains(c));
        ensure!(
            is_valid,
            "invalid context name {name:?}: use letters, digits, -, _ and ."
        );
        ensure!(
            self.host(name).is_err(),
            "context {name} exists already; choose another name"
        );
        Ok(())
    }

    pub fn create(&mut self, name: &str, hosts: &[String]) -> Result<()> {
        self.check_new_name(name)?;
        hosts
            .iter()
            .try_for_each(|host| Host::parse(host).map(drop))?;
        let (first, others) = hosts.split_first().context("give a host")?;
        self.set(name, first, others.to_vec());
        Ok(())
    }

    /// Gives a context other hosts. It forgets what it has learned.
    pub fn set(&mut self, name: &str, host: &str, others: Vec<String>) {
        self.hosts.insert(name.to_owned(), host.to_owned());
        self.known.insert(name.to_owned(), Known::of(others));
    }

    /// Returns the name for the context of a new cluster whose machines are `hosts`.
    ///
    /// Without `wanted`, that is the name of a context of one of these hosts, or else a free name that starts with `stem`.
    pub fn name_for(&self, wanted: Option<&str>, stem: &str, hosts: &[String]) -> Result<String> {
        let mut own = self.hosts.iter().filter(|(_, host)| hosts.contains(host));
        if let Some((name, _)) = own.find(|(name, _)| wanted.is_none_or(|wanted| wanted == *name)) {
            return Ok(name.clone());
        }
        let mut name = wanted.unwrap_or(stem).to_owned();
        let mut number = 1;
        while wanted.is_none() && self.host(&name).is_ok() {
            number += 1;
            name = format!("{stem}-{number}");
        }
        self.check_new_name(&name).map(|()| name)
    }

    /// Points the contexts of the hosts `from` to the host `to`, and returns their names.
    pub fn repoint(&mut self, from: &[String], to: &str) -> Vec<String> {
        let mut names = Vec::new();
        for (name, host) in &mut self.hosts {
            if from.contains(host) {
                to.clone_into(host);
                self.known.entry(name.clone()).or_default().rename(from);
                names.push(name.clone());
            }
        }
        names
    }

    pub fn select(&mut self, name: &str) -> Result<()> {
        self.host(name)?;
        self.current = Some(name.to_owned());
        Ok(())
    }

    pub fn remove(&mut self, name: &str) -> Result<()> {
        self.host(name)?;
        ensure!(name != DEFAULT_NAME, "the default context can't be removed");
        ensure!(
            name != self.current(),
            message!("context {name} is in use"; "first run {command}" => context_use("default"))
        );
        self.hosts.remove(name);
        self.known.remove(name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cluster_takes_no_context_of_another() {
        let mut contexts = Contexts::default();
        contexts.create("web", &["ssh://old".into()]).unwrap();
        contexts.create("mine", &["ssh://b".into()]).unwrap();
        let name = |wanted, host: &str| contexts.name_for(wanted, "web", &[host.to_owned()]).ok();
        assert_eq!(name(None, "ssh://a").unwrap(), "web-2");
        assert_eq!(name(None, "ssh://b").unwrap(), "mine");
        assert_eq!(name(Some("mine"), "ssh://b").unwrap(), "mine");
        assert_eq!(name(Some("new"), "ssh://b").unwrap(), "new");
        for taken in ["web", "default", "a b"] {
            assert_eq!(name(Some(taken), "ssh://a"), None);
        }
    }
}
