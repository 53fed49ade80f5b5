//! Runs the commands of docs/guides/chores.md as they are printed. `machines/access.rs` runs its last section.

use anyhow::{Context, Result, ensure};
use cluster_tests::notes::{self, COMPOSE_FILE, side};
use cluster_tests::paths;
use cluster_tests::shell::{Shell, contains, in_lab};

const PAGE: &str = include_str!("../../../docs/guides/chores.md");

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
        echo DB_PASSWORD=$(openssl rand -hex 20) >.env")
        .map(drop)
}

/// Returns a command that requests the page as a browser does, and prints the response with its head.
fn browse(stack: &str) -> String {
    let host = format!("{stack}.example.com");
    format!(
        "curl -ksSi -m 60 -H 'Accept: text/html' --resolve {host}:443:127.0.0.1 'https://{host}/'"
    )
}

/// Waits until production shows the note from its database.
fn sees_notes(node: Shell<'_>) -> Result<()> {
    node.prints_soon(&browse("notes"), "Chores")
}

fn sql(node: Shell<'_>, stack: &str, statement: &str) -> Result<String> {
    node.ok(&format!(
        "c exec {stack}_db psql -U postgres -Atc \"{statement}\""
    ))
}

/// Returns a field of each running task of a service.
fn running(node: Shell<'_>, service: &str, field: &str) -> Result<String> {
    let filter = format!(r#".[] | select(.status.state == "running").{field}"#);
    node.ok(&format!(
        "c service ps --format json {service} | jq -r '{filter}'"
    ))
}

fn notes_tasks(node: Shell<'_>) -> Result<String> {
    Ok(running(node, "notes_web", "id")? + &running(node, "notes_db", "id")?)
}

/// Deploys the stack of the production guide, with a note.
fn deploy_notes(node: Shell<'_>) -> Result<()> {
    prepare(node, &[])?;
    node.ok(&notes::load_images()?)?;
    node.ok(&format!(
        "cp '{}'/* .; echo COMPOSE_PROJECT_NAME=notes >>.env; c deploy",
        notes::FOLDER
    ))?;
    sql(node, "notes", "insert into notes (text) values ('Chores')")?;
    sees_notes(node)
}

#[test]
#[ignore = "long: make test-long"]
fn a_staging_copy_has_productions_data_and_leaves_production_alone() {
    in_lab(1, |[node, _]| {
        deploy_notes(node)?;
        let tasks = notes_tasks(node)?;
        let chore = Chore::new(node, "Create a staging environment")?;
        let [clone, remove] = chore.blocks()?;
        let create = [clone.concat().replace("198.51.100.7", "127.0.0.1")];
        node.fails("c deploy staging", "belongs to service notes_web")?;

        chore.follow(&create)?;
        let page = browse("staging");
        node.prints_soon(&page, "Chores")?;
        node.prints(
            &page.replace("127.0.0.1", &node.0.address().to_string()),
            "not allowed",
        )?;
        node.fails(
            "c exec staging_db busybox nc -w 2 $(c exec notes_db hostname -i) 5432",
            "unreachable",
        )?;
        let filter = r#"[.[] | select(.nodes[] | .backup.next_at or .standbys[0]).name] | unique | join(" ")"#;
        let protected = node.ok(&format!("c volume ls --format json | jq -r '{filter}'"))?;
        same(&protected, "notes_db")?;

        sql(node, "staging", "drop table notes")?;
        chore.follow(&remove)?;
        chore.follow(&create)?;
        node.prints_soon(&page, "Chores")?;

        node.prints_soon("c doctor || true", "was proven")?;
        same(&notes_tasks(node)?, &tasks)?;
        let snapshots = node.ok("c volume snapshots --format json")?;
        ensure!(!snapshots.contains("staging"), "{snapshots}");
        sees_notes(node)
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
        deploy_notes(node)?;
        let chore = Chore::new(node, "Change the database password")?;
        let [change] = chore.blocks()?;
        chore.follow(&change)?;
        sees_notes(node)?;
        let login = r#"c exec notes_db psql "postgres://postgres:$DB_PASSWORD@db" -c 'select 1'"#;
        node.ok(&format!(". ./.env; {login}"))?;
        node.fails(&format!(". ./.env.old; {login}"), "authentication failed")
    });
}

#[test]
#[ignore = "long: make test-long"]
fn visitors_get_the_maintenance_page_and_a_drain_keeps_the_site_up() {
    in_lab(1, |[node, _]| {
        deploy_notes(node)?;
        let chore = Chore::new(node, "Take the site or a node down")?;
        let [page, stop, start, drain, activate] = chore.blocks()?;
        chore.follow(&page)?;
        let mut file = COMPOSE_FILE.to_owned();
        for diff in chore.fenced("diff") {
            let before = side(diff, '-');
            contains(&file, &[before.as_str()])?;
            file = file.replace(&before, &side(diff, '+'));
        }
        write(node, "compose.yml", &file)?;
        let database = running(node, "notes_db", "id")?;
        chore.follow(&stop)?;
        let response = node.ok(&browse("notes"))?;
        contains(&response, &[" 503", "<h1>We are back at 14:00 UTC.</h1>"])?;
        same(&running(node, "notes_db", "id")?, &database)?;
        chore.follow(&start)?;
        sees_notes(node)?;

        if running(node, "notes_db", "hostname")? != "node2" {
            node.ok("c volume move notes_db node2")?;
        }
        let availability =
            r#"c node ls --format json | jq -r '[.[].spec.availability] | join(" ")'"#;
        chore.follow(&drain)?;
        node.prints(availability, "active drain")?;
        node.runs_on("notes_db", "node1")?;
        node.runs_on("notes_web", "node1")?;
        sees_notes(node)?;
        chore.follow(&activate)?;
        node.prints(availability, "active active")
    });
}
