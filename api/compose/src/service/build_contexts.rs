//! `build.additional_contexts`: further sources that a Dockerfile can name in `FROM` and `--from`.

use super::Scope;
use crate::field::{Field, Report};
use crate::paths;
use api::yaml::shorten;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A named source of files for a build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildContext {
    /// Absolute path of a folder.
    Folder(PathBuf),
    /// Name of an image.
    Image(String),
    /// Full name of the service whose image this is.
    Service(String),
    /// Id of an image that the caller has built for such a service.
    Built(String),
}

/// Returns the contexts by name, or the reason why one can't be used.
pub(super) fn read(
    scope: &Scope<'_, '_>,
    field: &Field<'_>,
    report: &mut Report<'_>,
) -> Result<BTreeMap<String, BuildContext>, String> {
    let mut contexts = BTreeMap::new();
    for (item, name, value) in field.pairs(report, "contexts") {
        let Some(value) = value.filter(|value| !value.is_empty()) else {
            report.refuse_with(
                &item,
                "the context has no value",
                "name a folder, docker-image://IMAGE or service:NAME",
            );
            continue;
        };
        let context = if let Some(image) = value.strip_prefix("docker-image://") {
            BuildContext::Image(image.into())
        } else if let Some(service) = value.strip_prefix("service:") {
            BuildContext::Service(scope.full_name(service))
        } else if paths::is_url(&value) || value.contains("://") {
            return Err(format!(
                "the context {} is a URL, not a folder",
                shorten(&name)
            ));
        } else {
            BuildContext::Folder(paths::simplify(&scope.input.base_dir.join(value)))
        };
        contexts.insert(name, context);
    }
    Ok(contexts)
}
