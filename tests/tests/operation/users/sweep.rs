//! Makes every call of the API and opens every page as a limited user, and searches replies and errors for planted values.

use super::calls::{Caller, PASSWORD};
use super::{LIMIT, PLANTED, sh, user};
use anyhow::{Result, ensure};
use bytes::{Buf, BufMut};
use cluster_tests::blackbox::calls::channel;
use cluster_tests::pipeline::Pipeline;
use cluster_tests::shell::Shell;
use cluster_tests::{Node, wait_for};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Own objects, those of the other stack, and names near them, whose errors could have a hint.
const NAMES: [&str; 15] = [
    "",
    "node1",
    "shop",
    "shop_web",
    "shop_typo",
    "shop_share",
    "shop_migrate",
    "shop_data",
    "shop.test",
    "zebra",
    "zebra_typo",
    "zebra_share",
    "ebra",
    "ebra_share",
    "ebra.test",
];
const PAGES: &str = "'' services stack run service node volumes routes jobs events deploy";

/// Messages as their bytes.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).into()))
    }
}

/// Returns the names of the calls of the service `Control`.
fn methods() -> Vec<&'static str> {
    let proto = include_str!("../../../../api/proto/clusterd/v1/control.proto");
    let service = proto.split("service Control {").nth(1).unwrap_or_default();
    let lines = service.lines().take_while(|line| *line != "}");
    let calls = lines.filter_map(|line| line.trim().strip_prefix("rpc ")?.split_once('('));
    calls.map(|call| call.0).collect()
}

/// Returns the reply or the error of a call that has `name` in one of its fields, and whether the call was admitted.
async fn call(
    channel: &Channel,
    caller: &Caller,
    method: &str,
    (field, name): (u32, &str),
) -> Result<(String, bool)> {
    let mut request = Vec::new();
    if !name.is_empty() {
        prost::encoding::string::encode(field, &name.to_owned(), &mut request);
    }
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await?;
    let path = format!("/clusterd.v1.Control/{method}").parse()?;
    let reply = client.server_streaming(caller.signed(request), path, Raw);
    let mut replies = match reply.await {
        Ok(replies) => replies,
        Err(error) => return Ok((format!("{error:?}"), error.code() != Code::PermissionDenied)),
    };
    let mut text = format!("{:?}", replies.metadata());
    loop {
        match replies.get_mut().message().await {
            Ok(Some(bytes)) => text += &String::from_utf8_lossy(&bytes),
            Ok(None) => return Ok((text, true)),
            Err(error) => return Ok((format!("{text} {error:?}"), true)),
        }
    }
}

/// Fails if a text has a planted value, or for a limited user another name of the other stack than the one that was asked for.
fn check(text: &str, asked: &str, is_limited: bool, what: &str) -> Result<()> {
    let rest = match asked.starts_with("zebra") {
        true => text
            .replace(&format!("{asked}_"), "leaked")
            .replace(asked, ""),
        false => text.to_owned(),
    };
    let names_other = rest.contains("zebra") || rest.contains("leaked");
    ensure!(
        !(text.contains(PLANTED) || is_limited && names_other),
        "{what} with {asked:?}: {text}"
    );
    Ok(())
}

pub async fn every_call_and_page(node: Node<'_>, name: &str) -> Result<()> {
    user(node, "add lim --role operator --stack shop")?;
    sh(
        node,
        "clusterctl cluster update --dashboard https://dash.test",
    )?;
    deploy_hidden_folder(node)?;
    pages(node, name, name == "lim")?;
    every_call(node, &Caller::log_in(node, name).await?).await
}

/// Does the same with a deploy token, which has its own requests in place of pages.
pub async fn every_call_and_request(node: Node<'_>) -> Result<()> {
    let pipeline = Pipeline::create(Shell(node), "shop", "")?;
    for asked in NAMES {
        let output = pipeline.run(&format!(
            "set +e; ask status; ask ../{asked}/status; ask 'logs?tail=0&service={asked}'; ask 'run?service={asked}' -d true"
        ))?;
        ensure!(output.stdout.contains("shop_typo"), "{output:?}");
        check(&output.stdout, asked, true, "a token's request")?;
    }
    every_call(node, &Caller::of_token(node, pipeline.token).await?).await
}

async fn every_call(node: Node<'_>, caller: &Caller) -> Result<()> {
    let channel = channel(node.socket()?);
    let name = &caller.principal;
    let is_limited = caller.principal.is_limited();
    let mut admitted = 0;
    for method in methods() {
        if !call(&channel, caller, method, (1, "")).await?.1 {
            continue;
        }
        admitted += 1;
        for (field, asked) in (1..=3).flat_map(|field| NAMES.map(|it| (field, it))) {
            let (text, _) = call(&channel, caller, method, (field, asked)).await?;
            check(&text, asked, is_limited, &format!("{name}: {method}"))?;
        }
    }
    ensure!(admitted >= 17, "{name} could make only {admitted} calls");
    // The search finds what an admin gets.
    let (text, _) = call(
        &channel,
        &Caller::log_in(node, "ada").await?,
        "ListTasks",
        (1, ""),
    )
    .await?;
    ensure!(check(&text, "", false, "").is_err(), "{text}");
    Ok(())
}

/// Deploys a service whose data is in a folder that only a volume's options name.
fn deploy_hidden_folder(node: Node<'_>) -> Result<()> {
    let shell = Shell(node);
    shell.ok(&format!("mkdir -p /srv/{PLANTED}"))?;
    shell.deploy(&format!(
        "services: {{files: {{<<: *idle, volumes: ['files:/files']}}}}
volumes: {{files: {{driver_opts: {{type: none, o: bind, device: /srv/{PLANTED}}}}}}}"
    ))?;
    shell.prints_soon("c volume ls", &format!("/srv/{PLANTED}"))
}

fn pages(node: Node<'_>, name: &str, is_limited: bool) -> Result<()> {
    let curl = format!(
        "curl -sk --noproxy '*' --resolve dash.test:443:127.0.0.1 -H 'Origin: https://dash.test' -b /run/{name} -c /run/{name}"
    );
    let log_in = format!("{curl} -f -d 'name={name}&password={PASSWORD}' https://dash.test/login");
    wait_for("the login", LIMIT, || Ok(sh(node, &log_in).is_ok()))?;
    let mut all = String::new();
    for asked in NAMES {
        let script = format!(
            "for page in {PAGES}; do urls=\"$urls https://dash.test/$page?name={asked}\"; done
             for word in restart scale rollback drain; do urls=\"$urls https://dash.test/action?do=$word&name={asked}\"; done
             {curl} $urls"
        );
        let text = sh(node, &script)?;
        check(&text, asked, is_limited, &format!("{name}: a page"))?;
        all += &text;
    }
    // The regions that arrive after the page.
    let views = [
        "routes",
        "volumes",
        "events",
        "service&name=shop_typo",
        "service&name=shop_share",
        "node&name=node1",
    ];
    // The stream has no end. curl ends at its next write after the first detail, which takes a while.
    let reads = views.map(|view| format!(
        "{curl} -N -m 60 'https://dash.test/live?view={view}' | sed '/^event: detail/,/^$/{{/^$/q}}' >'/run/view-{view}' &"
    ));
    sh(node, &(reads.join("\n") + " wait"))?;
    for view in views {
        let text = sh(node, &format!("cat '/run/view-{view}'"))?;
        ensure!(text.contains("event: "), "{name}: {view}: {text}");
        check(&text, "", is_limited, &format!("{name}: {view}"))?;
        all += &text;
    }
    ensure!(
        all.contains("(hidden)") && all.contains("event: detail"),
        "{all}"
    );
    Ok(())
}
