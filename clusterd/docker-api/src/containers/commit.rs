//! `/commit`: an image of a container's files and settings.

use super::settings::read_back;
use crate::Api;
use crate::image::{self, ConfigFile, HistoryEntry};
use crate::protocol::{Request, Response, Result, response, time};
use docker_types::container::{Config, Created};
use support::task::spawn_blocking;

pub(super) async fn commit(api: &Api, mut request: Request) -> Result<Response> {
    let container = api
        .engine
        .find(request.param("container").unwrap_or_default())?;
    let (name, record) = (image::requested_name(&request)?, container.record());
    let config = merge(request.json().await?, read_back::portable(&record.config));
    let mut file = api
        .images
        .config_json(api.images.get(&record.image_id)?.id)?;
    let entry = HistoryEntry {
        created: Some(time::format(jiff::Timestamp::now())),
        author: request.param("author").map(str::to_owned),
        comment: request.param("comment").map(str::to_owned),
        created_by: Some(record.args().join(" ")),
        empty_layer: None,
    };
    let history = ConfigFile::read(&file)?.history;
    let changed = ConfigFile {
        created: entry.created.clone(),
        author: entry.author.clone(),
        comment: entry.comment.clone(),
        config: Some(config),
        history: history.map(|earlier| [earlier, vec![entry]].concat()),
        ..ConfigFile::default()
    };
    changed.write(&mut file, &request.params("changes"))?;
    let pause = request.param("pause").is_none() || request.flag("pause");
    let id = api.engine.commit(&container, file, pause).await?;
    if let Some(name) = name {
        let images = api.images.clone();
        spawn_blocking(move || images.tag(&id.to_string(), &name)).await??;
    }
    Ok(response::created(&Created { id: id.to_string() }))
}

/// Completes the request's settings with those of the container.
fn merge(own: Config, base: Config) -> Config {
    fn union<T: Default + IntoIterator + Extend<T::Item>>(
        own: Option<T>,
        mut base: Option<T>,
    ) -> Option<T> {
        if let Some(own) = own {
            base.get_or_insert_default().extend(own);
        }
        base
    }
    let or = |own: String, base: String| if own.is_empty() { base } else { own };
    let mut env = own.env.unwrap_or_default();
    for entry in base.env.unwrap_or_default() {
        if !env
            .iter()
            .any(|own| own.split('=').next() == entry.split('=').next())
        {
            env.push(entry);
        }
    }
    // An entrypoint of the request also replaces the command.
    let base_cmd = base.cmd.filter(|_| own.entrypoint.is_none());
    Config {
        env: Some(env),
        cmd: own.cmd.or(base_cmd),
        entrypoint: own.entrypoint.or(base.entrypoint),
        labels: union(own.labels, base.labels),
        volumes: union(own.volumes, base.volumes),
        exposed_ports: union(own.exposed_ports, base.exposed_ports),
        user: or(own.user, base.user),
        working_dir: or(own.working_dir, base.working_dir),
        stop_signal: or(own.stop_signal, base.stop_signal),
        healthcheck: own.healthcheck.or(base.healthcheck),
        ..own
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::typed;
    use serde_json::json;

    #[test]
    fn the_request_adds_to_the_settings_of_the_container() {
        let own = json!({ "Env": ["A=2"], "Labels": { "b": "2" }, "Entrypoint": "sh", "User": "" });
        let base = json!({ "Env": ["A=1", "B=1"], "Labels": { "a": "1", "b": "1" }, "Cmd": ["top"], "User": "7" });
        let merged = json!({ "Env": ["A=2", "B=1"], "Labels": { "a": "1", "b": "2" }, "Entrypoint": ["sh"], "User": "7" });
        assert_eq!(
            merge(typed(&own).unwrap(), typed(&base).unwrap()),
            typed(&merged).unwrap()
        );
    }
}
