//! `deploy.resources.reservations.generic_resources`.

use crate::field::{Field, Report};
use crate::keys::{self, DISCRETE_RESOURCE, GENERIC_RESOURCE};
use api::model::GenericResource;

pub(super) fn read(report: &mut Report<'_>, field: &Field<'_>) -> Vec<GenericResource> {
    let mut resources = Vec::new();
    for item in field.items(report, "a list").unwrap_or_default() {
        let what = "a mapping with discrete_resource_spec";
        for key in item.fields(report, what).unwrap_or_default() {
            match key.key {
                "discrete_resource_spec" => resources.extend(discrete(report, &key)),
                _ => keys::refuse(report, &key, &GENERIC_RESOURCE),
            }
        }
    }
    resources
}

fn discrete(report: &mut Report<'_>, field: &Field<'_>) -> Option<GenericResource> {
    let (mut kind, mut count) = (None, None);
    for key in field.fields(report, "a mapping with kind and value")? {
        match key.key {
            "kind" => kind = key.text(report, "the kind of a resource"),
            "value" => count = key.number(report, 0, u64::from(u32::MAX)),
            _ => keys::refuse(report, &key, &DISCRETE_RESOURCE),
        }
    }
    if field.get("kind").is_none() || field.get("value").is_none() {
        let cure = "write both, such as {kind: ssd, value: 1}";
        report.refuse_with(field, "the kind or the value is missing", cure);
    }
    let resource = GenericResource::counted(kind?, count?);
    if let Some(problem) = resource.problem() {
        report.refuse(field, problem);
    }
    Some(resource)
}
