//! Volumes with driver options: a device, a directory or a network share, which is mounted at the volume's directory. The
//! options have the meaning that Docker's driver `local` gives them.

use super::error::VolumeError;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::Path;

/// Device of a volume, as the system call `mount` takes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Device {
    device: String,
    kind: String,
    flags: MsFlags,
    /// Options for the file system.
    data: Vec<String>,
}

/// Mount options that are flags. False for those that clear the flag.
const FLAGS: [(&str, bool, MsFlags); 23] = [
    ("ro", true, MsFlags::MS_RDONLY),
    ("rw", false, MsFlags::MS_RDONLY),
    ("nosuid", true, MsFlags::MS_NOSUID),
    ("suid", false, MsFlags::MS_NOSUID),
    ("nodev", true, MsFlags::MS_NODEV),
    ("dev", false, MsFlags::MS_NODEV),
    ("noexec", true, MsFlags::MS_NOEXEC),
    ("exec", false, MsFlags::MS_NOEXEC),
    ("sync", true, MsFlags::MS_SYNCHRONOUS),
    ("async", false, MsFlags::MS_SYNCHRONOUS),
    ("dirsync", true, MsFlags::MS_DIRSYNC),
    ("mand", true, MsFlags::MS_MANDLOCK),
    ("nomand", false, MsFlags::MS_MANDLOCK),
    ("noatime", true, MsFlags::MS_NOATIME),
    ("atime", false, MsFlags::MS_NOATIME),
    ("nodiratime", true, MsFlags::MS_NODIRATIME),
    ("diratime", false, MsFlags::MS_NODIRATIME),
    ("relatime", true, MsFlags::MS_RELATIME),
    ("norelatime", false, MsFlags::MS_RELATIME),
    ("strictatime", true, MsFlags::MS_STRICTATIME),
    ("nostrictatime", false, MsFlags::MS_STRICTATIME),
    ("bind", true, MsFlags::MS_BIND),
    ("rbind", true, MsFlags::MS_BIND.union(MsFlags::MS_REC)),
];

/// Options for programs that read `/etc/fstab`. The kernel doesn't know them.
const FSTAB_ONLY: [&str; 8] = [
    "defaults", "auto", "noauto", "user", "nouser", "users", "nofail", "_netdev",
];

impl Device {
    /// Reads the options `type`, `o` and `device`.
    pub fn from_options(options: &BTreeMap<String, String>) -> Result<Self, String> {
        if let Some(key) = options
            .keys()
            .find(|key| !matches!(key.as_str(), "type" | "o" | "device"))
        {
            return Err(format!(
                "unknown driver option {key:?}; use type, o and device"
            ));
        }
        let get = |key| {
            options
                .get(key)
                .map(|value: &String| value.trim())
                .filter(|value| !value.is_empty())
        };
        let mut flags = MsFlags::empty();
        let mut data = Vec::new();
        let words = get("o").unwrap_or_default().split(',').map(str::trim);
        for word in words.filter(|word| !word.is_empty() && !FSTAB_ONLY.contains(word)) {
            match FLAGS.iter().find(|(name, ..)| *name == word) {
                Some((_, is_set, flag)) => flags.set(*flag, *is_set),
                None => data.push(word.to_owned()),
            }
        }
        let missing = |key, example| {
            Err(format!(
                "the driver option {key} is missing, such as {example}"
            ))
        };
        let kind = match get("type") {
            Some(kind) => kind,
            None if flags.contains(MsFlags::MS_BIND) => "none",
            None => return missing("type", "nfs"),
        };
        let Some(device) = get("device") else {
            return missing("device", ":/exports/data");
        };
        Ok(Self {
            device: device.to_owned(),
            kind: kind.to_owned(),
            flags,
            data,
        })
    }

    /// Replaces the server's name by its address, which is all that the kernel understands.
    fn with_address(
        mut self,
        resolve: impl Fn(&str) -> io::Result<IpAddr>,
    ) -> Result<Self, String> {
        let key = match self.kind.as_str() {
            "nfs" | "nfs4" => "addr",
            "cifs" | "smb3" => "ip",
            _ => return Ok(self),
        };
        let address_of = |host: &str| match host.parse::<IpAddr>() {
            Ok(address) => Ok(address),
            Err(_) => resolve(host).map_err(|error| {
                format!("can't resolve the server's name {host:?}: {error}; check its DNS name")
            }),
        };
        let given = self.data.iter_mut().find_map(|option| {
            let host = option
                .strip_prefix("addr=")
                .or_else(|| option.strip_prefix("ip="))?;
            let host = host.to_owned();
            Some((option, host))
        });
        if let Some((option, host)) = given {
            *option = format!("{key}={}", address_of(&host)?);
            return Ok(self);
        }
        let host = match key {
            "addr" => self.device.split_once(":/").map(|(host, _)| host),
            _ => self
                .device
                .trim_start_matches(['/', '\\'])
                .split(['/', '\\'])
                .next(),
        };
        let host = host
            .map(|host| host.trim_matches(['[', ']']))
            .filter(|host| !host.is_empty());
        let Some(host) = host else {
            // The options may have a password.
            return Err("the driver options don't name the server; add addr=SERVER to o".into());
        };
        self.data.push(format!("{key}={}", address_of(host)?));
        Ok(self)
    }

    /// Mounts the device at `target`. `name` is the volume's, for messages.
    pub fn mount(self, name: &str, target: &Path) -> Result<(), VolumeError> {
        let device = self
            .with_address(look_up)
            .map_err(|problem| VolumeError::DriverOptions {
                name: name.to_owned(),
                problem,
            })?;
        device.mount_at(target).map_err(|errno| VolumeError::Mount {
            name: name.to_owned(),
            device: device.device.clone(),
            kind: device.kind.clone(),
            source: errno.into(),
            cure: device.cure(errno),
        })
    }

    fn mount_at(&self, target: &Path) -> nix::Result<()> {
        let data = self.data.join(",");
        let data = Some(data.as_str()).filter(|data| !data.is_empty());
        let (device, kind) = (Some(self.device.as_str()), Some(self.kind.as_str()));
        mount(device, target, kind, self.flags, data)?;
        // The kernel ignores the other flags of a new bind.
        let bind = MsFlags::MS_BIND | MsFlags::MS_REC;
        if self.flags.contains(MsFlags::MS_BIND) && !(self.flags - bind).is_empty() {
            let flags = (self.flags - bind) | MsFlags::MS_BIND | MsFlags::MS_REMOUNT;
            let remounted = mount(None::<&str>, target, None::<&str>, flags, None::<&str>);
            if remounted.is_err() {
                // Reports the first error.
                let _ = umount2(target, MntFlags::MNT_DETACH);
            }
            remounted?;
        }
        Ok(())
    }

    /// Returns the cure for an error of `mount`, to be appended to the message.
    fn cure(&self, errno: Errno) -> String {
        let kind = &self.kind;
        let is_bind = self.flags.contains(MsFlags::MS_BIND);
        let is_remote = matches!(kind.as_str(), "nfs" | "nfs4" | "cifs" | "smb3");
        let has_credentials = self.data.iter().any(|o| o.starts_with("credentials="));
        match errno {
            Errno::ENODEV => format!(
                "; this node's kernel doesn't have the file system {kind}: run `modprobe {kind}`, or install the package \
                 with its kernel module"
            ),
            Errno::ENOENT if is_bind => "; create the directory on this node".into(),
            Errno::ENOENT if is_remote => "; the server has no such share".into(),
            Errno::ENOENT => "; the device doesn't exist on this node".into(),
            Errno::ENOTBLK => "; this type needs a block device".into(),
            Errno::EINVAL if has_credentials => {
                "; write username= and password= instead of credentials=, which the kernel can't read".into()
            }
            Errno::EINVAL if is_remote => format!(
                "; check the driver option o: the kernel reads it, so options that only mount.{kind} knows don't work"
            ),
            Errno::EINVAL => "; check the driver options type and o".into(),
            Errno::EACCES | Errno::EPERM if is_remote => {
                "; the server refuses this node: check its exports, user name and password".into()
            }
            Errno::ECONNREFUSED
            | Errno::ETIMEDOUT
            | Errno::EHOSTUNREACH
            | Errno::ENETUNREACH
            | Errno::EHOSTDOWN => "; check that the server runs and that this node reaches it".into(),
            _ => String::new(),
        }
    }
}

fn look_up(host: &str) -> io::Result<IpAddr> {
    let mut found = (host, 0).to_socket_addrs()?;
    let address = found.next().map(|address| address.ip());
    address.ok_or_else(|| io::Error::other("the name has no address"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(kind: &str, o: &str, device: &str) -> Result<Device, String> {
        let options = [("type", kind), ("o", o), ("device", device)];
        Device::from_options(
            &options
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        )
    }

    /// Returns the options that the kernel receives.
    fn data(kind: &str, o: &str, source: &str) -> Result<String, String> {
        let resolve = |host: &str| match host {
            "nas.example" => Ok([10, 0, 0, 5].into()),
            _ => Err(io::Error::other("no such host")),
        };
        let device = device(kind, o, source)?.with_address(resolve)?;
        Ok(device.data.join(","))
    }

    #[test]
    fn the_server_of_a_share_is_resolved() {
        for (kind, o, source, want) in [
            (
                "nfs",
                "addr=10.0.0.9,rw,nfsvers=4",
                ":/x",
                "addr=10.0.0.9,nfsvers=4",
            ),
            ("nfs", "addr=nas.example,soft", ":/x", "addr=10.0.0.5,soft"),
            (
                "nfs4",
                "soft,_netdev",
                "nas.example:/x",
                "soft,addr=10.0.0.5",
            ),
            ("nfs", "", "[fd00::1]:/x", "addr=fd00::1"),
            (
                "cifs",
                "username=a,password=b",
                "//nas.example/x",
                "username=a,password=b,ip=10.0.0.5",
            ),
            ("cifs", "addr=nas.example", "//nas/x", "ip=10.0.0.5"),
            ("tmpfs", "size=1m,addr=x", "tmpfs", "size=1m,addr=x"),
        ] {
            assert_eq!(
                data(kind, o, source).as_deref(),
                Ok(want),
                "{kind} {o} {source}"
            );
        }
        let unknown = data("nfs", "addr=nsa.example", ":/x").unwrap_err();
        assert!(
            unknown.contains("\"nsa.example\": no such host"),
            "{unknown}"
        );
        assert!(
            data("nfs", "rw", ":/x")
                .unwrap_err()
                .contains("addr=SERVER")
        );
    }

    #[test]
    fn flags_are_separated_from_the_file_systems_options() {
        let bind = device("none", "bind,ro, uid=1", "/srv").unwrap();
        assert_eq!(bind.flags, MsFlags::MS_BIND | MsFlags::MS_RDONLY);
        assert_eq!(bind.data, ["uid=1"]);
        assert_eq!(device("", "bind", "/srv").unwrap().kind, "none");
        assert_eq!(
            device("ext4", "ro,rw,noatime", "/dev/sdb").unwrap().flags,
            MsFlags::MS_NOATIME
        );
        assert!(
            device("", "rw", "/x")
                .unwrap_err()
                .contains("type is missing")
        );
        assert!(
            device("nfs", "rw", "")
                .unwrap_err()
                .contains("device is missing")
        );
        let size = [("size".to_owned(), "1g".to_owned())].into();
        assert!(
            Device::from_options(&size)
                .unwrap_err()
                .contains("\"size\"")
        );
    }
}
