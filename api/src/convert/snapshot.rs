//! Snapshots: the whole state as bytes.

use crate::proto;
use crate::state::Tables;
use crate::wire::{ConvertError, ProtoField, read};
use bytes::Bytes;
use prost::Message;

/// Encodes the tables as a snapshot.
#[must_use]
pub fn encode_tables(tables: &Tables) -> Vec<u8> {
    proto::StateSnapshot::from(tables).encode_to_vec()
}

/// Decodes the tables of a snapshot.
///
/// # Errors
/// The bytes are not a snapshot, or this release doesn't know a value in it.
pub fn decode_tables(bytes: &[u8]) -> Result<Tables, ConvertError> {
    // One copy, which the ids inside share.
    proto::StateSnapshot::decode(Bytes::copy_from_slice(bytes))
        .map_err(|e| ConvertError::new("StateSnapshot", "", e.into()))?
        .try_into()
}

impl From<&Tables> for proto::StateSnapshot {
    fn from(tables: &Tables) -> Self {
        let templates = tables.templates.iter();
        let templates = templates.map(|(service, revision, template)| proto::TemplateVersion {
            service: service.to_proto(),
            revision: *revision,
            template: template.to_proto(),
        });
        Self {
            revision: tables.revision,
            cluster: tables.cluster.to_proto(),
            nodes: tables.nodes.to_proto(),
            networks: tables.networks.to_proto(),
            services: tables.services.to_proto(),
            stacks: tables.stacks.to_proto(),
            tasks: tables.tasks.to_proto(),
            templates: templates.collect(),
            payloads: tables.payloads.to_proto(),
            volumes: tables.volumes.to_proto(),
            repositories: tables.repositories.to_proto(),
            records: tables.records.to_proto(),
            level: tables.level,
        }
    }
}

impl TryFrom<proto::StateSnapshot> for Tables {
    type Error = ConvertError;

    fn try_from(snapshot: proto::StateSnapshot) -> Result<Self, ConvertError> {
        let templates = snapshot.templates.into_iter().map(|version| {
            Ok((
                read("TemplateVersion", "service", version.service)?,
                version.revision,
                read("TemplateVersion", "template", version.template)?,
            ))
        });
        Ok(Self {
            revision: snapshot.revision,
            cluster: read("StateSnapshot", "cluster", snapshot.cluster)?,
            nodes: read("StateSnapshot", "nodes", snapshot.nodes)?,
            networks: read("StateSnapshot", "networks", snapshot.networks)?,
            services: read("StateSnapshot", "services", snapshot.services)?,
            stacks: read("StateSnapshot", "stacks", snapshot.stacks)?,
            tasks: read("StateSnapshot", "tasks", snapshot.tasks)?,
            templates: templates.collect::<Result<_, ConvertError>>()?,
            payloads: read("StateSnapshot", "payloads", snapshot.payloads)?,
            volumes: read("StateSnapshot", "volumes", snapshot.volumes)?,
            repositories: read("StateSnapshot", "repositories", snapshot.repositories)?,
            records: read("StateSnapshot", "records", snapshot.records)?,
            level: super::op::known_level("StateSnapshot", snapshot.level)?,
        })
    }
}
