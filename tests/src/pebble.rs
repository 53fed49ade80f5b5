//! The lab's CA and DNS server: pebble and pebble-challtestsrv, on the lab's neighbour.

use crate::shell::{LIMIT, Shell};
use crate::{Lab, s3, server::Server, wait_for};
use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

/// Id and key of an account that the CA has given out by other means.
pub const EXTERNAL_ACCOUNT: (&str, &str) = (
    "kid-1",
    "YS1rZXktb2YtdGhlLXRlc3QtdGhhdC1pcy1sb25nLWVub3VnaA",
);

fn tool(name: &str) -> Result<String> {
    let path = s3::tool(name).ok();
    let path =
        path.with_context(|| format!("{name} is missing: fetch it with `tests/setup/acme-tools`"))?;
    Ok(path.display().to_string())
}

pub struct Pebble<'a> {
    lab: &'a Lab,
    host: Shell<'a>,
    folder: PathBuf,
    dns: Server,
    _ca: Server,
}

impl<'a> Pebble<'a> {
    /// Starts both servers, and makes the nodes use the DNS server. The neighbour also answers all requests on port 80.
    pub fn start(lab: &'a Lab, lifetime_s: u32) -> Result<Self> {
        let host = Shell(lab.neighbour()?);
        let address = host.0.address();
        let program = tool("pebble-challtestsrv")?;
        let help = host.run(&format!("'{program}' -help"))?.stdout;
        let dns_flag = if help.contains("-dns01") {
            "-dns01"
        } else {
            "-dnsserver"
        };
        let mut dns = host.0.command([&program])?;
        dns.args([
            dns_flag,
            &format!("{address}:53"),
            "-http01",
            &format!("{address}:80"),
        ]);
        dns.args([
            "-management=127.0.0.1:8055",
            "-defaultIPv4=",
            "-defaultIPv6=",
            "-https01=",
            "-tlsalpn01=",
        ]);
        dns.args(help.contains("-doh").then_some("-doh="));
        let pebble = Self::with_dns(lab, lifetime_s, dns, false)?;
        wait_for("the DNS server answers", LIMIT, || {
            pebble.set_dns("ready.example.com", &[]).map(|()| true)
        })?;
        Ok(pebble)
    }

    /// Does the same with another DNS server. The CA may demand [`EXTERNAL_ACCOUNT`].
    pub fn with_dns(
        lab: &'a Lab,
        lifetime_s: u32,
        dns: Command,
        needs_account: bool,
    ) -> Result<Self> {
        let host = Shell(lab.neighbour()?);
        let (address, folder) = (host.0.address(), lab.record().dir()?);
        host.ok(&format!(
            "new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1'
            $new -subj /CN=root -keyout root.key -out root.pem
            $new -subj /CN=pebble -keyout key.pem -out cert.pem -CA root.pem -CAkey root.key \
                -addext subjectAltName=IP:{address} -addext basicConstraints=CA:FALSE"
        ))?;
        let config = json!({"pebble": {
            "listenAddress": format!("{address}:14000"),
            "managementListenAddress": format!("{address}:15000"),
            "certificate": "/srv/cert.pem",
            "privateKey": "/srv/key.pem",
            "httpPort": 80,
            "tlsPort": 443,
            "externalAccountBindingRequired": needs_account,
            "externalAccountMACKeys": {EXTERNAL_ACCOUNT.0: EXTERNAL_ACCOUNT.1},
            "retryAfter": {"authz": 1, "order": 1},
            "profiles": {"default": {"description": "for tests", "validityPeriod": lifetime_s}},
        }});
        host.ok(&format!("echo '{config}' >pebble.json"))?;

        // Go reads /etc/hosts before it asks a DNS server, and the CA must not see the nodes' entries.
        let without_hosts = r#"mount --bind /dev/null /etc/hosts && exec "$@""#;
        let mut ca = host.0.command([
            "unshare",
            "-m",
            "sh",
            "-c",
            without_hosts,
            "sh",
            &tool("pebble")?,
        ])?;
        ca.args([
            "-config",
            "/srv/pebble.json",
            "-dnsserver",
            &format!("{address}:53"),
        ]);
        ca.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_AUTHZREUSE", "0")]);
        let pebble = Self {
            dns: Server::start(dns, &folder.join("dns.log"))?,
            _ca: Server::start(ca, &folder.join("pebble.log"))?,
            lab,
            host,
            folder,
        };
        fs::write(
            pebble.folder.join("resolv.conf"),
            format!("nameserver {address}\n"),
        )?;
        wait_for("pebble answers", LIMIT, || pebble.root().map(|_| true))?;
        Ok(pebble)
    }

    pub fn address(&self) -> Ipv4Addr {
        self.host.0.address()
    }

    fn curl(&self, arguments: &str) -> Result<String> {
        self.host.ok(&format!(
            "curl -fsS --noproxy '*' --cacert root.pem {arguments}"
        ))
    }

    /// Returns the root of the certificates that pebble issues.
    pub fn root(&self) -> Result<String> {
        self.curl(&format!("https://{}:15000/roots/0", self.address()))
    }

    /// Makes the cluster order from pebble, and returns the command's output.
    pub fn turn_on(&self, manager: Shell<'_>) -> Result<String> {
        let root = self.host.ok("cat root.pem")?;
        manager.ok(&format!(
            "echo '{root}' >acme.pem
            c cluster update --acme-email ops@example.com --acme-directory https://{}:14000/dir --acme-ca acme.pem",
            self.address()
        ))
    }

    /// Sets the addresses of a name for the CA and the nodes.
    pub fn set_dns(&self, name: &str, addresses: &[Ipv4Addr]) -> Result<()> {
        let body = json!({"host": name, "addresses": addresses});
        self.curl(&format!("-d '{body}' http://127.0.0.1:8055/clear-a"))?;
        if !addresses.is_empty() {
            self.curl(&format!("-d '{body}' http://127.0.0.1:8055/add-a"))?;
        }
        Ok(())
    }

    /// Points a name to all nodes.
    pub fn point_to_nodes(&self, name: &str) -> Result<()> {
        self.set_dns(
            name,
            &Vec::from_iter(self.lab.nodes().map(|node| node.address())),
        )
    }

    /// Gives a name another address for the nodes than for the CA.
    pub fn split_dns(&self, name: &str, for_nodes: Ipv4Addr) -> Result<()> {
        let mut hosts = OpenOptions::new()
            .append(true)
            .open(self.folder.join("hosts"))?;
        Ok(writeln!(hosts, "{for_nodes} {name}")?)
    }

    pub fn signal_dns(&self, signal: Signal) -> Result<()> {
        Ok(kill(Pid::from_raw(self.dns.0.id().try_into()?), signal)?)
    }

    /// Sets the window in which the CA suggests to renew a certificate.
    pub fn suggest_renewal(&self, certificate_pem: &str, window: &Value) -> Result<()> {
        let response = json!({"suggestedWindow": window}).to_string();
        let body = json!({"Certificate": certificate_pem, "ARIResponse": response});
        let url = format!("https://{}:15000/set-renewal-info/", self.address());
        self.curl(&format!("-d '{body}' {url}")).map(drop)
    }

    /// Returns the number of lines of pebble's log that contain a text.
    pub fn count(&self, text: &str) -> Result<usize> {
        let log = fs::read_to_string(self.folder.join("pebble.log"))?;
        Ok(log.lines().filter(|line| line.contains(text)).count())
    }

    pub fn orders(&self) -> Result<usize> {
        self.count("Added order")
    }
}
