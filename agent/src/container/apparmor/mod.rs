//! AppArmor profile of a container's processes.
//!
//! Without a profile, those of the node attach by path to programs in the container, such as `/usr/sbin/mysqld`. So a container
//! that names none gets `default.profile`, unless it is privileged.

mod kernel;

pub(super) use kernel::loaded_profiles;

use super::input::ContainerError;
use api::model::ContainerSpec;

/// Name in `default.profile`.
const DEFAULT: &str = "clusterd-default";
/// Name of Docker's default profile, which stands for ours.
const DOCKERS_DEFAULT: &str = "docker-default";
const SETTING: &str = "security_opt apparmor";

/// Profile that a container's settings select.
#[derive(Debug, PartialEq, Eq)]
enum Selected<'a> {
    Unconfined,
    Default,
    Named(&'a str),
}

fn selected(spec: &ContainerSpec) -> Selected<'_> {
    match spec.security.apparmor.as_deref().unwrap_or_default() {
        "unconfined" => Selected::Unconfined,
        "" if spec.privileged => Selected::Unconfined,
        "" | DEFAULT | DOCKERS_DEFAULT => Selected::Default,
        name => Selected::Named(name),
    }
}

/// Loads the default profile into the kernel, if the container uses it and the node can load profiles. Blocks.
///
/// # Errors
/// When `apparmor_parser` fails.
pub(crate) fn load_profile(spec: &ContainerSpec) -> Result<(), ContainerError> {
    if selected(spec) != Selected::Default {
        return Ok(());
    }
    kernel::load(DEFAULT, include_str!("default.profile")).map_err(|cause| {
        ContainerError::Setting {
            setting: SETTING,
            cause: format!("this node can't load the profile {DEFAULT}: {cause}"),
            cure: "repair AppArmor on the node, or use `apparmor=unconfined`".into(),
        }
    })
}

/// Returns the profile of the container's processes. `loaded` has the node's profiles, or is `None` without AppArmor.
///
/// # Errors
/// When the container names a profile that the node doesn't have.
pub(super) fn profile<'a>(
    spec: &'a ContainerSpec,
    loaded: Option<&[String]>,
) -> Result<Option<&'a str>, ContainerError> {
    let is_loaded = |name: &str| loaded.unwrap_or_default().iter().any(|one| one == name);
    let is_named = spec
        .security
        .apparmor
        .as_deref()
        .is_some_and(|name| !name.is_empty());
    let name = match selected(spec) {
        Selected::Unconfined => return Ok(None),
        Selected::Default if !is_named => return Ok(is_loaded(DEFAULT).then_some(DEFAULT)),
        Selected::Default => DEFAULT,
        Selected::Named(name) => name,
    };
    let (cause, cure) = match loaded {
        _ if is_loaded(name) => return Ok(Some(name)),
        None => (
            "this node has no AppArmor".into(),
            "remove it, or constrain the service to nodes with AppArmor",
        ),
        Some(_) if name == DEFAULT => (
            "this node can't load AppArmor profiles".into(),
            "install the package apparmor on each node",
        ),
        Some(_) => (
            format!("the profile {name:?} is not loaded on this node"),
            "load it with apparmor_parser on each node",
        ),
    };
    Err(ContainerError::Setting {
        setting: SETTING,
        cause,
        cure: cure.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(named: Option<&str>, privileged: bool, loaded: Option<&[&str]>) -> String {
        let mut spec = ContainerSpec {
            privileged,
            ..ContainerSpec::default()
        };
        spec.security.apparmor = named.map(str::to_owned);
        let loaded: Option<Vec<String>> =
            loaded.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        match profile(&spec, loaded.as_deref()) {
            Ok(name) => name.unwrap_or("none").to_owned(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_default_applies_where_it_is_loaded() {
        let loaded: Option<&[&str]> = Some(&[DEFAULT, "mine"]);
        assert_eq!(of(None, false, loaded), DEFAULT);
        assert_eq!(of(Some(DOCKERS_DEFAULT), false, loaded), DEFAULT);
        assert_eq!(of(Some("mine"), true, loaded), "mine");
        assert_eq!(of(None, true, loaded), "none");
        assert_eq!(of(Some("unconfined"), false, loaded), "none");
        assert_eq!(of(None, false, Some(&[])), "none");
        assert_eq!(of(None, false, None), "none");
    }

    #[test]
    fn a_named_profile_is_never_left_out() {
        assert!(of(Some("mine"), false, Some(&[DEFAULT])).contains("not loaded"));
        assert!(of(Some(DEFAULT), false, Some(&[])).contains("install the package"));
        assert!(of(Some(DEFAULT), false, None).contains("no AppArmor"));
    }
}
