//! Stacks that follow a Git repository, with real `git` over sshd and `git http-backend`.

use super::refused_commits::{Case, app, beyond_the_stack, compose, incomplete, web};
use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::webhook::{Webhook, summary};
use cluster_tests::{Lab, git::Repository, paths, server::Server, wait_for, web::Client};

const SITE: &str = "echo 'FROM busybox:1
COPY page /www/index.html
COPY start /start
CMD sh /start' >Dockerfile
echo 'exec httpd -f -h /www' >start; echo one >page; echo first >settings
echo 'services:
  web:
    build: .
    stop_signal: SIGKILL
    x-routes: [http://shop.test -> 80]
    volumes: [./settings:/settings:ro]
  db:
    image: busybox:1
    command: sleep 100000
    stop_signal: SIGKILL
    environment: {PASSWORD: $PASSWORD}
    volumes: [./data:/data, ./settings:/settings:ro]' >compose.yml
printf '%s\\n' '*' '!page' '!start' >.dockerignore";

fn with_repository(
    nodes: usize,
    managers: usize,
    scenario: impl FnOnce(&Lab, Shell<'_>, Repository) -> Result<()>,
) {
    let lab = Lab::builder()
        .nodes(nodes)
        .managers(managers)
        .neighbour()
        .up()
        .expect("a lab");
    let run = || {
        let manager = Shell(lab.node(1));
        manager.ok(&format!(
            "c image load -i '{}'",
            paths::image("busybox")?.display()
        ))?;
        scenario(&lab, manager, Repository::start(&lab)?)
    };
    lab.passes(run());
}

/// Waits until the run of a commit has ended. Returns its result and its reason.
fn result(manager: Shell<'_>, commit: &str) -> Result<String> {
    let filter = format!(
        r#".runs[0] | select(.commit == "{commit}" and .result != "running") | .result + " " + .reason"#
    );
    let mut text = String::new();
    wait_for(format!("commit {commit} was tried"), LIMIT, || {
        text = manager.ok(&format!(
            "c stack source shop --format json | jq -r '{filter}'"
        ))?;
        Ok(!text.is_empty())
    })?;
    Ok(text)
}

fn tasks(manager: Shell<'_>, service: &str) -> Result<String> {
    manager.ok(&format!(
        "c service ps --format json {service} | jq -r '.[] | select(.desired == \"running\").id'"
    ))
}

/// Starts an sshd on the neighbour, with an account and a /run of its own. Returns it, and the fingerprint of its key.
fn sshd(lab: &Lab) -> Result<(Server, String)> {
    let host = Shell(lab.neighbour()?);
    let fingerprint = host.ok("ssh-keygen -q -t ed25519 -N '' -f host_key; mkdir -p /run/sshd
        printf '%s\\n' 'git:*:0:0::/srv:/bin/sh' 'sshd:*:100:65534::/run/sshd:/bin/false' >passwd
        printf '%s\\n' 'HostKey /srv/host_key' 'AuthorizedKeysFile /srv/keys' 'AuthenticationMethods publickey' \\
            'KexAlgorithms curve25519-sha256' 'StrictModes no' 'PidFile none' >sshd_config
        ssh-keygen -lf host_key | cut -d ' ' -f 2")?;
    let script =
        "mount -n --bind /srv/passwd /etc/passwd; exec /usr/sbin/sshd -De -f /srv/sshd_config";
    let server = Server::start(
        host.0.command(["unshare", "-m", "sh", "-ec", script])?,
        &lab.record().dir()?.join("sshd.log"),
    )?;
    host.prints_soon("ssh-keyscan 127.0.0.1", "ssh-ed25519")?;
    Ok((server, fingerprint))
}

#[test]
fn a_push_is_built_and_released_and_a_broken_one_is_one_alert() {
    with_repository(2, 1, |lab, manager, git| {
        let ((_sshd, fingerprint), hook) = (sshd(lab)?, Webhook::start(lab)?);
        let (host, client) = (Shell(lab.neighbour()?), Client::new(lab.node(1).address()));
        let page = || client.wait_for("http://shop.test/", 200).map(|it| it.body);
        let first = git.push("Open the shop", SITE)?;
        let link = format!(
            "c stack link shop ssh://git@{}{}/shop.git --interval 1s --env-file env --allow host:shop.test --allow image:busybox </dev/null",
            host.0.address(),
            git.folder.display()
        );
        manager.ok(r"printf '\357\273\277PASSWORD=a-private-value\r\n' >env")?;
        manager.fails(&link, &fingerprint)?;
        manager.fails(
            &format!("{link} --host-key SHA256:other"),
            "nothing was changed",
        )?;
        manager.fails(
            &format!("{link} --host-key {fingerprint}"),
            "add the deploy key",
        )?;
        let source = manager.ok("c stack source shop --format json")?;
        ensure!(
            !source.contains("private-value") && !source.contains("PRIVATE"),
            "{source}"
        );
        host.ok(&format!(
            "echo '{}' >keys",
            manager.ok("c stack source shop --format json | jq -r .deploy_key")?
        ))?;
        contains(&result(manager, &first)?, &["succeeded"])?;
        assert_eq!(page()?, "one\n");
        manager.prints("c stack source shop --output", "COPY page")?;
        manager.prints(
            "c exec shop_db sh -c 'echo kept >/data/file; echo $PASSWORD'",
            "a-private-value",
        )?;
        manager.ok(&format!("c alert add --after 3s {}", hook.url("json")))?;

        let (web, db) = (tasks(manager, "shop_web")?, tasks(manager, "shop_db")?);
        contains(
            &result(manager, &git.push("Explain", "echo text >README")?)?,
            &["succeeded"],
        )?;
        assert_eq!(tasks(manager, "shop_web")?, web);
        let second = git.push("Count on", "echo two >page")?;
        contains(&result(manager, &second)?, &["succeeded"])?;
        assert_eq!((page()?, tasks(manager, "shop_db")?), ("two\n".into(), db));
        contains(
            &manager.ok("c stack history shop")?,
            &[&second[..7], "Count on", "Developer"],
        )?;

        let broken = git.push(
            "Break it",
            "echo three >page; echo 'echo no such module; exit 1' >start",
        )?;
        contains(&result(manager, &broken)?, &["failed"])?;
        // A busy machine also reports its slow disk.
        let alerts = |count: usize| -> Result<Vec<_>> {
            let mut sent = Vec::new();
            wait_for(format!("{count} alerts name the stack"), LIMIT, || {
                sent = hook.requests("json");
                sent.retain(|request| request.body.contains("shop"));
                Ok(sent.len() >= count)
            })?;
            Ok(sent)
        };
        contains(&alerts(1)?[0].body, &[&broken[..7], "Break it"])?;
        assert_eq!(page()?, "two\n");
        manager.prints("c stack source shop --output", "no such module")?;
        let fixed = git.push(
            "Mend it",
            "git checkout -q HEAD~ start; echo second >settings",
        )?;
        contains(&result(manager, &fixed)?, &["succeeded"])?;
        assert_eq!(page()?, "three\n");
        manager.prints("c exec shop_db cat /data/file /settings", "kept\nsecond")?;
        let sent = alerts(2)?;
        contains(&summary(&sent[1])?, &["resolved"])?;
        assert_eq!(sent.len(), 2);

        manager.ok("c stack rollback shop; c stack pause shop")?;
        git.push("Skip this", "echo four >page")?;
        let last = git.push("Take this", "echo five >page")?;
        assert_eq!(page()?, "two\n");
        manager.ok("c stack resume shop")?;
        contains(&result(manager, &last)?, &["succeeded"])?;
        ensure!(page()? == "five\n" && !manager.ok("c stack source shop")?.contains("Skip this"));
        manager.prints(
            "c image prune -af --node node2; c volume prune -af; c exec shop_db cat /data/file",
            "kept",
        )?;
        // Without binds, a worker may build.
        git.push(
            "Plain",
            "echo 'services: {plain: {build: ., deploy: {replicas: 0}}}' >compose.yml",
        )?;
        manager.prints(
            "c stack sync shop; c image ls --node node2 | grep -c shop-plain:git-",
            "\n1",
        )?;
        manager.fails("c stack rm shop; c stack sync shop", "has no source")
    });
}

#[test]
fn a_commit_reaches_nothing_outside_its_stack() {
    with_repository(1, 1, |_, manager, git| {
        manager.ok("echo KEY=of-the-manager >secret; echo 'services: {a: {image: of-the-manager}}' >other.yml")?;
        manager.deploy("services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: }")?;
        git.push(
            "Begin",
            &format!(
                "ln -s /srv link; {}",
                web("environment: {SEEN: '-${HOME:-}${PATH:-}-'}", "")
            ),
        )?;
        manager.prints(
            &format!(
                "c stack link shop {} --allow image:busybox; c exec shop_web sh -c 'echo $SEEN'",
                git.url
            ),
            "\n--",
        )?;
        // The deploy waits for the health check, so its process can be examined.
        let waiting = git.push(
            "Wait",
            &web(
                "healthcheck: {test: 'touch /checked; test -e /go', interval: 100ms, start_period: 1h}",
                "",
            ),
        )?;
        manager.ok("c stack sync -d shop")?;
        manager.prints_soon(
            "for p in /proc/[0-9]*; do grep -qs -e --checkout $p/cmdline && grep -qs ^Uid:.65534 $p/status && ls $p/root | xargs; done; true",
            "files-of-the-commit git tmp",
        )?;
        // The old task may still run. Only the new one has a health check.
        manager.prints_soon("c exec shop_web mv /checked /go && echo done", "done")?;
        contains(&result(manager, &waiting)?, &["succeeded"])?;
        manager.ok("docker tag busybox:1 127.0.0.1:1/loaded")?;
        for Case { script, reason } in beyond_the_stack() {
            git.push("Try", &script)?;
            manager.fails("c stack sync shop", reason)?;
            ensure!(
                !manager
                    .ok("c stack source shop --output; c stack source shop")?
                    .contains("of-the-manager"),
                "{script}"
            );
        }
        let cure =
            manager.ok("c stack source shop | sed -n 's/.* run `\\(.*\\)`.*/\\1/p' | head -1")?;
        manager.prints(&format!("{cure}; c route ls"), "bank.test")?;

        manager.ok(&format!(
            "{}\nc deploy shop",
            web("volumes: ['/srv/old:/data']", "")
        ))?;
        git.push("Forget the data", &web("volumes: ['./data:/data']", ""))?;
        manager.fails("c stack sync shop", "its data stays in folder /srv/old")?;
        let cure =
            manager.ok("c stack source shop | sed -n 's/.* run `\\(.*\\)`.*/\\1/p' | head -1")?;
        manager.ok(&format!("{cure}; c exec shop_web touch /data/orders"))?;
        // The permission was for one commit.
        git.push(
            "Rename the folder",
            &web("volumes: ['./storage:/data']", ""),
        )?;
        manager.fails("c stack sync shop", "a commit may not take data")?;
        manager.prints("c exec shop_web ls /data", "orders")?;

        manager.prints("c stack unlink shop; c service ls", "shop_web")
    });
}

#[test]
fn a_withdrawn_permission_ends_and_a_commit_waits_for_its_port() {
    with_repository(1, 1, |_, manager, git| {
        let push = |keys: &str, rest: &str| {
            git.push(
                "Change",
                &compose(&format!("services: {{web: {{<<: *idle, {keys}}}}}\n{rest}")),
            )
        };
        push(
            "volumes: ['v:/v:ro']",
            "volumes: {v: {driver_opts: {type: tmpfs}}}",
        )?;
        manager.ok(&format!(
            "c stack link shop {} --allow image:busybox --allow power",
            git.url
        ))?;
        push("init: true", "")?;
        manager.ok("c stack link shop --allow image:busybox")?;
        manager.fails("c stack rollback shop", "--allow 'power'")?;
        manager.fails("c service rollback shop_web", "--allow 'power'")?;
        push("volumes: ['v:/v']", "volumes: {v: }")?;
        manager.fails("c stack sync shop", "--allow 'volume:shop_v'")?;

        manager.deploy(
            "services: {db: {<<: *idle, ports: [{target: 80, published: 9000, mode: host}]}}",
        )?;
        push("ports: ['9000:80']", "")?;
        manager.fails("c stack sync shop", "published by service s_db")?;
        manager.ok("c stack rm s")?;
        manager.prints_soon("c service ls | grep shop_web", "9000")
    });
}

#[test]
fn webhooks_and_pipelines_only_make_the_leader_look() {
    with_repository(1, 1, |lab, manager, mut git| {
        git.serve_https(lab, "git:a-token")?;
        let version = |number: u32| {
            compose(&format!(
                "services: {{web: {{<<: *idle, environment: {{V: {number}}}}}}}"
            ))
        };
        git.push("Begin", &version(0))?;
        let link = format!(
            "c stack link shop {} --allow image:busybox --interval 1h --token-file -",
            git.url
        );
        manager.fails(&format!("echo a-token | {link}"), "certificate")?;
        manager.ok(&format!(
            "mount --bind {}/cert.pem /etc/ssl/certs/ca-certificates.crt",
            git.folder.display()
        ))?;
        manager.fails(&format!("echo wrong | {link}"), "--token-file")?;
        manager.ok(&format!(
            "echo a-token | {link}; c cluster update --dashboard https://dash.test"
        ))?;
        let secret = manager.ok("c stack source shop --format json | jq -r .hook_secret")?;
        let signature = manager.ok(&format!(
            "seq 30000 >body; openssl dgst -sha256 -hmac {secret} -r body | cut -d ' ' -f 1"
        ))?;
        let post = |header: &str, path: &str| {
            format!(
                "curl -sk --http1.1 --noproxy '*' --resolve dash.test:443:{} -w '%{{http_code}}' --data-binary @body -H '{header}' https://dash.test/{path}",
                lab.node(1).address()
            )
        };
        manager.prints_soon(&post("X-Gitlab-Token: wrong", "hooks/shop"), "401")?;
        manager.prints(
            &post(&format!("X-Gitea-Signature: {secret}"), "hooks/shop"),
            "401",
        )?;
        let headers = [
            format!("X-Hub-Signature-256: sha256={signature}"),
            format!("X-Gitea-Signature: {signature}"),
            format!("X-Forgejo-Signature: {signature}"),
            format!("X-Gitlab-Token: {secret}"),
        ];
        for header in &headers {
            let commit = git.push("Change", "")?;
            manager.prints(&post(header, "hooks/other"), "401")?;
            manager.prints(&post(header, "hooks/shop"), "202")?;
            contains(&result(manager, &commit)?, &["succeeded"])?;
        }
        let form = post(&format!("X-Gitea-Signature: {signature}"), "hooks/shop")
            .replace("--data-binary @", "--data-urlencode payload@");
        manager.prints(&form, "202")?;
        manager.prints(
            &format!(
                "{} -H 'X-Hub-Signature-256: sha256='",
                post(&headers[3], "hooks/shop")
            ),
            "202",
        )?;
        let bearer = format!("Authorization: Bearer {secret}");
        let wait = |commit: &str| post(&bearer, &format!("hooks/shop?commit={commit}"));
        manager.prints(
            &format!(
                "{}; c exec shop_web sh -c 'echo $V'",
                wait(&git.push("Work", &version(7))?)
            ),
            "2007",
        )?;
        manager.prints(
            &wait(&git.push("Fail", "echo 'services: [' >compose.yml")?),
            "422",
        )?;
        manager.prints(&wait("0123456789"), "409")?;
        manager.prints(&format!("echo >body; {}", post(&bearer, "action")), "403")
    });
}

#[test]
fn a_commit_deploys_what_it_says_or_fails() {
    with_repository(1, 1, |_, manager, git| {
        let files = "echo 'services: {tools: {image: busybox:1}}' >compose.yml; echo FROM busybox:1 >app/Dockerfile; echo 1 >app/conf/a";
        git.push(
            "Begin",
            &format!(
                "{}\n{files}",
                app("env_file: .env, volumes: [./conf:/conf], environment: {AT: $SOURCE_COMMIT}")
            ),
        )?;
        manager.ok(r#"echo "PASSWORD='a \$b \"c\"'" >env"#)?;
        manager.ok(&format!(
            "c stack link shop {} --folder app --env-file env --allow image:busybox --interval 1s",
            git.url
        ))?;
        let commit = git.push("Elsewhere", "echo text >README")?;
        result(manager, &commit)?;
        manager.prints(
            "c exec shop_web sh -c 'echo $AT $PASSWORD'",
            &format!(r#"{commit} a $b "c""#),
        )?;

        for Case { script, reason } in incomplete() {
            contains(
                &result(manager, &git.push("Try", &script)?)?,
                &["failed", reason],
            )?;
        }
        let cure =
            manager.ok("c stack source shop | sed -n 's/.* run `\\(.*\\)`.*/\\1/p' | head -1")?;
        manager.prints(&format!("{cure}; c exec shop_web cat /conf/a"), "\n1")?;
        contains(
            &result(manager, &git.push("Go on", "echo text >app/README")?)?,
            &["succeeded"],
        )
    });
}

#[test]
fn a_run_gives_way_and_only_its_own_files_end_a_rollback() {
    with_repository(1, 1, |_, manager, git| {
        let services = "services: {web: {build: ., image: app, init: true}, worker: {image: 'app:latest', init: true}}";
        let step = |run: &str| {
            format!("printf 'FROM busybox:1\\nRUN {run}\\nCMD sleep 1000' >app/Dockerfile")
        };
        let (labels, code) = ("c stack source shop", "c exec shop_worker cat /code");
        git.push(
            "Hang",
            &format!(
                "mkdir app; echo \"{services}\" >app/compose.yml; {}",
                step("sleep 1000")
            ),
        )?;
        manager.ok(&format!(
            "c stack link -d shop {} --folder app --allow image:busybox --interval 1s",
            git.url
        ))?;
        let is_building = "timeout 1 clusterctl stack source shop --output || true";
        manager.prints_soon(is_building, "RUN sleep")?;
        manager.prints(&format!("c stack pause shop; {labels}"), "cancelled")?;
        manager.prints_soon(&format!("c stack resume shop; {labels}"), "running")?;
        // A run that has not fetched yet would take the next commit.
        manager.prints_soon(is_building, "RUN sleep")?;
        contains(
            &result(manager, &git.push("One", &step("echo one >/code"))?)?,
            &["succeeded"],
        )?;
        manager.prints(labels, "has replaced it")?;
        contains(
            &result(manager, &git.push("Two", &step("echo two >/code"))?)?,
            &["succeeded"],
        )?;
        manager.prints(code, "two")?;
        result(manager, &git.push("Blog", "echo 1 >blog")?)?;
        manager.prints(labels, "unchanged")?;

        manager.prints(&format!("c stack rollback shop; {labels}"), "rolled back")?;
        result(manager, &git.push("Blog", "echo 2 >blog")?)?;
        let secret = "c stack source shop --format json | jq -r .hook_secret";
        let old = manager.ok(secret)?;
        let said = manager.ok("c stack link shop --renew secret")?;
        ensure!(
            !said.contains(&old) && said.contains(&manager.ok(secret)?),
            "{said}"
        );
        manager.prints(code, "one")?;
        manager.prints(&format!("c stack sync shop; {code}"), "two")
    });
}

#[test]
fn a_source_follows_tags_with_submodules_and_sha_256() {
    with_repository(1, 1, |lab, manager, git| {
        let ((_sshd, fingerprint), host) = (sshd(lab)?, Shell(lab.neighbour()?));
        let stack = compose("services: {web: {<<: *idle, volumes: ['./theme:/theme:ro']}}");
        git.push("Make other repositories", &format!(r#"(cd ..
g() {{ git -c user.name=a -c user.email=a@example.test -c advice.addEmbeddedRepo=false "$@"; }}
for name in site site/theme site/docs; do git init -q -b main --object-format=sha256 $name; done
cd site; {stack}
g -C docs commit -q --allow-empty -m docs
printf '[submodule "%s"]\npath = %s\nurl = %s\n' theme theme ./theme docs docs https://127.0.0.2:1/docs >.gitmodules
for tag in v1.9 v1.10 v1.10-rc1 other; do echo $tag >theme/v; g -C theme add v; g -C theme commit -qm $tag; g -C theme tag $tag; g add -A; g commit -qm $tag; g tag -am $tag $tag; done
# This sshd speaks the first protocol of Git, and the pinned commit is no longer a tip.
g -C theme tag -d v1.10)"#))?;
        let url = format!(
            "ssh://git@{}{}/site",
            host.0.address(),
            git.folder.display()
        );
        manager.ok(&format!(
            "c stack link -d shop {url} --host-key {fingerprint} --tag 'v*' --allow image:busybox"
        ))?;
        let add_key = || {
            host.ok(&format!(
                "echo '{}' >keys",
                manager.ok("c stack source shop --format json | jq -r .deploy_key")?
            ))
        };
        add_key()?;
        manager.prints("c stack sync shop", " v1.10 (")?;
        assert_eq!(manager.ok("c exec shop_web cat /theme/v")?, "v1.10");
        manager.prints("c stack link shop --renew key", "Add this deploy key")?;
        manager.fails("c stack sync shop", "add the deploy key")?;
        add_key()?;
        manager.ok("c stack sync shop")?;
        manager.fails(
            "c stack link shop http://127.0.0.1:1/a",
            "check that the Git server runs",
        )
    });
}

#[test]
fn a_run_stays_with_its_commit_when_the_leader_restarts() {
    with_repository(1, 1, |lab, manager, git| {
        let web = |keys: &str| {
            compose(&format!(
                "services: {{web: {{<<: *idle, deploy: {{update_config: {{monitor: 1s}}}}, {keys}}}}}"
            ))
        };
        git.push("Good", &web(""))?;
        manager.ok(&format!(
            "c stack link shop {} --allow power --allow image:busybox --interval 1s",
            git.url
        ))?;
        let slow = git.push("Slow", &web("volumes: ['/srv:/srv:ro'], healthcheck: {test: 'test -e /srv/go', interval: 1s, start_period: 20m}"))?;
        manager.prints_soon("c stack source shop", "release 2 is switching")?;
        let unrelated = git.push("Empty", "")?;
        lab.node(1).kill()?;
        lab.node(1).start()?;
        manager.prints_soon(
            "timeout 1 clusterctl stack source shop --output || true",
            "has begun already",
        )?;
        manager.ok("touch go")?;
        result(manager, &unrelated)?;
        manager.prints("c stack source shop --output", "It changes no file")?;
        let revert = git.push("Revert", &web(""))?;
        contains(&result(manager, &revert)?, &["succeeded"])?;
        let runs =
            r#"c stack source shop --format json | jq -r '.runs[] | "\(.commit) \(.release)"'"#;
        manager.prints(runs, &format!("{revert} 3\n{unrelated} 2\n{slow} 2"))
    });
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: make test-long"]
    fn a_new_service_that_crashes_holds_up_no_later_commit() {
        with_repository(1, 1, |_, manager, git| {
            let commit = git.push(
                "Crash",
                &compose("services: {web: {<<: *idle, command: 'false'}}"),
            )?;
            manager.ok(&format!(
                "c stack link -d shop {} --allow image:busybox --interval 1s",
                git.url
            ))?;
            contains(&result(manager, &commit)?, &["failed"])?;
            contains(
                &result(
                    manager,
                    &git.push("Mend", &compose("services: {web: *idle}"))?,
                )?,
                &["succeeded"],
            )
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn a_commit_is_built_again_if_its_builder_restarts() {
        with_repository(2, 1, |lab, manager, git| {
            let script = "printf 'FROM busybox:1\\nRUN sleep 15\\nCMD sleep 1000' >Dockerfile; echo 'services: {web: {build: ., init: true}}' >compose.yml";
            let commit = git.push("Build", script)?;
            manager.ok(&format!(
                "c stack link -d shop {} --allow image:busybox",
                git.url
            ))?;
            manager.prints_soon(
                "timeout 1 clusterctl stack source shop --output || true",
                "RUN sleep",
            )?;
            lab.node(2).stop()?;
            lab.node(2).start()?;
            contains(&result(manager, &commit)?, &["succeeded"])?;
            manager.prints("c stack source shop --output", "tries again")
        });
    }

    #[test]
    #[ignore = "long: make test-long"]
    fn a_new_leader_repeats_the_run_and_its_migration_runs_once() {
        with_repository(3, 3, |lab, manager, git| {
            let stack = compose(
                "services:
  web: {<<: *idle, depends_on: {migrate: {condition: service_completed_successfully}}, deploy: {placement: &two {constraints: [node.hostname==node2]}}}
  migrate:
    image: busybox:1
    command: sh -c 'echo run >>/srv/runs; until test -e /srv/go; do sleep 0.2; done'
    volumes: ['/srv:/srv']
    deploy: {placement: *two}",
            );
            let (commit, other) = (git.push("Migrate", &stack)?, Shell(lab.node(2)));
            manager.ok(&format!(
                "c stack link -d shop {} --allow power --allow image:busybox",
                git.url
            ))?;
            other.prints_soon("cat runs", "run")?;
            manager.prints("c node ls | grep -w leader", "node1")?;
            lab.node(1).power_off()?;
            other.prints_soon("c node inspect $(c stack source shop --format json | jq -r '.runs[0].manager') | grep -q node1 || echo moved", "moved")?;
            other.ok("touch go")?;
            contains(&result(other, &commit)?, &["succeeded"])?;
            assert_eq!(
                other.ok("cat runs; c stack history shop --format json | jq length")?,
                "run\n1"
            );
            Ok(())
        });
    }
}
