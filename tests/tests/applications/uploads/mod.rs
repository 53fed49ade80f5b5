//! Stacks that take uploads from `curl` with a deploy token.

mod archives;
mod interruptions;
mod limits;

use super::refused_commits::compose;
use anyhow::{Result, ensure};
use cluster_tests::ci_guide;
use cluster_tests::pipeline::{DASHBOARD, Pipeline};
use cluster_tests::shell::{Shell, contains, in_lab};
use cluster_tests::web::Client;

const ALLOWED: &str = "--allow host:shop.test --allow image:busybox";
/// Commits the present folder.
const COMMIT: &str = "git add -A; git -c user.name=Developer -c user.email=dev@example.test commit -q --allow-empty -m Change";

/// Creates the repository `shop` with a site, and the pipeline of that stack.
fn site(node: Shell<'_>) -> Result<Pipeline<'_>> {
    node.ok(&format!(
        r"git init -q -b main shop; cd shop
        printf 'FROM busybox:1\nCOPY page /www/index.html\nCOPY start /\nCMD sh /start\n' >Dockerfile
        echo 'echo listening; exec httpd -f -h /www' >start; echo one >page; echo first >settings
        {}",
        compose("services: {web: {build: ., stop_signal: SIGKILL, x-routes: [http://shop.test -> 80], volumes: [./settings:/settings:ro]}}")
    ))?;
    Pipeline::create(node, "shop", ALLOWED)
}

/// Returns the script that changes the repository, and uploads its commit.
fn upload(change: &str) -> String {
    format!("cd shop; {change}\n{COMMIT}; git archive HEAD | send")
}

fn page(node: Shell<'_>) -> Result<String> {
    Ok(Client::new(node.0.address())
        .wait_for("http://shop.test/", 200)?
        .body
        .trim()
        .to_owned())
}

#[test]
fn a_token_deploys_and_operates_its_stack_and_nothing_else() {
    in_lab(1, |[node]| {
        node.deploy("services: {db: *idle}")?;
        let pipeline = site(node)?;
        run_the_guide(&pipeline)?;
        fail_and_go_back(&pipeline)?;
        operate(&pipeline)?;
        reach_for_more(&pipeline)?;
        revoke(pipeline)
    });
}

fn run_the_guide(pipeline: &Pipeline<'_>) -> Result<()> {
    for (version, script) in ["one", "two"]
        .into_iter()
        .zip(ci_guide::scripts("## Deploy with a token"))
    {
        let variables = "CI_JOB_ID=7 GITHUB_RUN_ID=8 GITHUB_RUN_ATTEMPT=1 vars_DEPLOY_URL=$DEPLOY_URL secrets_DEPLOY_TOKEN=$DEPLOY_TOKEN";
        pipeline.prints(
            &format!("cd shop; echo {version} >page; {COMMIT}; {variables}\n{script}"),
            "Stack shop runs upload",
        )?;
        assert_eq!(page(pipeline.node)?, version);
    }
    let commit = pipeline.ok("git -C shop rev-parse --short=8 HEAD")?;
    contains(
        &pipeline.ok("c stack history shop")?,
        &["ci (token)", &commit],
    )?;
    pipeline.prints("c events --since 1h | grep 'release 2'", "ci (token)")
}

fn fail_and_go_back(pipeline: &Pipeline<'_>) -> Result<()> {
    pipeline.refused(
        &upload("echo 'echo no such module; exit 1' >start"),
        422,
        "no such module",
    )?;
    assert_eq!(page(pipeline.node)?, "two");
    pipeline.refused("git -C shop archive HEAD | send", 422, "this is its result")?;
    pipeline.prints(
        "ask status | jq -c '[(.releases[0] | .number, .result, .returned_to, .reason != \"\"), .services[0].running]'",
        r#"[3,"failed",2,true,1]"#,
    )?;
    pipeline.prints("ask 'rollback?to=1' -X POST", "back on release 1")?;
    pipeline.refused("ask 'rollback?to=3' -X POST", 409, "release 3 has failed")?;
    pipeline.prints(
        "echo A=b >env; c stack link shop --env-file env",
        "Nothing is deployed now",
    )?;
    assert_eq!(page(pipeline.node)?, "one");
    Ok(())
}

fn operate(pipeline: &Pipeline<'_>) -> Result<()> {
    pipeline.prints("ask logs", "shop_web.1 | listening")?;
    pipeline.prints("ask 'logs?service=web&tail=1' | grep -c .", "1")?;
    assert_eq!(
        pipeline.ok("ask 'run?service=web' -d 'cat /settings -'")?,
        "first"
    );
    let failed = pipeline.refused(
        r#"ask 'run?service=web' -i -d 'sh -c "echo sorry >&2; exit 3"'"#,
        422,
        "sorry",
    )?;
    contains(&failed, &["x-exit-code: 3"])?;
    pipeline.refused(
        "ask 'run?service=web' -d 'seq 200000'",
        422,
        "is incomplete",
    )?;
    Ok(())
}

fn reach_for_more(pipeline: &Pipeline<'_>) -> Result<()> {
    for (script, status, reason) in [
        ("ask ../s/status", 403, "only for stack shop"),
        ("ask 'logs?service=s_db'", 404, "has no service"),
        ("ask 'run?service=s_db' -d id", 404, "has no service"),
        ("ask 'rollback?data=true' -X POST", 400, "no parameter"),
        (
            "ask 'run?service=web' -d 'true; false'",
            400,
            "without a shell",
        ),
        (
            "DEPLOY_URL=dash.test/stacks/shop; ask status --resolve dash.test:80:127.0.0.1",
            403,
            "https://",
        ),
        ("ask '' -X DELETE", 404, "no such request"),
        ("ask ../../hooks/shop -X POST", 401, "wrong"),
        (
            "curl --fail-with-body $DEPLOY_URL/status",
            404,
            "no such page",
        ),
        (
            "DEPLOY_TOKEN=0$DEPLOY_TOKEN; ask status",
            401,
            "the token is wrong",
        ),
        (
            "c stack pause shop; ask 'run?service=web' -d id",
            409,
            "is paused",
        ),
        (
            "c stack resume shop; c service update --cap-add SYS_ADMIN shop_web; ask 'run?service=web' -d id",
            403,
            "has added capabilities",
        ),
    ] {
        pipeline.refused(script, status, reason)?;
    }
    let node = pipeline.node;
    node.fails("c stack link shop --allow power", "root on every node")?;
    node.fails(
        "c stack link shop http://127.0.0.1:1/shop.git",
        "both Git and uploads",
    )?;
    node.fails(
        "c user add all --role deployer --token",
        "exactly one stack",
    )?;
    node.fails("c user update ci --all-stacks", "exactly one stack")?;
    node.fails("c user update ci --role admin", "to or from deployer")?;

    // A token is no session, and a session is no token.
    let cookie = pipeline.ok(&format!(
        "echo long-enough | c user add ann --role admin --password-stdin >/dev/null
        curl -c - -o /dev/null -H 'Origin: {DASHBOARD}' -d 'name=ann&password=long-enough' {DASHBOARD}/login | tail -1 | cut -f 6,7"
    ))?;
    let (name, session) = cookie.split_once('\t').expect("a cookie");
    let open = format!("curl -o /dev/null -w '%{{http_code}}' {DASHBOARD}/services -b {name}");
    pipeline.prints(&format!("{open}={session}; {open}=$DEPLOY_TOKEN"), "200303")?;
    pipeline
        .refused(
            &format!("DEPLOY_TOKEN={session}; ask status"),
            401,
            "the token is wrong",
        )
        .map(drop)
}

fn revoke(mut pipeline: Pipeline<'_>) -> Result<()> {
    let node = pipeline.node;
    let secret = pipeline.token[..64].to_owned();
    let shown = node.ok(
        "c user ls --format json; c events --since 1h; c stack source shop --output; c route logs",
    )?;
    ensure!(
        !shown.contains(&secret) && !node.0.log_tail(usize::MAX).contains(&secret),
        "the token is shown"
    );

    pipeline.ok("ask rollback -X POST; (ask 'run?service=web' -d 'sleep 999') >command 2>&1 &")?;
    node.prints_soon("c ps", "shop_web-run")?;
    pipeline.token = node.ok("c user update ci --token 2>/dev/null")?;
    node.prints_soon("cat command", "was revoked")?;
    node.prints_soon("c ps | grep -q shop_web-run || echo gone", "gone")?;

    pipeline.ok(&format!(
        "({}) >build 2>&1 &",
        upload("echo RUN sleep 999 >>Dockerfile")
    ))?;
    pipeline.prints_soon("ask status", "RUN sleep")?;
    node.prints(
        "c user rm ci; c stack source shop",
        "the token of ci was revoked",
    )?;
    node.prints_soon("cat build", "was revoked")?;
    node.fails("c stack sync shop", "has no upload")
}
