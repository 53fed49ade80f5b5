//! Reads the files that are sent to machines.

use super::elf;
use super::facts::{Facts, PackageFormat};
use super::offer::{Item, Kind, Offer};
use super::version::Version;
use anyhow::{Context, Result, bail, ensure};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

/// In the order in which `probe.sh` prints their checksums.
const PROGRAMS: [&str; 2] = ["clusterd", "clusterctl"];

/// The `--packages` option.
#[derive(Debug, clap::Args)]
pub struct PackagesArg {
    /// Folder with .deb, .rpm or .tar.gz files; each machine gets the one that fits [default: send the clusterd and
    /// clusterctl from this program's folder]
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
}

impl PackagesArg {
    /// Returns the release that the option names.
    pub fn offer(&self) -> Result<Offer> {
        let Some(folder) = &self.packages else {
            return own_offer();
        };
        let paths = fs::read_dir(folder)
            .and_then(|entries| {
                entries
                    .map(|entry| Ok(entry?.path()))
                    .collect::<Result<Vec<_>, _>>()
            })
            .with_context(|| format!("can't read the folder {}", folder.display()))?;
        Offer::of_files(&paths).with_context(|| {
            format!(
                "{} has no package of clusterd; `make packages` writes them to target/packages",
                folder.display()
            )
        })
    }
}

fn own_offer() -> Result<Offer> {
    ensure!(
        cfg!(target_os = "linux"),
        "the machines need programs for Linux; put a release's packages into a folder, and give --packages FOLDER"
    );
    let own = std::env::current_exe().context("can't find the file of this program")?;
    let daemon = own.with_file_name("clusterd");
    let (shown, release) = (daemon.display(), env!("CARGO_PKG_VERSION"));
    let output = std::process::Command::new(&daemon)
        .arg("--version")
        .output();
    let output = output.with_context(|| {
        format!("there is no {shown} to send to the machines; put clusterd beside clusterctl, or give --packages")
    })?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(
        printed.split_whitespace().nth(1) == Some(release),
        "{shown} isn't version {release}, as this clusterctl is; take both from one version, or give --packages"
    );
    Ok(Offer {
        version: Version::parse(release).context("this program has an invalid version")?,
        items: vec![Item {
            kind: Kind::Folder,
            arch: std::env::consts::ARCH.into(),
            path: own.parent().map(Path::to_owned).unwrap_or_default(),
        }],
    })
}

pub struct File {
    /// Name on the machine.
    pub name: &'static str,
    /// SHA-256 of the content on the machine, in hex.
    pub sum: String,
    /// Bytes to send. Programs are compressed with gzip.
    pub data: Vec<u8>,
}

/// One package, or both programs.
pub struct Payload {
    pub format: Option<PackageFormat>,
    pub files: Vec<File>,
    /// Needs of the programs. A package manager checks those of a package.
    needs: Vec<elf::Needs>,
}

impl Payload {
    /// Reads an item.
    ///
    /// # Errors
    /// If it can't be read, lacks a program, or differs from the `SHA256SUMS` beside it.
    pub fn load(item: &Item) -> Result<Self> {
        let path = &item.path;
        let programs = match item.kind {
            Kind::Package(format) => {
                let (data, sum) = read_verified(path)?;
                let name = match format {
                    PackageFormat::Deb => "clusterd.deb",
                    PackageFormat::Rpm => "clusterd.rpm",
                };
                let (format, files) = (Some(format), vec![File { name, sum, data }]);
                return Ok(Self {
                    format,
                    files,
                    needs: Vec::new(),
                });
            }
            Kind::Folder => [
                read(&path.join(PROGRAMS[0]))?,
                read(&path.join(PROGRAMS[1]))?,
            ],
            Kind::Archive => unpack(&read_verified(path)?.0)
                .with_context(|| format!("can't unpack {}", path.display()))?,
        };
        let (mut files, mut needs) = (Vec::new(), Vec::new());
        for (name, content) in PROGRAMS.into_iter().zip(programs) {
            needs.push(elf::needs(&content).with_context(|| {
                format!(
                    "{} has no {name} that is a program for 64-bit Linux",
                    path.display()
                )
            })?);
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&content)?;
            let (sum, data) = (sha256(&content), encoder.finish()?);
            files.push(File { name, sum, data });
        }
        Ok(Self {
            format: None,
            files,
            needs,
        })
    }

    /// Checks that the programs can run on a machine.
    pub fn check(&self, facts: &Facts) -> Result<()> {
        let name = &facts.name;
        if let Some(needs) = self.needs.iter().find(|needs| needs.arch != facts.arch) {
            bail!(
                "{name} has the architecture {}, and the programs are for {}; give other --packages",
                facts.arch,
                needs.arch
            );
        }
        let needed = self
            .needs
            .iter()
            .filter_map(|needs| needs.glibc.as_ref())
            .max();
        match (needed, &facts.glibc) {
            (Some(needed), None) => bail!(
                "{name} has no glibc, and the programs need version {needed}; use a system with glibc"
            ),
            (Some(needed), Some(has)) if has < needed => bail!(
                "{name} has glibc {has}, and the programs need {needed}; use a newer system, or programs that were built on an \
                 older one"
            ),
            _ => Ok(()),
        }
    }

    /// Returns whether a machine has these programs, and runs this daemon.
    pub fn runs_on(&self, facts: &Facts) -> bool {
        facts.runs_installed && self.files.iter().map(|file| &file.sum).eq(&facts.sums)
    }
}

fn sha256(data: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(data))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("can't read {}", path.display()))
}

/// Returns a file's content and checksum.
fn read_verified(path: &Path) -> Result<(Vec<u8>, String)> {
    let data = read(path)?;
    let (sum, list) = (sha256(&data), path.with_file_name("SHA256SUMS"));
    if list.exists() {
        let text = String::from_utf8_lossy(&read(&list)?).into_owned();
        let mut entries = text.lines().filter_map(|line| line.split_once(' '));
        let is_own = |name: &str| {
            Path::new(name.trim_start_matches([' ', '*'])).file_name() == path.file_name()
        };
        let (listed, _) = entries.find(|(_, name)| is_own(name)).with_context(|| {
            format!(
                "{} is not listed in SHA256SUMS; remove the file, or get the list of its version",
                path.display()
            )
        })?;
        ensure!(
            listed.eq_ignore_ascii_case(&sum),
            "{} differs from its checksum in SHA256SUMS; download or build it again",
            path.display()
        );
    }
    Ok((data, sum))
}

/// Returns the programs in the top folder of an archive. A missing one is empty.
fn unpack(archive: &[u8]) -> Result<[Vec<u8>; 2]> {
    let mut programs = [Vec::new(), Vec::new()];
    for entry in tar::Archive::new(GzDecoder::new(archive)).entries()? {
        let mut entry = entry?;
        let inner: PathBuf = entry.path()?.components().skip(1).collect();
        if let Some(index) = PROGRAMS.iter().position(|name| inner == Path::new(name)) {
            programs[index].clear();
            entry.read_to_end(&mut programs[index])?;
        }
    }
    Ok(programs)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes an archive whose programs are copies of the shell.
    fn archive(folder: &Path) -> Item {
        let path = folder.join("clusterd-0.2.0-linux-amd64.tar.gz");
        let file = GzEncoder::new(fs::File::create(&path).unwrap(), Compression::fast());
        let mut tar = tar::Builder::new(file);
        for name in ["top/clusterctl", "top/clusterd"] {
            tar.append_path_with_name("/bin/sh", name).unwrap();
        }
        tar.append_path_with_name("/etc/passwd", "top/completions/clusterd")
            .unwrap();
        tar.into_inner().unwrap().finish().unwrap();
        Offer::of_files(&[path]).unwrap().items.remove(0)
    }

    #[test]
    fn programs_are_compared_with_the_machine() {
        let folder = tempfile::tempdir().unwrap();
        let payload = Payload::load(&archive(folder.path())).unwrap();
        let machine = |more: &str| {
            Facts::sample(
                "a",
                &format!("arch {}\nglibc 2.99\n{more}", std::env::consts::ARCH),
            )
        };
        payload.check(&machine("")).unwrap();
        for (more, part) in [
            ("glibc 2.1", "has glibc 2.1"),
            ("glibc none", "no glibc"),
            ("arch mips", "architecture mips"),
        ] {
            let text = payload.check(&machine(more)).unwrap_err().to_string();
            assert!(text.contains(part), "{text}");
        }
        let sum = sha256(&fs::read("/bin/sh").unwrap());
        assert!(payload.runs_on(&machine(&format!(
            "sum {sum}\nsum {sum}\nruns-installed yes"
        ))));
        assert!(!payload.runs_on(&machine(&format!("sum {sum}\nsum {sum}"))));
        assert!(!payload.runs_on(&machine(&format!("sum {sum}\nsum 00\nruns-installed yes"))));
    }

    #[test]
    fn a_file_that_differs_from_its_checksum_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let item = archive(folder.path());
        let list = |sum: &str| {
            let text = format!("00  other.deb\n{sum}  ./clusterd-0.2.0-linux-amd64.tar.gz\r\n");
            fs::write(folder.path().join("SHA256SUMS"), text).unwrap();
            Payload::load(&item).map(drop)
        };
        list(&sha256(&fs::read(&item.path).unwrap())).unwrap();
        assert!(
            list("00")
                .unwrap_err()
                .to_string()
                .contains("differs from its checksum")
        );
        fs::write(folder.path().join("SHA256SUMS"), "00  other.deb\n").unwrap();
        let unlisted = Payload::load(&item).map(drop).unwrap_err();
        assert!(unlisted.to_string().contains("not listed"), "{unlisted}");
    }
}
