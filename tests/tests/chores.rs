//! Runs the commands of docs/guides/chores.md as they are printed. `machines/access.rs` runs its last section.

use crate::shell::{Shell, contains, in_lab};
use anyhow::{Context, Result, ensure};
use cluster_tests::paths;

const PAGE: &str = include_str!("../../docs/guides/chores.md");
const PRODUCTION: &str = include_str!("../../vagrant/examples/production.yml");
const SITE_URL: &str = "select option_value from wp_options where option_name = 'siteurl'";

/// One section of the guide, and the node on which its commands run.
struct Chore<'a> {
    node: Shell<'a>,
    text: &'static str,
}

impl<'a> Chore<'a> {
    fn new(node: Shell<'a>, heading: &str) -> Result<Self> {
        let text = PAGE.split("\n## ").find(|it| it.starts_with(heading));
        let text = text.with_context(|| format!("the guide has no section {heading:?}"))?;
        Ok(Self { node, text })
    }

    /// Returns the commands of each indented paragraph.
    fn blocks<const N: usize>(&self) -> Result<[Vec<String>; N]> {
        let blocks = self.text.split("\n\n").filter(|it| it.starts_with("    "));
        let commands = |block: &str| -> Vec<String> {
            let joined = block.replace("|\n", "|");
            joined.lines().map(str::to_owned).collect()
        };
        let all: Vec<Vec<String>> = blocks.map(commands).collect();
        all.try_into()
            .ok()
            .with_context(|| format!("the section doesn't have {N} blocks"))
    }

    /// Runs commands that must succeed, and returns their output.
    fn follow(&self, commands: &[String]) -> Result<String> {
        let outputs: Result<Vec<String>> = commands.iter().map(|it| self.node.ok(it)).collect();
        Ok(outputs?.join("\n"))
    }

    /// Returns the fenced blocks in a language.
    fn fenced(&self, language: &str) -> Vec<&'static str> {
        let parts = self.text.split("```");
        parts
            .filter_map(|part| part.strip_prefix(language)?.strip_prefix('\n'))
            .collect()
    }
}

/// Returns the text before (`-`) or after (`+`) a diff.
fn side(diff: &str, sign: char) -> String {
    let lines = diff.split_inclusive('\n');
    lines
        .filter_map(|line| line.strip_prefix([' ', sign]))
        .collect()
}

fn write(node: Shell<'_>, name: &str, text: &str) -> Result<()> {
    node.ok(&format!("cat >{name} <<'END'\n{text}\nEND"))
        .map(drop)
}

fn same(found: &str, expected: &str) -> Result<()> {
    ensure!(found == expected, "expected {expected:?}, found {found:?}");
    Ok(())
}

/// Loads images, and creates the repository and the `.env` of the production guide.
fn prepare(node: Shell<'_>, images: &[&str]) -> Result<()> {
    for name in images {
        node.ok(&format!(
            "c image load -i '{}'",
            paths::image(name)?.display()
        ))?;
    }
    node.ok("echo 'correct horse battery' >pass
        c repository create --passphrase-file pass offsite /srv/backups
        for name in DB_PASSWORD DB_ROOT_PASSWORD; do echo $name=$(openssl rand -hex 20); done >.env")
    .map(drop)
}

/// Returns a command that requests a page as a browser does, and prints the response with its head.
fn browse(stack: &str, page: &str) -> String {
    let host = format!("{stack}.example.com");
    format!(
        "curl -ksSi -m 60 -H 'Accept: text/html' --resolve {host}:443:127.0.0.1 'https://{host}/{page}'"
    )
}

/// Waits until production shows the title from its database.
fn sees_blog(node: Shell<'_>) -> Result<()> {
    node.prints_soon(&browse("blog", "wp-login.php"), "Chores")
}

fn sql(node: Shell<'_>, stack: &str, statement: &str) -> Result<String> {
    let client = r#"mariadb -h 127.0.0.1 -u wordpress -p"$MYSQL_PASSWORD" wordpress -Ne "$0""#;
    node.ok(&format!(
        "c exec {stack}_db sh -c '{client}' \"{statement}\""
    ))
}

/// Returns a field of each running task of a service.
fn running(node: Shell<'_>, service: &str, field: &str) -> Result<String> {
    let filter = format!(r#".[] | select(.status.state == "running").{field}"#);
    node.ok(&format!(
        "c service ps --format json {service} | jq -r '{filter}'"
    ))
}

fn blog_tasks(node: Shell<'_>) -> Result<String> {
    Ok(running(node, "blog_web", "id")? + &running(node, "blog_db", "id")?)
}

/// Deploys the stack of the production guide, with a site, an uploaded file and backups.
fn deploy_blog(node: Shell<'_>) -> Result<()> {
    prepare(node, &["wordpress", "mariadb"])?;
    write(node, "production.yml", PRODUCTION)?;
    node.ok("c tag wordpress wordpress:php8.3; c deploy -c production.yml blog")?;
    let install = format!(
        "{} -d weblog_title=Chores -d user_name=admin -d admin_password=horse -d admin_password2=horse \
         -d admin_email=ops@example.com | grep -E 'Success|Already Installed' && echo finished",
        browse("blog", "wp-admin/install.php?step=2")
    );
    node.prints_soon(&install, "finished")?;
    node.ok("c exec blog_web sh -c 'echo photo >/var/www/html/upload'")?;
    for volume in ["blog_db", "blog_files"] {
        // The first scheduled backup may be in progress.
        node.prints_soon(&format!("c volume backup {volume}"), "Snapshot")?;
    }
    sees_blog(node)
}

#[test]
#[ignore = "long: make test-long"]
fn a_staging_copy_has_productions_data_and_leaves_production_alone() {
    in_lab(1, |[node, _]| {
        deploy_blog(node)?;
        let (tasks, url) = (blog_tasks(node)?, sql(node, "blog", SITE_URL)?);
        let chore = Chore::new(node, "Make a staging copy")?;
        let [clone, rename, remove] = chore.blocks()?;
        let create = [
            clone.concat().replace("198.51.100.7", "127.0.0.1"),
            rename.concat(),
        ];
        node.fails(
            "c deploy -c production.yml staging",
            "belongs to service blog_web",
        )?;

        chore.follow(&create)?;
        same(
            &sql(node, "staging", SITE_URL)?,
            "https://staging.example.com",
        )?;
        node.prints("c exec staging_web cat /var/www/html/upload", "photo")?;
        let login = browse("staging", "wp-login.php");
        node.prints_soon(&login, "https://staging.example.com/wp-login.php")?;
        node.prints(
            &login.replace("127.0.0.1", &node.0.address().to_string()),
            "not allowed",
        )?;
        node.fails(
            "c exec staging_web busybox nc -w 2 $(c exec blog_db hostname -i) 3306",
            "unreachable",
        )?;
        let filter = r#"[.[] | select(.nodes[] | .backup.next_at or .standbys[0]).name] | unique | join(" ")"#;
        let protected = node.ok(&format!("c volume ls --format json | jq -r '{filter}'"))?;
        same(&protected, "blog_db blog_files")?;

        sql(node, "staging", "drop table wp_options")?;
        node.ok("c exec staging_web rm /var/www/html/upload")?;
        chore.follow(&remove)?;
        chore.follow(&create)?;
        node.prints("c exec staging_web cat /var/www/html/upload", "photo")?;

        node.prints_soon("c doctor | grep -c 'was proven'", "2")?;
        same(&blog_tasks(node)?, &tasks)?;
        same(&sql(node, "blog", SITE_URL)?, &url)?;
        node.prints("c exec blog_web cat /var/www/html/upload", "photo")?;
        let snapshots = node.ok("c volume snapshots --format json")?;
        ensure!(!snapshots.contains("staging"), "{snapshots}");
        sees_blog(node)
    });
}

/// Both images have the programs of PostgreSQL 15, each with the volume layout of its tag.
#[test]
#[ignore = "long: make test-long"]
fn postgresql_moves_to_a_new_volume_by_a_dump_and_returns_by_a_rollback() {
    in_lab(1, |[node, _]| {
        prepare(node, &["postgres", "postgres-18"])?;
        node.ok(r#"mkdir app
            printf 'FROM busybox:1\nSTOPSIGNAL SIGKILL\nCMD ["sleep", "100000"]\n' >app/Dockerfile
            c build -q -t shop:1 app"#)?;
        let psql = |statement: &str| {
            node.ok(&format!(
                "c exec shop_db psql -h 127.0.0.1 -U postgres -Atc '{statement}'"
            ))
        };
        let has_rows = |count: &str| same(&psql("select count(*) from orders")?, count);
        let chore = Chore::new(node, "Upgrade PostgreSQL")?;
        let [dump, restore, start, go_back] = chore.blocks()?;
        let diff = chore.fenced("diff").concat();
        write(node, "shop.yml", &side(&diff, '-'))?;
        node.ok("c deploy -c shop.yml shop")?;
        psql("create table orders as select generate_series(1, 1000) as id")?;

        node.fails(
            "sed s/postgres:15/postgres:18/ shop.yml >newer.yml; c deploy -c newer.yml shop",
            "has the data of another version",
        )?;
        node.ok("c stack rollback shop")?;
        has_rows("1000")?;

        chore.follow(&dump)?;
        write(node, "shop.yml", &side(&diff, '+'))?;
        contains(
            &chore.follow(&restore)?,
            &["its data stays in volume shop_db"],
        )?;
        same(&running(node, "shop_web", "id")?, "")?;
        has_rows("1000")?;
        chore.follow(&start)?;
        node.prints("c service ls", "postgres:18")?;
        node.ok("c exec shop_web true")?;
        psql("insert into orders values (0)")?;
        has_rows("1001")?;

        chore.follow(&go_back)?;
        node.prints("c service ls", "postgres:15")?;
        node.ok("c exec shop_web true")?;
        has_rows("1000")?;
        node.prints("c volume ls", "shop_db18")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn a_new_database_password_works_and_the_old_one_is_refused() {
    in_lab(1, |[node, _]| {
        deploy_blog(node)?;
        let chore = Chore::new(node, "Change the database password")?;
        let [change] = chore.blocks()?;
        chore.follow(&change)?;
        sees_blog(node)?;
        let login =
            r#"c exec blog_db mariadb -h 127.0.0.1 -u wordpress -p"$DB_PASSWORD" -e 'select 1'"#;
        node.ok(&format!(". ./.env; {login}"))?;
        node.fails(&format!(". ./.env.old; {login}"), "Access denied")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn visitors_get_the_maintenance_page_and_a_drain_keeps_the_site_up() {
    in_lab(1, |[node, _]| {
        deploy_blog(node)?;
        let chore = Chore::new(node, "Take the site or a node down")?;
        let [page, stop, start, drain, activate] = chore.blocks()?;
        chore.follow(&page)?;
        let mut file = PRODUCTION.to_owned();
        for diff in chore.fenced("diff") {
            let before = side(diff, '-');
            contains(&file, &[before.as_str()])?;
            file = file.replace(&before, &side(diff, '+'));
        }
        write(node, "production.yml", &file)?;
        let database = running(node, "blog_db", "id")?;
        chore.follow(&stop)?;
        let response = node.ok(&browse("blog", "wp-login.php"))?;
        contains(&response, &[" 503", "<h1>We are back at 14:00 UTC.</h1>"])?;
        same(&running(node, "blog_db", "id")?, &database)?;
        chore.follow(&start)?;
        sees_blog(node)?;

        if running(node, "blog_db", "hostname")? != "node2" {
            node.ok("c volume move blog_db node2")?;
        }
        let availability =
            r#"c node ls --format json | jq -r '[.[].spec.availability] | join(" ")'"#;
        chore.follow(&drain)?;
        node.prints(availability, "active drain")?;
        node.runs_on("blog_db", "node1")?;
        node.runs_on("blog_web", "node1")?;
        sees_blog(node)?;
        node.prints("c exec blog_web cat /var/www/html/upload", "photo")?;
        chore.follow(&activate)?;
        node.prints(availability, "active active")
    });
}
