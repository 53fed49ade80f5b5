//! Links stacks to Git repositories or to uploads, and shows their runs. Of a source's secrets, replies contain only that of its webhook.

use super::{Change, Control};
use crate::leader::address;
use crate::sources::{git, output};
use crate::statuses::reason;
use api::message;
use api::model::{
    Confidential, Feature, LEVEL_0_4, Message, ServiceSpec, SourceSecrets, SourceSettings,
    StackSource, StackSpec,
};
use api::proto::control_client::ControlClient;
use api::proto::{
    Done, LinkStackReply, LinkStackRequest, ListSourcesReply, NotifySourceRequest, SourceName,
    SourceOutput, SourceOutputRequest, SourceRow, SyncStackRequest,
};
use api::state::{Op, State};
use planner::refusal::{OLD_MANAGER, Refusal};
use planner::sources::admission::find;
use planner::sources::settings::Remote;
use planner::sources::{limits, plan, results, settings, uploads};
use planner::{powers, validate};
use ring::hmac;
use rpc::proxy::STALE_HEADER;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::{Request, Status};

const SOURCES_MAX: usize = 500;
/// Limit for a source's token, variables and logins together.
const SECRET_BYTES_MAX: usize = 256 << 10;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the volumes that have driver options on a node, if the limits of a source depend on them for these services.
pub(super) async fn volumes_with_options(
    control: &Control,
    specs: &[&ServiceSpec],
) -> BTreeSet<String> {
    let state = control.local.handle.read(State::clone);
    let stack = specs
        .iter()
        .find(|spec| powers::volumes(&spec.template).next().is_some())
        .and_then(|spec| spec.stack.as_deref());
    let is_limited =
        |stack: &&str| find(&state, stack).is_ok_and(|source| !source.settings.allows_power());
    let Some(stack) = stack.filter(is_limited) else {
        return BTreeSet::new();
    };
    let asked = state
        .nodes()
        .values()
        .map(|node| super::powers::volumes_with_options(control, node));
    let answers = futures_util::future::join_all(asked).await.into_iter();
    let assumed = || {
        limits::given_options(&state, stack)
            .map(str::to_owned)
            .collect()
    };
    answers
        .flat_map(|answer| answer.unwrap_or_else(assumed))
        .collect()
}

pub async fn link(control: &Control, request: LinkStackRequest) -> Result<LinkStackReply, Status> {
    let stack = &request.stack;
    let invalid = |text: String| Refusal::invalid(format!("stack {stack}: {text}"));
    let mut problems = Vec::new();
    validate::stack(
        &StackSpec {
            name: stack.clone(),
            ..StackSpec::default()
        },
        &mut problems,
    );
    if let Some(problem) = problems.pop() {
        return Err(Refusal::invalid(problem).into());
    }
    let given = SourceSettings::try_from(request.settings.clone().unwrap_or_default())
        .map_err(Refusal::from)?;
    let settings = settings::checked(given).map_err(invalid)?;
    let remote = Remote::of(&settings.url).ok();
    let mut new = control
        .read(|state| find(state, stack).cloned().unwrap_or_default())
        .await?;
    // A token is for one server, and a host key of one.
    if Remote::of(&new.settings.url).ok() != remote {
        (new.secrets.credential, new.public_key, new.known_hosts) = Default::default();
    }
    if request.renews_key {
        if !matches!(remote, Some(Remote::Ssh { .. })) {
            return Err(invalid(
                "only a source with SSH has a deploy key; give a new token with --token-file"
                    .into(),
            )
            .into());
        }
        new.public_key.clear();
    }
    let SourceSecrets {
        credential,
        hook,
        variables,
        logins,
    } = &mut new.secrets;
    match (&request.token, remote) {
        (Some(token), Some(Remote::Https(_))) => {
            let user = if token.text.is_empty() || token.text.contains(':') {
                ""
            } else {
                "git:"
            };
            credential.text = format!("{user}{}", token.text);
        }
        (Some(_), _) => {
            return Err(invalid(
                "a token travels only over https://; change the URL, or leave --token-file out"
                    .into(),
            )
            .into());
        }
        (None, _) => {}
    }
    let names = |text: &str| {
        serde_json::from_str::<std::collections::BTreeMap<String, String>>(text).unwrap_or_default()
    };
    let kept = names(
        request
            .variables
            .as_ref()
            .map_or(&variables.text, |it| &it.text),
    );
    let dropped = Vec::from_iter(
        names(&variables.text)
            .into_keys()
            .filter(|it| !kept.contains_key(it)),
    );
    for (stored, given) in [
        (&mut *variables, &request.variables),
        (&mut *logins, &request.logins),
    ] {
        stored.text = given.as_ref().map_or(&stored.text, |it| &it.text).clone();
    }
    if credential.text.len() + variables.text.len() + logins.text.len() > SECRET_BYTES_MAX {
        return Err(invalid(format!(
            "the token, variables and logins may have {SECRET_BYTES_MAX} bytes in all"
        ))
        .into());
    }
    if hook.text.is_empty() || request.renews_secret {
        hook.text = format!(
            "{:032x}{:08x}",
            rand::random::<u128>(),
            rand::random::<u32>()
        );
    }
    if let Some(Remote::Ssh { host, port }) = remote {
        if new.known_hosts.is_empty() || !request.host_keys.is_empty() {
            let keys = git::host_keys(host, port, &request.host_keys)
                .await
                .map_err(Refusal::first)?;
            new.known_hosts = keys
                .iter()
                .filter(|it| request.host_keys.contains(&it.0))
                .map(|it| &*it.1)
                .collect();
            if new.known_hosts.is_empty() {
                return Ok(LinkStackReply {
                    source: None,
                    dropped: Vec::new(),
                    host_keys: keys.into_iter().map(|it| it.0).collect(),
                });
            }
        }
        if new.public_key.is_empty() {
            (credential.text, new.public_key) =
                git::deploy_key(stack).await.map_err(Refusal::first)?;
        }
    }
    let change = control.change(|state, now| {
        let old = find(state, stack).ok();
        if Feature::GIT_LINKS.is_missing_at(state.level()) {
            return Err(Refusal::first(format!("stack link: {OLD_MANAGER}")));
        }
        if Feature::GIT_TAGS.is_missing_at(state.level()) && !settings.tag.is_empty() {
            return Err(Refusal::first(format!("--tag: {OLD_MANAGER}")));
        }
        if Feature::DEPLOY_TOKENS.is_missing_at(state.level()) && settings.uploads {
            return Err(Refusal::first(format!("--uploads: {OLD_MANAGER}")));
        }
        if let Some(old) = old.filter(|old| old.settings.uploads != settings.uploads) {
            return Err(Refusal::first(message!(
                "stack {stack} is linked to {}, and can't take both Git and uploads", old.settings.origin();
                "first remove that link and its stored variables with {command}" => stack_unlink(&stack)
            )));
        }
        if old.is_none() && state.records::<StackSource>().count() >= SOURCES_MAX {
            return Err(Refusal::exhausted(format!(
                "{SOURCES_MAX} stacks have a source, which is the limit"
            )));
        }
        let source = StackSource {
            settings: settings.clone(),
            secrets: new.secrets.clone(),
            public_key: new.public_key.clone(),
            known_hosts: new.known_hosts.clone(),
            pulled_at: now,
            is_closed: old.map_or(state.level() >= LEVEL_0_4, |it| it.is_closed),
            ..old.cloned().unwrap_or_default()
        };
        // New credentials, or another interval, must not undo a rollback.
        let only_renews = old.is_some_and(|old| {
            let settings = SourceSettings {
                interval_ms: old.settings.interval_ms,
                ..source.settings.clone()
            };
            (&old.settings, &old.secrets.variables, &old.secrets.logins)
                == (&settings, &source.secrets.variables, &source.secrets.logins)
                && (request.renews_key || request.renews_secret || old.settings != source.settings)
        });
        Ok(put(
            control,
            state,
            stack,
            if only_renews || plan::lacks_upload(&source) || uploads::is_overtaken(state, stack, &source) {
                source
            } else {
                forced(state, source, "`stack link`")
            },
        ))
    });
    Ok(LinkStackReply {
        source: Some(change.await?),
        host_keys: Vec::new(),
        dropped,
    })
}

fn forced(state: &State, mut source: StackSource, command: &str) -> StackSource {
    plan::cancel(
        state,
        &mut source,
        &format!("{command} has started another run"),
    );
    StackSource {
        requested: source.requested + 1,
        is_forced: true,
        ..source
    }
}

fn put(control: &Control, state: &State, stack: &str, source: StackSource) -> Change<SourceRow> {
    Change {
        answer: row(control, state, stack, &source),
        ops: vec![state.put_record(stack, source)],
    }
}

pub async fn unlink(control: &Control, SourceName { stack }: SourceName) -> Result<Done, Status> {
    let change = control.change(|state, _| {
        if !find(state, &stack)?.secrets.variables.text.is_empty() {
            control.remarks().push(message!(
                "The link's stored variables are removed, so a new link needs --env-file again."
            ));
        }
        control
            .remarks()
            .extend(uploads::remaining_tokens(state, &stack));
        Ok(Change::of(vec![Op::remove_record::<StackSource>(&stack)]))
    });
    change.await?;
    collect(control);
    Ok(Done {})
}

/// Removes the output of the sources that have ended.
pub(super) fn collect(control: &Control) {
    if control.sources.exists() {
        control.read_own(|state| rpc::blocking(|| output::collect(&control.sources, state)));
    }
}

pub async fn sync(control: &Control, request: SyncStackRequest) -> Result<SourceRow, Status> {
    let stack = &request.stack;
    let change = control.change(|state, _| {
        let mut source = find(state, stack)?.clone();
        if request.is_paused == Some(true) && !plan::awaits_tasks(state, stack, &source) {
            plan::cancel(state, &mut source, "the source was paused");
        }
        let source = match request.is_paused {
            Some(is_paused) => StackSource {
                is_paused,
                ..source
            },
            None if source.is_paused => {
                return Err(Refusal::first(message!(
                    "the source of stack {stack} is paused";
                    "run {command} first" => stack_resume(&stack)
                )));
            }
            None if plan::lacks_upload(&source) => {
                return Err(Refusal::first(message!(
                    "stack {stack} has no upload to deploy again";
                    "send one with a deploy token"
                )));
            }
            None => forced(state, source, "`stack sync`"),
        };
        Ok(put(control, state, stack, source))
    });
    change.await
}

pub async fn list(
    control: &Control,
    SourceName { stack }: SourceName,
) -> Result<ListSourcesReply, Status> {
    let rows = |state: &State| {
        let all = state
            .records::<StackSource>()
            .filter(|it| control.sees(Some(it.name)) && (stack.is_empty() || it.name == stack));
        ListSourcesReply {
            sources: all
                .map(|it| row(control, state, it.name, it.content))
                .collect(),
        }
    };
    control.read(rows).await
}

fn row(control: &Control, state: &State, stack: &str, source: &StackSource) -> SourceRow {
    let mut shown = StackSource {
        secrets: SourceSecrets::default(),
        runs: source
            .runs
            .iter()
            .map(|run| results::present(state, stack, source, run))
            .collect(),
        ..source.clone()
    };
    if !control.principal.sees_values() && !control.principal.is_deployer() {
        shown
            .runs
            .iter_mut()
            .for_each(|run| run.reason = Message::default());
    }
    let dashboard = state.route_settings().dashboard.as_ref();
    let mut row = SourceRow {
        stack: stack.into(),
        source: Some((&shown).into()),
        ..SourceRow::default()
    };
    if source.settings.uploads {
        row.upload_url = dashboard
            .map(|route| format!("{}/stacks/{stack}/deploy", route.url()))
            .unwrap_or_default();
    } else {
        row.hook_url = dashboard
            .map(|route| format!("{}/hooks/{stack}", route.url()))
            .unwrap_or_default();
        row.hook_secret = control
            .principal
            .may_call("LinkStack")
            .then(|| (&source.secrets.hook).into());
    }
    row
}

/// Asks the manager that has run the deploy.
pub async fn output(
    control: &Control,
    request: SourceOutputRequest,
) -> Result<SourceOutput, Status> {
    let SourceOutputRequest {
        stack,
        run: number,
        offset,
    } = &request;
    control.require_stack(stack)?;
    let holder = |state: &State| {
        let run = find(state, stack)?
            .runs
            .iter()
            .find(|run| run.number == *number);
        let run = run.ok_or_else(|| {
            Refusal::not_found(message!(
                "stack {stack} has no run {number}";
                "{command} lists them" => stack_source(Some(stack))
            ))
        })?;
        Ok::<_, Refusal>(run.manager.map(|id| (id, state.nodes().get(&id).cloned())))
    };
    let gone =
        |why: &str| Status::not_found(format!("the output of run {number} is out of reach: {why}"));
    match control.read(holder).await?? {
        None => Ok(SourceOutput::default()),
        Some((id, _)) if id == control.local.id => {
            let data = rpc::blocking(|| output::read(&control.sources, stack, *number, *offset));
            Ok(SourceOutput {
                data: data.map_err(|error| gone(&error.to_string()))?.into(),
            })
        }
        Some((id, Some(node))) if !control.stale => {
            let mut call = Request::new(request.clone());
            call.metadata_mut().insert(
                STALE_HEADER,
                tonic::metadata::MetadataValue::from_static("1"),
            );
            let mut client = ControlClient::new(control.local.dialer.node(&address(&node), id));
            let name = &node.description.hostname;
            match tokio::time::timeout(ANSWER_TIMEOUT, client.read_source_output(call)).await {
                Ok(reply) => Ok(reply
                    .map_err(|status| gone(&format!("node {name}: {}", reason(&status))))?
                    .into_inner()),
                Err(_) => Err(gone(&format!("node {name} doesn't answer"))),
            }
        }
        Some(_) => Err(gone("another manager had it")),
    }
}

fn is_proven(secret: &Confidential, request: &NotifySourceRequest) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.text.as_bytes());
    let proof = request
        .proof
        .as_ref()
        .map_or(&[][..], |proof| proof.text.as_bytes());
    match &request.body {
        Some(body) => data_encoding::HEXLOWER_PERMISSIVE
            .decode(proof)
            .is_ok_and(|tag| hmac::verify(&key, body, &tag).is_ok()),
        // A comparison of tags takes the same time for each guess.
        None => hmac::verify(
            &key,
            proof,
            hmac::sign(&key, secret.text.as_bytes()).as_ref(),
        )
        .is_ok(),
    }
}

pub async fn notify(control: &Control, request: NotifySourceRequest) -> Result<SourceRow, Status> {
    let stack = &request.stack;
    if !control
        .read_own(|state| find(state, stack).is_ok_and(|it| is_proven(&it.secrets.hook, &request)))
    {
        return Err(Status::unauthenticated("the secret or the stack is wrong"));
    }
    let request =
        |_: &State, source: &mut StackSource, _| source.requested += u64::from(!source.is_paused);
    control.update_record(stack, request).await?;
    Ok(control
        .read_own(|state| find(state, stack).map(|source| row(control, state, stack, source)))?)
}
