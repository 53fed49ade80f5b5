//! Users of the dashboard: what each role sees and changes, sessions, and the names in events. All calls enter at a follower.

mod calls;
mod sweep;

use anyhow::{Context, Result, ensure};
use api::model::AccountRole;
use api::proto::{
    GetJoinTokensRequest, HistoryRequest, ListServicesRequest, ListTasksRequest, ReadConfigRequest,
};
use calls::{Caller, PASSWORD, code, drain, log_in};
use cluster_tests::{Lab, Node, paths};
use rpc::auth::Principal;
use std::time::Duration;
use tonic::Code;

const LIMIT: Duration = Duration::from_secs(240);
/// Value of `$PLANTED`, which only admins may see.
const PLANTED: &str = "canary-quoh4eiv";
/// Deployed as the stacks `shop` and `zebra`. `stuck` causes a finding.
const STACK: &str = "
services:
  web:
    image: busybox:1
    command: [sh, -c, 'echo up; exec sleep 10000', $PLANTED]
    stop_signal: SIGKILL
    environment: {TOKEN: $PLANTED}
    healthcheck: {test: [CMD, 'true', $PLANTED], interval: 200ms}
    volumes: ['data:/data']
    deploy:
      placement: {constraints: [node.hostname==node1]}
  stuck:
    image: busybox:1
    environment: {TOKEN: $PLANTED}
    x-routes: ['http://$NAME.test -> 80']
    deploy:
      placement: {constraints: [node.hostname==none]}
  typo:
    image: busybox:1
    command: ['server --password $PLANTED']
    deploy: {restart_policy: {condition: none}}
  share:
    image: busybox:1
    volumes: ['share:/share']
    deploy: {restart_policy: {condition: none}}
  migrate:
    image: busybox:1
    command: 'true'
    environment: {VERSION: '${VERSION:-1}'}
    deploy: {mode: replicated-job}
    secrets: [hushed]
secrets:
  hushed: {environment: PLANTED}
volumes:
  data:
  share: {driver_opts: {type: none, o: bind, device: /$PLANTED}}
";

fn sh(node: Node<'_>, line: &str) -> Result<String> {
    node.run_ok(["sh", "-ec", line])
}

fn user(node: Node<'_>, words: &str) -> Result<String> {
    sh(
        node,
        &format!("printf '{PASSWORD}\\r\\n' | clusterctl user {words} --password-stdin"),
    )
}

fn prepare(node: Node<'_>) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    let deploy = format!(
        "printf %s \"$1\" >/run/stack.yml; for name in shop zebra; do
            NAME=$name PLANTED={PLANTED} clusterctl deploy -d -c /run/stack.yml $name
        done
        NAME=shop VERSION=2 PLANTED={PLANTED} clusterctl deploy -d -c /run/stack.yml shop"
    );
    node.run_ok(["sh", "-ec", &deploy, "sh", STACK])?;
    let running = "clusterctl service ps shop_web --format json; clusterctl service ps zebra_web --format json";
    cluster_tests::wait_for("both stacks run", LIMIT, || {
        let logs = sh(
            node,
            "clusterctl service logs shop_web; clusterctl service logs zebra_web",
        )?;
        let failed = sh(
            node,
            "clusterctl service ps --no-trunc shop_typo shop_share",
        )?;
        Ok(logs.matches("up").count() >= 2
            && failed.matches(PLANTED).count() >= 2
            && sh(node, running)?.matches("\"state\": \"running\"").count() >= 2)
    })?;
    user(node, "add ada --role admin")?;
    user(node, "add vic --role viewer")?;
    user(node, "add olga --role operator --stack shop")?;
    for (line, expected) in [
        (
            "echo long enough | clusterctl user add ada --role viewer --password-stdin",
            "exists already",
        ),
        (
            "echo short | clusterctl user add bob --role viewer --password-stdin",
            "8 to 256 characters",
        ),
        (
            "clusterctl user add bob --role viewer",
            "use --password-stdin",
        ),
        (
            "clusterctl user update ada --stack shop",
            "an admin can't be limited",
        ),
        ("clusterctl user rm olgaa", "did you mean \"olga\""),
    ] {
        let output = node.run(["sh", "-ec", line])?;
        ensure!(
            !output.success() && output.stderr.contains(expected),
            "{output:?}"
        );
    }
    let listed = node.run_json(["clusterctl", "user", "ls", "--format", "json"])?;
    ensure!(
        listed[1]["role"] == "operator" && listed[1]["stacks"][0] == "shop",
        "{listed}"
    );
    Ok(())
}

/// Returns the text of the replies to an operator's changes, and to its requests for objects of another stack.
async fn operate(admin: &Caller, operator: &Caller) -> Result<String> {
    let mut seen = format!(
        "{:?} {:?} {:?}",
        operator.scale("shop_stuck", 2).await?,
        operator.roll_back("shop_stuck").await?,
        operator.restart("shop_web").await?,
    );
    for run in [
        operator.restart("shop_migrate").await,
        operator.scale("shop_migrate", 2).await,
        operator.roll_back("shop_migrate").await,
    ] {
        ensure!(
            code(run) == Code::PermissionDenied,
            "an operator has run a job"
        );
    }
    for (caller, sees) in [(admin, true), (operator, false)] {
        let (events, _) = drain(caller.events(false).await?).await;
        ensure!(
            events.iter().any(|event| event.name.contains("hushed")) == sees,
            "{events:?}"
        );
    }
    let request = ListServicesRequest {
        services: vec!["zebra_web".into()],
        stack: None,
        ..ListServicesRequest::default()
    };
    let rows = admin
        .client()
        .list_services(admin.signed(request))
        .await?
        .into_inner()
        .services;
    let other = rows[0].service.as_ref().context("no service")?;
    let id = api::convert::service_id(&other.id)?.to_string();
    // The last two are near the other stack's names, so hints would give them away.
    for name in ["zebra_web", &id[..8], "zebr_web", "ebra_web.1"] {
        let tasks = ListTasksRequest {
            service: Some(name.into()),
            ..ListTasksRequest::default()
        };
        let services = ListServicesRequest {
            services: vec![name.into()],
            stack: None,
            ..ListServicesRequest::default()
        };
        let history = HistoryRequest {
            service: name.into(),
            ..HistoryRequest::default()
        };
        let mut client = operator.client();
        for refusal in [
            operator.scale(name, 0).await.err(),
            operator.restart(name).await.err(),
            operator.stop(name).await.err(),
            operator.start(name).await.err(),
            operator.roll_back(name).await.err(),
            operator.logs(name).await.err(),
            client.list_tasks(operator.signed(tasks)).await.err(),
            client.list_services(operator.signed(services)).await.err(),
            client.get_history(operator.signed(history)).await.err(),
        ] {
            let refusal = refusal.with_context(|| format!("{name} was found"))?;
            ensure!(refusal.code() == Code::NotFound, "{name}: {refusal}");
            seen += &refusal.message().replace(&format!("{name:?}"), "");
        }
    }
    Ok(seen)
}

async fn roles(node: Node<'_>, admin: &Caller, operator: &Caller) -> Result<()> {
    let mut viewer = Caller::log_in(node, "vic").await?;
    let limited = operate(admin, operator).await? + &operator.read_all().await?;
    let (all, viewed) = (admin.read_all().await?, viewer.read_all().await?);
    for name in ["zebra_web", "zebra_data", "zebra_default", "zebra.test"] {
        ensure!(viewed.contains(name), "{name}: {viewed}");
        ensure!(
            limited.contains(&name.replace("zebra", "shop")),
            "{name}: {limited}"
        );
    }
    ensure!(
        all.contains(PLANTED) && viewed.contains("TOKEN=(hidden)"),
        "{all}\n{viewed}"
    );
    ensure!(!viewed.contains(PLANTED), "{viewed}");
    ensure!(
        !limited.contains(PLANTED) && !limited.contains("zebra"),
        "{limited}"
    );

    // The account decides, not the rights that a call claims.
    viewer.principal = Principal::of_account("vic", AccountRole::Admin, &[]);
    ensure!(!viewer.read_all().await?.contains(PLANTED));
    let (mut client, tokens) = (viewer.client(), GetJoinTokensRequest::default());
    let refused = [
        code(viewer.scale("shop_web", 0).await),
        code(client.get_join_tokens(viewer.signed(tokens)).await),
        code(
            client
                .read_config(viewer.signed(ReadConfigRequest::default()))
                .await,
        ),
    ];
    ensure!(refused == [Code::PermissionDenied; 3], "{refused:?}");
    Ok(())
}

async fn actors(node: Node<'_>, admin: &Caller) -> Result<()> {
    sh(
        node,
        "docker service scale -d zebra_stuck=3; clusterctl volume create loose; clusterctl volume rm loose",
    )?;
    let (events, _) = drain(admin.events(false).await?).await;
    let has = |name: &str, actor: &str| {
        events
            .iter()
            .any(|event| event.name == name && event.actor == actor)
    };
    for (name, actor) in [
        ("zebra", "root on node1 (clusterctl)"),
        ("zebra_stuck", "root on node2 (Docker API)"),
        ("shop_stuck", "olga (dashboard user)"),
        ("loose", "root on node2 (clusterctl)"),
        // The scheduler's work.
        ("shop_web.1", ""),
    ] {
        ensure!(has(name, actor), "{name} by {actor:?}: {events:#?}");
    }
    Ok(())
}

async fn ends_of_access(node: Node<'_>, operator: &Caller) -> Result<()> {
    let events = operator.events(true).await?;
    sh(node, "clusterctl user update olga --role viewer")?;
    ensure!(code(operator.scale("shop_web", 0).await) == Code::PermissionDenied);
    ensure!(drain(events).await.1 == Code::Unauthenticated);
    ensure!(operator.check(node).await? == Code::Ok);

    let logs = operator.logs("shop_web").await?;
    sh(node, "clusterctl user rm olga")?;
    ensure!(code(operator.logs("shop_web").await) == Code::Unauthenticated);
    ensure!(drain(logs).await.1 == Code::Unauthenticated);
    user(node, "add olga --role operator")?;
    ensure!(operator.check(node).await? == Code::Unauthenticated);

    let (one, two) = (
        Caller::log_in(node, "Olga").await?,
        Caller::log_in(node, "olga").await?,
    );
    one.client().log_out(one.session.clone()).await?;
    ensure!([one.check(node).await?, two.check(node).await?] == [Code::Unauthenticated, Code::Ok]);
    user(node, "update olga")?;
    ensure!(two.check(node).await? == Code::Unauthenticated);
    Ok(())
}

async fn guesses(node: Node<'_>) -> Result<()> {
    let mut refusals = Vec::new();
    for name in ["ada", "nobody"].into_iter().cycle().take(20) {
        let refusal = log_in(node, name, "wrong horse", "192.0.2.66").await?.err();
        let refusal = refusal.context("a wrong password was accepted")?;
        refusals.push((refusal.code(), refusal.message().to_owned()));
    }
    let is_wrong =
        |(code, text): &(Code, String)| *code == Code::Unauthenticated && *text == refusals[0].1;
    ensure!(refusals[..10].iter().all(is_wrong), "{refusals:?}");
    ensure!(
        refusals
            .iter()
            .any(|(code, _)| *code == Code::ResourceExhausted),
        "{refusals:?}"
    );
    log_in(node, "ada", PASSWORD, "192.0.2.2").await??;
    Ok(())
}

async fn scenario(lab: &Lab) -> Result<()> {
    let node = lab.node(2);
    let admin = Caller::log_in(node, "ada").await?;
    let operator = Caller::log_in(node, "olga").await?;
    roles(node, &admin, &operator).await?;
    actors(node, &admin).await?;
    ends_of_access(node, &operator).await?;
    guesses(node).await?;
    lab.node(1).stop()?;
    ensure!(
        admin.check(lab.node(3)).await? == Code::Ok,
        "the session ended with the leader"
    );
    Ok(())
}

fn run(managers: usize, scenario: impl AsyncFnOnce(&Lab) -> Result<()>) {
    let lab = Lab::builder()
        .nodes(managers)
        .managers(managers)
        .up()
        .expect("a lab");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    lab.passes(runtime.block_on(async {
        prepare(lab.node(1))?;
        tokio::time::timeout(LIMIT, scenario(&lab)).await?
    }));
}

#[test]
fn each_role_gets_only_its_part_and_access_ends_at_once() {
    run(3, scenario);
}

#[test]
#[ignore = "long: make test-long"]
fn no_call_or_page_shows_a_value_to_a_viewer() {
    run(2, async |lab| {
        sweep::every_call_and_page(lab.node(2), "vic").await
    });
}

#[test]
fn no_call_or_page_shows_another_stack_to_a_limited_user() {
    run(2, async |lab| {
        sweep::every_call_and_page(lab.node(2), "lim").await
    });
}

#[test]
fn no_call_or_request_shows_another_stack_to_a_deploy_token() {
    run(1, async |lab| {
        sweep::every_call_and_request(lab.node(1)).await
    });
}
