//! A reader of docs/guides/production.md, who types its commands at a terminal, with the lab's addresses, names and keys.

use crate::shared::{LIMIT, same, write};
use anyhow::{Context, Result, ensure};
use cluster_tests::machines::{Client, Machines};
use cluster_tests::notes::{self, COMPOSE_FILE, side};
use cluster_tests::pebble::Pebble;
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use cluster_tests::shell::Shell;
use cluster_tests::wait_for;
use cluster_tests::webhook::Webhook;

const PAGE: &str = include_str!("../../../docs/guides/production.md");
const HOST: &str = "notes.example.com";
pub const CURL: &str = "curl -fsS -m 20 https://notes.example.com/";
/// The guide's addresses of node1, node2 and so on, after `203.0.113.`.
const ADDRESSES: [u8; 5] = [10, 11, 12, 13, 20];

pub struct Reader<'a> {
    machines: &'a Machines,
    client: Client<'a>,
    pub ca: Pebble<'a>,
    pub webhook: Webhook,
    pub bucket: S3Server,
    /// Texts of the guide, and their replacements.
    pub own: Vec<(String, String)>,
    /// Sections that have not been followed.
    pub unread: Vec<&'static str>,
}

/// Returns the fenced blocks in a language.
fn fenced(text: &'static str, language: &str) -> Vec<&'static str> {
    let parts = text.split("```");
    parts
        .filter_map(|part| part.strip_prefix(language)?.strip_prefix('\n'))
        .collect()
}

/// Returns the words that are the same in each run.
fn stable(text: &str) -> String {
    let varies = |word: &str| {
        word.contains(|c: char| c.is_ascii_digit())
            || ["second", "minute"]
                .iter()
                .any(|unit| word.starts_with(unit))
    };
    Vec::from_iter(text.split_whitespace().filter(|word| !varies(word))).join(" ")
}

impl<'a> Reader<'a> {
    /// Starts the services that the guide expects.
    pub fn new(machines: &'a Machines) -> Result<Self> {
        let (lab, client) = (machines.lab(), machines.client());
        let (bucket, webhook) = (S3Server::start(lab)?, Webhook::start(lab)?);
        let ca = Pebble::start(lab, 90 * 86_400)?;
        for machine in machines.all() {
            machine.ok(&format!(
                "rm -f /etc/resolv.conf; echo nameserver {} >/etc/resolv.conf",
                ca.address()
            ))?;
        }
        write(client, "issuer.pem", &ca.root()?)?;
        write(client, ".curlrc", "cacert = issuer.pem\n")?;
        let acme_root = Shell(lab.neighbour()?).ok("cat root.pem")?;
        write(client, "acme.pem", &acme_root)?;

        let acme = format!(
            "--acme-directory https://{}:14000/dir --acme-ca ~/acme.pem --acme-email",
            ca.address()
        );
        let own = [
            ("--acme-email", acme),
            (
                "s3:https://s3.example.com/backups/notes",
                bucket.location("notes"),
            ),
            ("YOUR_KEY_ID", ACCESS_KEY.into()),
            ("YOUR_SECRET_KEY", SECRET_KEY.into()),
            (
                "https://hooks.slack.com/services/YOUR_WEBHOOK",
                webhook.url("chat"),
            ),
            ("https://hc-ping.com/YOUR_CHECK", webhook.url("ping")),
        ];
        let mut own = Vec::from_iter(own.map(|(from, to)| (from.to_owned(), to)));
        for (last, machine) in ADDRESSES.iter().zip(machines.all()) {
            own.push((format!("203.0.113.{last}"), machine.address().to_string()));
        }
        client.ok(&format!("cp -r '{}' .", notes::FOLDER))?;
        let unread = PAGE.split("\n## ").skip(1).collect();
        Ok(Self {
            machines,
            client,
            ca,
            webhook,
            bucket,
            own,
            unread,
        })
    }

    fn adapt(&self, text: &str) -> String {
        (self.own.iter()).fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
    }

    /// Sets the A records.
    pub fn point_to(&self, numbers: &[usize]) -> Result<()> {
        let addresses = numbers
            .iter()
            .map(|number| self.machines.machine(*number).address());
        self.ca.set_dns(HOST, &Vec::from_iter(addresses))
    }

    /// Types a command, answers its question with yes, and returns the lines that stay on the terminal.
    pub fn types(&self, command: &str) -> Result<String> {
        write(
            self.client,
            "typed",
            &format!("stty cols 110 rows 40; {command}"),
        )?;
        let output = self.client.run(
            "cd notes; rm -f ../screen
            until grep -qs -e y/N -e 'Script done' ../screen && echo y; do sleep 0.1; done |
                NO_COLOR=1 TERM=xterm script -qefc 'sh ../typed' ../screen",
        )?;
        let lines = output
            .stdout
            .lines()
            .filter_map(|line| line.rsplit("\x1b[2K").next());
        let screen = String::from_iter(
            lines
                .filter(|line| !line.contains('\x1b'))
                .flat_map(|line| [line.trim_matches('\r').trim_end(), "\n"]),
        );
        println!("$ {command}\n{screen}");
        ensure!(output.success(), "`{command}` has failed:\n{screen}");
        Ok(screen)
    }

    /// Makes the edits of a section, and types its commands. Returns their output.
    pub fn runs(&self, heading: &str) -> Result<String> {
        let section = PAGE
            .split("\n## ")
            .find(|section| section.starts_with(heading))
            .context("no such section")?;
        let mut file = COMPOSE_FILE.to_owned();
        for diff in fenced(section, "diff") {
            ensure!(file.contains(&side(diff, '-')), "{diff}");
            file = file.replace(&side(diff, '-'), &side(diff, '+'));
            write(self.client, "notes/compose.yml", &file)?;
        }
        let blocks = section.split("```").step_by(2).flat_map(str::lines);
        let commands = blocks.filter_map(|line| line.strip_prefix("    "));
        commands
            .map(|command| self.types(&self.adapt(command)))
            .collect()
    }

    /// Does the same as [`Self::runs`], and compares the output with that in the guide.
    pub fn follows(&mut self, heading: &str) -> Result<()> {
        let screen = stable(&self.runs(heading)?);
        for section in self
            .unread
            .extract_if(.., |section| section.starts_with(heading))
        {
            for part in fenced(section, "text")
                .iter()
                .flat_map(|shown| shown.split('…'))
            {
                ensure!(
                    screen.contains(&stable(part)),
                    "no command has printed:\n{part}"
                );
            }
        }
        Ok(())
    }

    /// Waits until the site serves this page through HTTPS.
    pub fn sees(&self, page: &str) -> Result<()> {
        wait_for("the site has its page", LIMIT, || {
            same(self.client.ok(CURL)?, page).map(|()| true)
        })
    }

    /// Waits until a command prints a text.
    pub fn awaits(&self, command: &str, text: &str) -> Result<()> {
        wait_for(command, LIMIT, || {
            crate::shared::contains(&self.client.ok(&format!("{command} 2>&1"))?, &[text])
                .map(|()| true)
        })
    }

    /// Makes the next full second the time of the guide's mistake, and waits until it has passed. Returns it in Unix time.
    pub fn names_a_second(&mut self) -> Result<u64> {
        let second = self.client.ok("date +%s")?.parse::<u64>()? + 1;
        let time = self.client.ok(&format!(
            "until [ $(date +%s) -gt {second} ]; do sleep 0.1; done; date -ud @{second} +%FT%TZ"
        ))?;
        self.own
            .insert(0, ("--at 19:24:59".into(), format!("--at {time}")));
        Ok(second)
    }

    /// Returns the number of the machine that runs the database.
    pub fn database_machine(&self) -> Result<usize> {
        let filter = r#".[] | select(.desired == "running").hostname[4:]"#;
        Ok(self
            .client
            .ok(&format!(
                "clusterctl service ps --format json notes_db | jq -r '{filter}'"
            ))?
            .parse()?)
    }

    /// Follows the guide until the site is in production.
    pub fn first_day(&mut self) -> Result<()> {
        self.point_to(&[1])?;
        self.follows("Set up the server")?;
        self.client.ok(&notes::load_images()?)?;
        write(
            self.client,
            "s3.keys",
            &self.adapt(&fenced(PAGE, "ini").concat()),
        )?;
        self.follows("Set up backups")?;
        same(fenced(PAGE, "yaml").concat(), COMPOSE_FILE)?;
        self.follows("Deploy")?;
        self.sees("Notes")?;
        self.awaits("clusterctl doctor | grep -e Fault -e 'was proven'", "")?;
        self.follows("Add alerts")?;
        self.webhook.request("chat", 1)?;
        self.webhook.request("ping", 1).map(drop)
    }
}
