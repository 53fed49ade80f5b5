//! Values of `--route`, `--route-add` and `--route-rm`. Pure.

use anyhow::{Context, Result, bail, ensure};
use api::message;
use api::model::{Route, ServiceSpec};
use serde_json::{Map, Value, json};

/// Returns an item of `x-routes` for `URL -> PORT`, or for `url=URL,port=PORT` with further keys of a Compose file.
pub fn item(text: &str) -> Result<Value> {
    let key = text.split_once('=').map(|(key, _)| key);
    if key.is_none_or(|key| key.contains('/')) {
        return Ok(json!(text));
    }
    let (mut route, mut allowed) = (Map::new(), Vec::new());
    for part in text.split(',').map(str::trim) {
        match part.split_once('=').unwrap_or((part, "true")) {
            ("allow", subnet) => allowed.push(subnet),
            (key, value) => ensure!(
                route.insert(key.into(), json!(value)).is_none(),
                "route {text:?}: {key} is set twice; repeat the option for another route"
            ),
        }
    }
    if !allowed.is_empty() {
        route.insert("allow".into(), json!(allowed));
    }
    if let Some(permanent) = route.remove("permanent") {
        let to = route.remove("redirect");
        let to = to.with_context(|| format!("route {text:?}: permanent needs redirect=URL"))?;
        route.insert("redirect".into(), json!({"to": to, "permanent": permanent}));
    }
    Ok(Value::Object(route))
}

/// Returns the names that items of `x-routes` have for these keys.
pub fn names<'a>(items: &'a [Value], keys: &'a [&str]) -> impl Iterator<Item = String> {
    let values = items
        .iter()
        .flat_map(|item| keys.iter().map(move |key| &item[key]));
    values.filter_map(Value::as_str).map(Into::into)
}

/// Removes routes by their URLs, and adds others. A new route replaces the one with the same URL.
pub fn merge(spec: &mut ServiceSpec, new: Vec<Route>, removed: &[String]) -> Result<()> {
    for text in removed {
        let written = text.split("->").next().unwrap_or(text);
        let url = api::syntax::route::url(written)
            .context("--route-rm")?
            .url();
        let Some(at) = spec.routes.iter().position(|route| route.url() == url) else {
            bail!(
                message!("service {} has no route {url}", spec.name; "see {command}" => route_ls())
            );
        };
        spec.routes.remove(at);
    }
    spec.routes
        .retain(|old| new.iter().all(|route| route.url() != old.url()));
    spec.routes.extend(new);
    // The order of a Compose file's routes.
    spec.routes.sort_by_cached_key(Route::url);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::compose;
    use super::super::settings::{Lists, Settings};
    use super::*;
    use api::syntax::route::describe;

    fn read(routes: &[&str]) -> Result<ServiceSpec> {
        let lists = Lists {
            route: routes.iter().map(ToString::to_string).collect(),
            ..Lists::default()
        };
        Ok(
            compose::read(compose::example(&Settings::default(), &lists))?
                .0
                .spec,
        )
    }

    #[test]
    fn routes_are_added_replaced_and_removed_by_their_urls() {
        let mut spec = read(&[
            "https://a.test/x=1->80",
            "https://b.test -> 80",
            "http://c -> 1",
        ])
        .unwrap();
        let new = read(&[
            "url=https://b.test/,port=81,strip_path,basic_auth=users,allow=10.0.0.1,allow=::1",
            "url=http://d,redirect=https://b.test,permanent=true",
        ]);
        merge(&mut spec, new.unwrap().routes, &["HTTP://C/".into()]).unwrap();
        assert_eq!(
            spec.routes.iter().map(describe).collect::<Vec<_>>(),
            [
                "http://d -> https://b.test, permanent: true",
                "https://a.test/x=1 -> 80",
                "https://b.test -> 81, strip_path: true, allow: 10.0.0.1/32 ::1/128, basic_auth: users"
            ]
        );
        let error = merge(&mut spec, Vec::new(), &["http://c".into()]).unwrap_err();
        assert!(
            error.to_string().contains("has no route http://c"),
            "{error}"
        );
        let error = read(&["url=http://a,prot=1"]).unwrap_err();
        assert!(error.to_string().contains("did you mean port?"), "{error}");
    }
}
