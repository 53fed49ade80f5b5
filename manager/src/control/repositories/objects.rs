//! Creates, changes, lists and removes repositories.

use crate::backup::PASSPHRASE_MIN;
use crate::control::volumes::caller;
use crate::control::{Change, Control};
use crate::leader::failed_on;
use crate::leader::repositories::{Session, client};
use api::message;
use api::model::{LEVEL_0_2, NodeId, REPOSITORIES_MAX, Repository};
use api::proto::{
    Done, ListRepositoriesReply, ListRepositoriesRequest, OpenRequest, OpenedRepository,
    RemoveRepositoryRequest, RepositoryFolder, RepositoryRow, RepositorySettings,
};
use api::state::{Op, State};
use api::text::printable;
use futures_util::future::try_join_all;
use planner::refusal::Refusal;
use planner::repositories::{able_node, find, holder};
use planner::{lookup, validate};
use tonic::{Request, Status};

/// Maximum size of all settings of a repository, bytes.
const SETTINGS_BYTES_MAX: usize = 256 << 10;

pub async fn create(
    control: &Control,
    request: Request<RepositorySettings>,
) -> Result<RepositoryRow, Status> {
    let caller = caller(control, &request)?;
    let settings = request.into_inner();
    let new = |state: &State| {
        check_new(state, &settings.name)?;
        let empty = Repository {
            name: settings.name.clone(),
            node: Some(caller),
            ..Repository::default()
        };
        configure(state, empty, &settings)
    };
    let repository = control.read(new).await??;
    if repository.secrets.passphrase.chars().count() < PASSPHRASE_MIN {
        return Err(Status::invalid_argument(format!(
            "the passphrase is too short: at least {PASSPHRASE_MIN} characters, since whoever opens the repository has the data"
        )));
    }
    store(control, repository).await
}

pub async fn update(
    control: &Control,
    settings: RepositorySettings,
) -> Result<RepositoryRow, Status> {
    let changed = |state: &State| {
        let old = find(state, &settings.name)?;
        configure(state, Repository::clone(&old), &settings)
    };
    store(control, control.read(changed).await??).await
}

fn check_new(state: &State, name: &str) -> Result<(), Refusal> {
    let mut problems = Vec::new();
    validate::object("repository", name, &mut problems);
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")));
    }
    if state.level() < LEVEL_0_2 {
        return Err(Refusal::first(
            "repositories: a manager runs an earlier version; upgrade clusterd on all managers first",
        ));
    }
    if state.repositories().contains_key(name) {
        return Err(Refusal::taken(
            message!("repository {name} exists already"; "change it with {command}" => repository_update(name)),
        ));
    }
    match state.repositories().len() < REPOSITORIES_MAX {
        true => Ok(()),
        false => Err(Refusal::exhausted(format!(
            "the cluster has {REPOSITORIES_MAX} repositories, which is the limit; remove one first"
        ))),
    }
}

/// Returns true for the path of a folder. The nodes check the rest of a location.
fn is_folder(location: &str) -> bool {
    location.starts_with('/') || location.starts_with("local:")
}

/// Returns a repository with the settings that are not empty.
fn configure(
    state: &State,
    mut repository: Repository,
    settings: &RepositorySettings,
) -> Result<Repository, Refusal> {
    let name = &settings.name;
    let refuse = |problem: &str| Err(Refusal::invalid(format!("repository {name}: {problem}")));
    if prost::Message::encoded_len(settings) > SETTINGS_BYTES_MAX {
        return refuse("its settings are too large; give only the certificates that it needs");
    }
    let was_bucket = !repository.location.is_empty() && !is_folder(&repository.location);
    let secrets = settings.secrets.clone().unwrap_or_default();
    for (field, value) in [
        (&mut repository.location, &settings.location),
        (&mut repository.region, &settings.region),
        (&mut repository.ca, &settings.ca),
        (&mut repository.secrets.passphrase, &secrets.passphrase),
        (&mut repository.secrets.access_key, &secrets.access_key),
        (&mut repository.secrets.secret_key, &secrets.secret_key),
    ] {
        if !value.is_empty() {
            field.clone_from(value);
        }
    }
    let has_node = !settings.node.is_empty();
    repository.node = match (is_folder(&repository.location), settings.is_shared) {
        (false, false) if !has_node => None,
        (false, _) => return refuse("--node and --shared are for folders; leave them out"),
        (true, true) if has_node => return refuse("give --node or --shared, not both"),
        (true, true) => None,
        (true, false) if has_node => Some(lookup::node(state, &settings.node)?.id),
        (true, false) if was_bucket => return refuse("a folder needs --node or --shared"),
        (true, false) => repository.node,
    };
    match repository.node.map(|id| state.nodes().get(&id)) {
        None => repository.hostname.clear(),
        Some(Some(node)) => repository.hostname = lookup::name(node),
        Some(None) => {}
    }
    Ok(repository)
}

/// Opens a repository, or initialises one that has no id yet, and stores it.
async fn store(control: &Control, mut repository: Repository) -> Result<RepositoryRow, Status> {
    // Only a folder's own node can initialise it. Later, only the leader gets the passphrase to check.
    let holder = repository.node.filter(|_| repository.id.is_empty());
    let first = holder.unwrap_or(control.local.id);
    let opened = open(control, &repository, first).await?;
    repository.id = printable(&opened.id);
    repository.secrets.key = printable(&opened.key);
    if !opened.region.is_empty() {
        repository.region = printable(&opened.region);
    }
    if is_folder(&repository.location) && repository.node.is_none() {
        check_shared(control, &repository).await?;
    }
    let put = |state: &State, _| {
        let stored = state.repositories().get(repository.name.as_str());
        if stored.map(|stored| stored.meta).unwrap_or_default() != repository.meta {
            let name = &repository.name;
            let text = format!("repository {name} has changed meanwhile; try again");
            return Err(Refusal::changed(text));
        }
        Ok(Change {
            ops: vec![Op::PutRepository(Box::new(repository.clone()))],
            answer: (),
        })
    };
    control.change(put).await?;
    let stored = |state: &State| find(state, &repository.name).map(|it| row(state, &it));
    Ok(RepositoryRow {
        is_new: opened.is_new,
        ..control.local.handle.read(stored)?
    })
}

async fn open(
    control: &Control,
    repository: &Repository,
    node: NodeId,
) -> Result<OpenedRepository, Status> {
    let mut session = Session::on(control, repository, node).await?;
    let request = OpenRequest {
        access: session.access.take(),
        create: repository.id.is_empty(),
    };
    let opened = session.client.open(request).await;
    // The node may only have borrowed the folder.
    let holder = control
        .local
        .handle
        .read(|state| holder(state, repository))?;
    Ok(opened
        .map_err(failed_on(&holder.unwrap_or(session.node)))?
        .into_inner())
}

/// Proves that all nodes that are up find the same repository at its path. The leader has opened it with its secrets, so
/// the others only compare a digest of its configuration.
async fn check_shared(control: &Control, repository: &Repository) -> Result<(), Status> {
    let others = control.local.handle.read(|state| {
        let nodes = state.nodes().keys().copied();
        Vec::from_iter(nodes.filter(|id| *id != control.local.id && able_node(state, *id).is_ok()))
    });
    let own = fingerprint(control, repository, control.local.id).await?;
    let compare = async |id: &NodeId| match fingerprint(control, repository, *id).await? == own {
        true => Ok(()),
        false => Err(Status::aborted("a node has another repository there")),
    };
    let compared = try_join_all(others.iter().map(compare)).await;
    compared.map(drop).map_err(|status| {
        Status::failed_precondition(format!(
            "{} is not the same folder on all nodes; mount it on each, or use --node in the place of --shared ({})",
            repository.location,
            status.message()
        ))
    })
}

/// Returns the digest of the configuration in a node's folder. The node gets no secret.
async fn fingerprint(
    control: &Control,
    repository: &Repository,
    node: NodeId,
) -> Result<String, Status> {
    let node = control.local.handle.read(|state| able_node(state, node))?;
    let folder = RepositoryFolder {
        location: repository.location.clone(),
    };
    let read = client(control, &node).fingerprint(folder).await;
    Ok(read.map_err(failed_on(&node))?.into_inner().digest)
}

fn row(state: &State, repository: &Repository) -> RepositoryRow {
    let node = repository.node.map(|id| match state.nodes().get(&id) {
        Some(node) => lookup::name(node),
        None => format!("{} (removed)", repository.hostname),
    });
    RepositoryRow {
        name: repository.name.clone(),
        location: repository.location.clone(),
        node: node.unwrap_or_default(),
        id: repository.id.clone(),
        created_at: repository.meta.created_at.0,
        users: state.repository_users(&repository.name),
        is_new: false,
        checked: repository.checked.as_ref().map(Into::into),
    }
}

pub async fn list(
    control: &Control,
    _: ListRepositoriesRequest,
) -> Result<ListRepositoriesReply, Status> {
    let rows = |state: &State| {
        let all = state.repositories().values();
        all.map(|repository| row(state, repository)).collect()
    };
    Ok(ListRepositoriesReply {
        repositories: control.read(rows).await?,
    })
}

pub async fn remove(control: &Control, request: RemoveRepositoryRequest) -> Result<Done, Status> {
    let name = &request.name;
    let remove = |state: &State, _| {
        find(state, name)?;
        let users = state.repository_users(name);
        if !users.is_empty() {
            return Err(Refusal::first(format!(
                "repository {name} is in use by {}; change x-backup and deploy, change the schedule, or wait for the restore",
                users.join(", ")
            )));
        }
        Ok(Change {
            ops: vec![Op::RemoveRepository(name.clone())],
            answer: Done {},
        })
    };
    control.change(remove).await
}
