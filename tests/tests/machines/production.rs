//! Runs the commands of docs/guides/production.md as they are printed, with the lab's addresses, names and keys.

use crate::pebble::Pebble;
use crate::second_week::with_firmware;
use crate::shared::{LIMIT, contains, fails, load_image, nodes, same, write};
use crate::shell::Shell;
use crate::webhook::Webhook;
use anyhow::{Context, Result, ensure};
use cluster_tests::machines::{Client, Machines};
use cluster_tests::s3::{ACCESS_KEY, S3Server, SECRET_KEY};
use cluster_tests::wait_for;
use std::time::Instant;

const PAGE: &str = include_str!("../../../docs/guides/production.md");
const COMPOSE_FILE: &str = include_str!("../../../vagrant/examples/production.yml");
const HOST: &str = "blog.example.com";
/// The guide's addresses of node1, node2 and so on, after `203.0.113.`.
const ADDRESSES: [u8; 7] = [10, 11, 12, 13, 20, 21, 22];
/// Prints the site's title from the database, and an uploaded file.
const READ: &str = "clusterctl exec blog_db mariadb -h 127.0.0.1 -u wordpress -p\"$DB_PASSWORD\" wordpress -Ne \
    \"select option_value from wp_options where option_name = 'blogname'\"; clusterctl exec blog_web cat /var/www/html/upload";

/// The reader of the guide.
struct Reader<'a> {
    client: Client<'a>,
    /// Texts of the guide, and their replacements.
    own: Vec<(String, String)>,
    /// The blocks of commands that are left, each with its heading.
    blocks: std::vec::IntoIter<(&'static str, &'static str)>,
}

impl Reader<'_> {
    fn adapt(&self, text: &str) -> String {
        (self.own.iter()).fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
    }

    /// Runs the next block, which must be below this heading, and answers questions with yes. Returns the output.
    fn follow(&mut self, heading: &str) -> Result<String> {
        let (found, block) = self.blocks.next().context("the guide has ended")?;
        same(found, heading)?;
        let (begin, mut all) = (Instant::now(), String::new());
        for command in self.adapt(block).lines().map(str::trim) {
            let output = self.client.ok(&format!("echo y | {command} 2>&1"))?;
            println!("$ {command}\n{output}");
            all += &output;
        }
        println!("{heading}: {:.0?}", begin.elapsed());
        Ok(all)
    }

    /// Waits until the site answers through HTTPS, and has its data.
    fn sees_site(&self) -> Result<()> {
        wait_for("the site has its data", LIMIT, || {
            let page = format!("curl -fsS -m 20 https://{HOST}/wp-login.php");
            contains(&self.client.ok(&page)?, &["Second week"])?;
            let data = self.client.ok(&format!(". ./.env; {READ}"))?;
            same(data, "Second week\nphoto").map(|()| true)
        })
    }

    fn sees_image(&self, image: &str) -> Result<()> {
        contains(&self.client.ok("clusterctl service ls")?, &[image])
    }
}

/// Returns the indented paragraphs of the guide, each with its heading.
fn blocks() -> Vec<(&'static str, &'static str)> {
    let mut blocks = Vec::new();
    for section in PAGE.split("\n## ") {
        let heading = section.lines().next().unwrap_or_default();
        let commands = section.split("\n\n").filter(|it| it.starts_with("    "));
        blocks.extend(commands.map(|block| (heading, block)));
    }
    blocks
}

/// Returns the file that the guide shows in this language.
fn file(language: &str) -> Result<&'static str> {
    let mut parts = PAGE.split("```");
    (parts.find_map(|part| part.strip_prefix(language)?.strip_prefix('\n')))
        .with_context(|| format!("the guide has no {language}"))
}

#[test]
fn the_guide_to_production_works_as_printed() {
    let machines = Machines::up(ADDRESSES.len()).expect("machines");
    machines.passes(scenario(&machines));
}

fn scenario(machines: &Machines) -> Result<()> {
    let (lab, client) = (machines.lab(), machines.client());
    let (bucket, webhook) = (S3Server::start(lab)?, Webhook::start(lab)?);
    let ca = Pebble::start(lab, 90 * 86_400)?;
    let point_to = |numbers: &[usize]| {
        let addresses = numbers.iter().map(|it| machines.machine(*it).address());
        ca.set_dns(HOST, &Vec::from_iter(addresses))
    };
    point_to(&[1, 2, 3])?;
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
        "--acme-directory https://{}:14000/dir --acme-ca acme.pem --acme-email",
        ca.address()
    );
    let own = [
        ("--acme-email", acme),
        (
            "s3:https://s3.example.com/backups/blog",
            bucket.location("blog"),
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
    let blocks = blocks().into_iter();
    let mut reader = Reader {
        client,
        own,
        blocks,
    };

    first_day(&mut reader, &webhook)?;
    reader.follow("Release")?;
    reader.sees_image("wordpress:php8.4")?;
    reader.sees_site()?;
    contains(&reader.follow("Roll back")?, &["Use PHP 8.4"])?;
    reader.sees_image("wordpress:php8.3")?;
    with_firmware(machines, || reader.follow("Reboot"))?;
    reader.sees_site()?;

    // The machine of the database is lost.
    let lost = client.ok(
        r#"clusterctl service ps --format json blog_db | jq -r '.[] | select(.desired == "running").hostname'"#,
    )?;
    let (gone, mut left): (Vec<_>, _) =
        (1..=3).partition(|it| machines.machine(*it).name() == lost);
    wait_for("the standby is current", LIMIT, || {
        let sync = "clusterctl volume sync blog_db; clusterctl volume sync blog_files";
        client.ok(sync).map(|_| true)
    })?;
    (machines.machine(*gone.first().context("the database has no node")?)).power_off()?;
    point_to(&left)?;
    reader.sees_site()?;
    wait_for("the chat has a message", LIMIT, || {
        let messages = webhook.requests("chat");
        Ok(messages.iter().any(|it| it.body.contains("node_down")))
    })?;
    reader.own.push(("web1".into(), lost));
    reader.follow("Lose a machine")?;
    contains(
        &client.ok("clusterctl doctor || true")?,
        &["which was removed"],
    )?;
    left.push(4);
    point_to(&[4])?;
    reader.sees_site()?;

    client.ok(". ./.env; clusterctl exec blog_db mariadb -h 127.0.0.1 -u wordpress -p\"$DB_PASSWORD\" wordpress -e 'drop table wp_options'")?;
    reader.follow("Restore a volume")?;
    reader.sees_site()?;

    fails(
        client,
        "clusterctl machine install node4",
        &["belongs to a cluster"],
    )?;
    for number in left {
        machines.machine(number).power_off()?;
    }
    reader.follow("Restore everything")?;
    point_to(&[5, 6, 7])?;
    reader.sees_site()?;
    same(nodes(client, "/cert/role")?, "manager manager manager")?;
    let first = format!("root@{}", machines.machine(5).address());
    contains(&nodes(client, "/spec/labels/clusterd.ssh")?, &[&first])?;
    contains(&client.ok("clusterctl alert ls")?, &["chat", "ping"])?;
    ensure!(ca.orders()? == 1, "the certificate was ordered again");
    ensure!(reader.blocks.next().is_none(), "a block was not run");
    Ok(())
}

fn first_day(reader: &mut Reader<'_>, webhook: &Webhook) -> Result<()> {
    let client = reader.client;
    reader.follow("Make the cluster")?;
    // The machines reach no registry.
    load_image(client, "wordpress")?;
    load_image(client, "mariadb")?;
    client.ok("for tag in php8.3 php8.4; do clusterctl tag wordpress wordpress:$tag; done")?;

    write(client, "s3.keys", &reader.adapt(file("ini")?))?;
    reader.follow("Set up backups")?;
    same(file("yaml")?, COMPOSE_FILE)?;
    write(client, "production.yml", COMPOSE_FILE)?;
    reader.follow("Deploy")?;
    wait_for("WordPress is set up", LIMIT, || {
        let page = client.ok(&format!(
            "curl -fsS -m 60 'https://{HOST}/wp-admin/install.php?step=2' -d weblog_title=Second+week -d user_name=admin \
             -d admin_password=horse -d admin_password2=horse -d admin_email=ops@example.com"
        ))?;
        Ok(page.contains("Success") || page.contains("Already Installed"))
    })?;
    client.ok("clusterctl exec blog_web sh -c 'echo photo >/var/www/html/upload'")?;
    reader.sees_site()?;
    reader.follow("Deploy")?;

    contains(&reader.follow("Add alerts")?, &["no faults"])?;
    webhook.request("chat", 1)?;
    webhook.request("ping", 1).map(drop)
}
