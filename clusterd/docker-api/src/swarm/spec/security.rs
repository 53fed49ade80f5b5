//! Privileges and capabilities of a service's container.

use crate::protocol::Result;
use crate::swarm::values::{invalid, nonzero};
use api::model::SecurityOptions;
use data_encoding::BASE64;
use docker_types::models::{
    TaskSpecContainerSpecPrivileges as Privileges,
    TaskSpecContainerSpecPrivilegesAppArmor as AppArmor,
    TaskSpecContainerSpecPrivilegesAppArmorModeEnum as AppArmorMode,
    TaskSpecContainerSpecPrivilegesSeLinuxContext as SeLinux,
    TaskSpecContainerSpecPrivilegesSeccomp as Seccomp,
    TaskSpecContainerSpecPrivilegesSeccompModeEnum as SeccompMode,
};

const UNCONFINED: &str = "unconfined";
/// SELinux option that turns labels off.
const DISABLE: &str = "disable";

pub(super) fn read(privileges: Privileges) -> Result<SecurityOptions> {
    let apparmor = privileges.app_armor.and_then(|apparmor| apparmor.mode);
    Ok(SecurityOptions {
        seccomp: read_seccomp(privileges.seccomp.unwrap_or_default())?,
        apparmor: (apparmor == Some(AppArmorMode::DISABLED)).then(|| UNCONFINED.into()),
        selinux: read_selinux(privileges.se_linux_context.unwrap_or_default()),
        no_new_privileges: privileges.no_new_privileges.unwrap_or_default(),
        ..SecurityOptions::default()
    })
}

pub(super) fn show(security: &SecurityOptions) -> Privileges {
    let seccomp = security.seccomp.as_deref().map(|profile| match profile {
        UNCONFINED => Seccomp {
            mode: Some(SeccompMode::UNCONFINED),
            profile: None,
        },
        _ => Seccomp {
            mode: Some(SeccompMode::CUSTOM),
            profile: Some(BASE64.encode(profile.as_bytes())),
        },
    });
    let label = |prefix: &str| {
        let mut options = security.selinux.iter();
        options.find_map(|option| Some(option.strip_prefix(prefix)?.to_owned()))
    };
    Privileges {
        seccomp,
        app_armor: (security.apparmor.as_deref() == Some(UNCONFINED)).then_some(AppArmor {
            mode: Some(AppArmorMode::DISABLED),
        }),
        se_linux_context: nonzero(SeLinux {
            disable: nonzero(security.selinux.iter().any(|option| option == DISABLE)),
            user: label("user:"),
            role: label("role:"),
            typ: label("type:"),
            level: label("level:"),
        }),
        no_new_privileges: nonzero(security.no_new_privileges),
        credential_spec: None,
    }
}

fn read_seccomp(seccomp: Seccomp) -> Result<Option<String>> {
    match seccomp.mode {
        Some(SeccompMode::UNCONFINED) => Ok(Some(UNCONFINED.into())),
        Some(SeccompMode::CUSTOM) => {
            let profile = BASE64.decode(seccomp.profile.unwrap_or_default().as_bytes());
            let profile = profile.ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let refusal = || invalid("Privileges.Seccomp.Profile", "expected JSON in base64");
            profile.map(Some).ok_or_else(refusal)
        }
        _ => Ok(None),
    }
}

fn read_selinux(context: SeLinux) -> Vec<String> {
    let labels = [
        ("user", context.user),
        ("role", context.role),
        ("type", context.typ),
        ("level", context.level),
    ];
    let labels = labels.into_iter();
    let labels = labels.filter_map(|(key, label)| Some(format!("{key}:{}", nonzero(label?)?)));
    let disable = (context.disable == Some(true)).then(|| DISABLE.to_owned());
    disable.into_iter().chain(labels).collect()
}

pub(super) fn read_capabilities(names: &[String]) -> Vec<String> {
    let read = |name: &String| name.to_uppercase().trim_start_matches("CAP_").to_owned();
    names.iter().map(read).collect()
}

pub(super) fn show_capabilities(names: &[String]) -> Vec<String> {
    let show = |name: &String| match name.as_str() {
        "ALL" => name.clone(),
        _ => format!("CAP_{name}"),
    };
    names.iter().map(show).collect()
}
