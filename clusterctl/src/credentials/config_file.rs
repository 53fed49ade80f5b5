//! Docker's `config.json`. Keys that don't concern credentials are kept.

use super::helper;
use anyhow::{Context, Result, ensure};
use api::message;
use api::model::{DEFAULT_REGISTRY, RegistryAuth, registry_at};
use data_encoding::BASE64;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

/// User name with which a helper marks a refresh token.
const TOKEN_USER: &str = "<token>";

/// Logins that replace the user's file.
static GIVEN: OnceLock<Value> = OnceLock::new();

pub struct ConfigFile {
    pub path: PathBuf,
    content: Value,
}

impl ConfigFile {
    /// Makes this process use the result of [`Self::export`] in place of the user's file.
    pub fn replace_by(text: &str) {
        GIVEN.get_or_init(
            || json!({ "auths": serde_json::from_str::<Value>(text).unwrap_or_default()["auths"] }),
        );
    }

    /// Returns a file that has only the logins of these registries, and needs no helper.
    pub fn export(&self, registries: &[String]) -> Result<String> {
        let mut auths = json!({});
        for registry in registries.iter().map(|it| registry_at(it)) {
            let auth = self.get(registry)?;
            let auth = auth.with_context(|| {
                message!("you have no login for {registry}"; "run {command} first" => login(&registry))
            })?;
            auths[registry] = json!({
                "username": auth.username, "password": auth.password,
                "identitytoken": auth.identity_token, "registrytoken": auth.registry_token,
            });
        }
        Ok(json!({ "auths": auths }).to_string())
    }

    /// Reads the user's file. A missing one is empty.
    pub fn read() -> Result<Self> {
        if let Some(content) = GIVEN.get().cloned() {
            return Ok(Self {
                path: PathBuf::new(),
                content,
            });
        }
        let chosen = std::env::var_os("DOCKER_CONFIG").filter(|dir| !dir.is_empty());
        let dir = chosen
            .map(PathBuf::from)
            .or_else(|| Some(std::env::home_dir()?.join(".docker")));
        Self::at(
            dir.context("there is no home folder; set DOCKER_CONFIG")?
                .join("config.json"),
        )
    }

    fn at(path: PathBuf) -> Result<Self> {
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.with_context(|| format!("can't read {}", path.display()))?,
        };
        let invalid = || format!("{} is invalid; repair or remove it", path.display());
        let content: Value = match text.trim_start_matches('\u{feff}').trim_end() {
            "" => json!({}),
            text => serde_json::from_str(text).with_context(invalid)?,
        };
        ensure!(
            content.is_object() && (content["auths"].is_object() || content["auths"].is_null()),
            invalid()
        );
        Ok(Self { path, content })
    }

    /// Returns the registries that the file names.
    pub fn registries(&self) -> BTreeSet<&str> {
        self.entries("auths")
            .chain(self.entries("credHelpers"))
            .map(|(registry, _)| registry)
            .collect()
    }

    pub fn get(&self, registry: &str) -> Result<Option<RegistryAuth>> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut auth = RegistryAuth::default();
        if let Some(name) = self.helper(registry) {
            let found = helper::call(name, "get", key(registry))?.unwrap_or_default();
            if found["Username"] == TOKEN_USER {
                auth.identity_token = text(&found["Secret"]);
            } else {
                (auth.username, auth.password) = (text(&found["Username"]), text(&found["Secret"]));
            }
        } else if let Some(entry) = self.entry("auths", registry) {
            let joined = BASE64.decode(text(&entry["auth"]).as_bytes());
            let joined = joined.with_context(|| {
                format!(
                    "{}: the entry of {registry} is invalid; log in again",
                    self.path.display()
                )
            })?;
            (auth.username, auth.password) = match String::from_utf8_lossy(&joined).split_once(':')
            {
                Some((username, password)) => (username.into(), password.into()),
                None => (text(&entry["username"]), text(&entry["password"])),
            };
            auth.identity_token = text(&entry["identitytoken"]);
            auth.registry_token = text(&entry["registrytoken"]);
        }
        Ok((auth != RegistryAuth::default()).then_some(auth))
    }

    pub fn store(&mut self, registry: &str, username: &str, password: &str) -> Result<()> {
        let entry = match self.helper(registry) {
            Some(name) => {
                let input =
                    json!({ "ServerURL": key(registry), "Username": username, "Secret": password });
                helper::call(name, "store", &input.to_string())?;
                json!({})
            }
            None => json!({ "auth": BASE64.encode(format!("{username}:{password}").as_bytes()) }),
        };
        self.remove_entries(registry);
        self.content["auths"][key(registry)] = entry;
        self.write()
    }

    /// Removes the credentials of a registry. Returns false if there were none.
    pub fn erase(&mut self, registry: &str) -> Result<bool> {
        let erased = self
            .helper(registry)
            .map(|name| helper::call(name, "erase", key(registry)))
            .transpose()?;
        if self.entry("auths", registry).is_none() {
            return Ok(erased.flatten().is_some());
        }
        self.remove_entries(registry);
        self.write().map(|()| true)
    }

    /// Returns the name of the helper that keeps a registry's credentials.
    pub fn helper(&self, registry: &str) -> Option<&str> {
        let name = self
            .entry("credHelpers", registry)
            .unwrap_or(&self.content["credsStore"]);
        name.as_str().filter(|name| !name.is_empty())
    }

    fn entries(&self, section: &str) -> impl Iterator<Item = (&str, &Value)> {
        self.content[section]
            .as_object()
            .into_iter()
            .flatten()
            .map(|(key, entry)| (registry_at(key), entry))
    }

    fn entry(&self, section: &str, registry: &str) -> Option<&Value> {
        self.entries(section)
            .find_map(|(own, entry)| (own == registry).then_some(entry))
    }

    fn remove_entries(&mut self, registry: &str) {
        if let Some(auths) = self.content["auths"].as_object_mut() {
            auths.retain(|key, _| registry_at(key) != registry);
        }
    }

    /// Replaces the file, or the target of a link, with one that only the user can read.
    fn write(&self) -> Result<()> {
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let dir = path.parent().unwrap_or(Path::new("."));
        let replace = || -> io::Result<()> {
            fs::create_dir_all(dir)?;
            let mut file = tempfile::NamedTempFile::new_in(dir)?;
            file.write_all(format!("{:#}\n", self.content).as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            Ok(())
        };
        replace().with_context(|| format!("can't write {}", path.display()))
    }
}

/// Returns the key under which Docker stores a registry's credentials.
fn key(registry: &str) -> &str {
    match registry {
        DEFAULT_REGISTRY => "https://index.docker.io/v1/",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_login_replaces_one_entry_and_keeps_the_rest() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        let read = || ConfigFile::at(path.clone());
        let before = json!({"psFormat": "x", "auths": {"https://r.test/v1/": {"auth": "YTpi"}}});
        fs::write(&path, format!("\u{feff}{before}\r\n")).unwrap();
        assert_eq!(
            read().unwrap().get("r.test").unwrap().unwrap().password,
            "b"
        );
        read().unwrap().store("r.test", "me", "p:w").unwrap();
        assert_eq!(
            read().unwrap().get("r.test").unwrap().unwrap().password,
            "p:w"
        );
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
        assert!(read().unwrap().erase("r.test").unwrap());
        assert_eq!(
            read().unwrap().content,
            json!({"psFormat": "x", "auths": {}})
        );
        for bad in ["{", "[]", r#"{"auths": 1}"#] {
            fs::write(&path, bad).unwrap();
            assert!(read().is_err(), "{bad}");
        }
    }
}
