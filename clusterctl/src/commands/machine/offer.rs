//! Chooses which of the available files is installed on a machine. Pure.

use super::facts::{Facts, PackageFormat};
use super::version::Version;
use anyhow::{Result, bail, ensure};
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A folder with both programs.
    Folder,
    /// A .tar.gz with both programs.
    Archive,
    Package(PackageFormat),
}

/// One form of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Item {
    pub kind: Kind,
    /// Architecture, in the spelling of `uname -m`.
    pub arch: String,
    pub path: PathBuf,
}

/// The release to install.
#[derive(Debug)]
pub struct Offer {
    pub version: Version,
    pub items: Vec<Item>,
}

/// The change that gives a machine the offered release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step<T> {
    Keep,
    /// The release is installed, but the daemon doesn't run it.
    Restart,
    Install(T),
}

impl Offer {
    /// Returns the newest release among files with the names that `make packages` gives them.
    pub fn of_files(paths: &[PathBuf]) -> Option<Self> {
        let all: Vec<_> = paths.iter().filter_map(|path| parse_name(path)).collect();
        let version = all.iter().map(|(version, _)| version).max()?.clone();
        let items = all.into_iter().filter(|(own, _)| *own == version);
        Some(Self {
            items: items.map(|(_, item)| item).collect(),
            version,
        })
    }

    /// Returns the step for a machine. A machine keeps its way of installation if the offer allows it.
    ///
    /// # Errors
    /// If the machine has a newer release, or no item fits.
    pub fn step(&self, facts: &Facts) -> Result<Step<&Item>> {
        let (name, offered) = (&facts.name, &self.version);
        let running = facts
            .daemon
            .as_ref()
            .and_then(|daemon| daemon.version.as_ref());
        let packaged = facts
            .package
            .as_ref()
            .and_then(|package| package.version.as_ref());
        if let Some(newest) = [facts.installed.as_ref(), running, packaged]
            .into_iter()
            .flatten()
            .max()
        {
            ensure!(
                newest <= offered,
                "{name} has clusterd {newest}, and going back to {offered} isn't supported; use a newer clusterctl, or newer \
                 --packages"
            );
        }
        if packaged == Some(offered) {
            return Ok(if facts.runs_installed {
                Step::Keep
            } else {
                Step::Restart
            });
        }
        let has = |tool: &str| facts.tools.contains(tool);
        let (deb, rpm) = (
            Kind::Package(PackageFormat::Deb),
            Kind::Package(PackageFormat::Rpm),
        );
        let mut kinds = Vec::new();
        match &facts.package {
            Some(package) => kinds.push(Kind::Package(package.format)),
            None => {
                kinds.extend(has("apt-get").then_some(deb));
                kinds.extend((has("dnf") || has("zypper")).then_some(rpm));
                let at = if facts.installed.is_some() {
                    0
                } else {
                    kinds.len()
                };
                kinds.insert(at, Kind::Archive);
                kinds.insert(at, Kind::Folder);
            }
        }
        let fits = |kind| {
            self.items
                .iter()
                .find(|item| item.kind == kind && item.arch == facts.arch)
        };
        if let Some(item) = kinds.iter().copied().find_map(fits) {
            return Ok(Step::Install(item));
        }
        let wanted = kinds.iter().filter_map(|kind| match kind {
            Kind::Folder => None,
            Kind::Archive => Some(".tar.gz"),
            Kind::Package(PackageFormat::Deb) => Some(".deb"),
            Kind::Package(PackageFormat::Rpm) => Some(".rpm"),
        });
        let reason = match facts.package {
            Some(_) => "has clusterd from a package".to_owned(),
            None => format!("has the architecture {}", facts.arch),
        };
        bail!(
            "{name} {reason}; give --packages a folder with the {} of clusterd {offered} for {}",
            wanted.collect::<Vec<_>>().join(" or "),
            facts.arch
        )
    }
}

fn parse_name(path: &Path) -> Option<(Version, Item)> {
    let name = path.file_name()?.to_str()?;
    let (kind, (version, arch)) = if let Some(stem) = name.strip_suffix(".deb") {
        let parts = stem.strip_prefix("clusterd_")?.split_once('_')?;
        (Kind::Package(PackageFormat::Deb), parts)
    } else if let Some(stem) = name.strip_suffix(".rpm") {
        let (rest, arch) = stem.strip_prefix("clusterd-")?.rsplit_once('.')?;
        (
            Kind::Package(PackageFormat::Rpm),
            (rest.rsplit_once('-')?.0, arch),
        )
    } else {
        let stem = name.strip_suffix(".tar.gz")?.strip_prefix("clusterd-")?;
        (Kind::Archive, stem.split_once("-linux-")?)
    };
    let arch = match arch {
        "amd64" => "x86_64",
        "arm64" => "aarch64",
        other => other,
    };
    let (arch, path) = (arch.to_owned(), path.to_owned());
    Some((Version::parse(version)?, Item { kind, arch, path }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 7] = [
        "clusterd_0.1.0_amd64.deb",
        "clusterd_0.2.0_amd64.deb",
        "clusterd-0.2.0-1.x86_64.rpm",
        "clusterd-0.2.0-linux-amd64.tar.gz",
        "clusterd-0.2.0-linux-arm64.tar.gz",
        "other_9.0.0_amd64.deb",
        "SHA256SUMS",
    ];

    fn step(facts: &Facts) -> String {
        match Offer::of_files(&FILES.map(PathBuf::from))
            .unwrap()
            .step(facts)
        {
            Ok(Step::Install(item)) => item.path.display().to_string(),
            Ok(other) => format!("{other:?}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn each_machine_gets_the_file_that_fits_it() {
        for (more, expected) in [
            ("", FILES[1]),
            ("arch aarch64", FILES[4]),
            ("installed 0.1.0", FILES[3]),
            ("installed 0.1.0\ndeb installed 0.1.0", FILES[1]),
            ("installed 0.1.0\nrpm 0.1.0", FILES[2]),
            ("deb half-configured 0.2.0", FILES[1]),
            ("deb installed 0.2.0", "Restart"),
            ("deb installed 0.2.0\nruns-installed yes", "Keep"),
        ] {
            assert_eq!(step(&Facts::sample("a", more)), expected, "{more}");
        }
        let mut fedora = Facts::sample("a", "tool dnf");
        fedora.tools.remove("apt-get");
        assert_eq!(step(&fedora), FILES[2]);
    }

    #[test]
    fn a_downgrade_and_a_missing_file_are_refused() {
        for (more, expected) in [
            ("installed 0.10.0", "going back to 0.2.0 isn't supported"),
            (
                "arch riscv64",
                "the .deb or .tar.gz of clusterd 0.2.0 for riscv64",
            ),
            (
                "arch aarch64\ndeb installed 0.1.0",
                "from a package; give --packages a folder with the .deb of",
            ),
        ] {
            let text = step(&Facts::sample("a", more));
            assert!(text.contains(expected), "{text}");
        }
    }
}
