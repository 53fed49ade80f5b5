//! Sample values of the types whose conversions are written by hand, for property tests.

use crate::model::*;
use crate::state::{Op, Tables, Transaction};
use crate::wire::{Sample, samples};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

/// Returns a strategy for any value of a type that the context names.
fn s<T: Sample>() -> BoxedStrategy<T> {
    T::sample()
}

samples! {
    ClusterId: any::<u128>().prop_map(Self),
    NodeId: any::<u128>().prop_map(Self),
    ServiceId: any::<u128>().prop_map(Self),
    TaskId: any::<u128>().prop_map(Self),
    NetworkId: any::<u128>().prop_map(Self),
    PayloadId: any::<u128>().prop_map(Self),
    CopyId: any::<u128>().prop_map(Self),
    Timestamp: any::<i64>().prop_map(Self),
    PayloadData: vec(any::<u8>(), 0..8).prop_map(Self::from),
    VariableMarks: s().prop_map(Self),
    ServiceMode: prop_oneof![
        any::<u32>().prop_map(|replicas| Self::Replicated { replicas }),
        Just(Self::Global),
    ],
    NetworkMode: prop_oneof![
        Just(Self::Networks),
        Just(Self::Host),
        Just(Self::None),
        s().prop_map(Self::Service),
    ],
    ConstraintKey: constraint().prop_map(|constraint| constraint.key),
    MountSource: prop_oneof![
        s().prop_map(Self::Volume),
        Just(Self::Anonymous),
        s().prop_map(Self::Bind),
        s().prop_map(Self::Tmpfs),
    ],
    Constraint: constraint(),
    // A restore time of 0 means that the cluster was not restored.
    Former: (s(), s(), option::of((1..i64::MAX).prop_map(Timestamp)))
        .prop_map(|(addr, until, restored_at)| Self { addr, until, restored_at }),
    Autolock: (s(), any::<Option<[u8; 32]>>()).prop_map(|(version, key)| Self {
        version,
        key: key.and_then(|bytes| UnlockKey::from_bytes(&bytes)),
    }),
    ClusterSpec: (s(), 0..=32u8, s(), s(), s(), s(), 1..=u64::MAX, (s(), s(), s(), 1..=u16::MAX, s(), s(), s(), s(), s(), s(), s(), s())).prop_map(
        |(address_pool, subnet_prefix, heartbeat_ms, dead_after_ms, task_history, worker_exec, cert_expiry_ms,
          (replace_after_ms, auto_rebalance, strict_workers, data_path_port, gateway_pool, more_address_pools, docker_tuning, closed_subnets, name, encrypt, side_by_side, allows_plain))| Self {
            address_pool,
            subnet_prefix,
            heartbeat_ms,
            dead_after_ms,
            task_history,
            worker_exec,
            cert_expiry_ms,
            replace_after_ms,
            auto_rebalance,
            strict_workers,
            data_path_port,
            gateway_pool,
            more_address_pools,
            docker_tuning,
            closed_subnets,
            name,
            encrypt,
            side_by_side,
            allows_plain,
        },
    ),
    ClusterCa: (s(), s()).prop_map(|(cert_pem, key_pem)| Self { cert_pem, key_pem }),
    JoinSecrets: (s(), s()).prop_map(|(worker, manager)| Self { worker, manager }),
    Cluster: (s(), s(), s(), s(), s(), s(), s(), s(), s(), s()).prop_map(
        |(id, meta, spec, ca, retiring, tokens, recovery, revoked, lock, encrypted)| Self {
            id,
            meta,
            spec,
            ca,
            retiring,
            tokens,
            recovery,
            revoked,
            lock,
            encrypted,
        },
    ),
    Node: (s(), s(), s(), s(), s(), s(), s(), s()).prop_map(
        |(id, meta, spec, description, status, addr, port, cert)| Self {
            id,
            meta,
            spec,
            description,
            status,
            addr,
            port,
            cert,
        },
    ),
    RecordBody: prop_oneof![
        s().prop_map(Self::RouteSettings),
        s().prop_map(Self::Certificate),
        s().prop_map(Self::Issuer),
        s().prop_map(Self::DnsZone),
        s().prop_map(Self::StackSource),
        s().prop_map(Self::Account),
        s().prop_map(Self::Alert),
        s().prop_map(Self::Release),
        s().prop_map(Self::KeptPolicy),
        s().prop_map(Self::DataChange),
        s().prop_map(Self::KeptCopy),
        s().prop_map(Self::StackClone),
        s().prop_map(Self::RemovedStack),
        s().prop_map(Self::Timeline),
        s().prop_map(Self::StackUpdates),
    ],
    Record: (s(), s(), s()).prop_map(|(name, meta, body)| Self { name, meta, body }),
    Op: op(),
    Transaction: (s(), vec(s(), 0..5)).prop_map(|(at, ops)| Self { at, ops }),
    Tables: (s(), s(), s(), s(), s(), s(), s(), vec((s(), s(), s()), 0..3), s(), (s(), s(), s()), 0..=LEVEL).prop_map(
        |(revision, cluster, nodes, networks, services, stacks, tasks, templates, payloads, (volumes, repositories, records), level)| Self {
            records,
            repositories,
            volumes,
            level,
            revision,
            cluster,
            nodes,
            networks,
            services,
            stacks,
            tasks,
            templates,
            payloads,
        },
    ),
}

fn constraint() -> impl Strategy<Value = Constraint> {
    let known = vec![
        "node.id==x",
        "node.hostname!=a==b",
        "node.ip==10.0.0.0/8",
        "node.ip!=10.1.2.3",
        "node.role==manager",
        "node.platform.os==linux",
        "node.platform.arch!=x86_64",
        "node.labels.a b != c d",
        "node.labels.a!=b==c",
        "engine.labels.disk==ssd",
    ];
    let written = prop_oneof![
        select(known).prop_map(String::from),
        "node.labels.[^ ]{1,6}[!=]=[^ ]{1,6}"
    ];
    written.prop_filter_map("not a constraint", |text| text.parse().ok())
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        s().prop_map(Op::CreateCluster),
        (s(), s()).prop_map(|(cluster, at_revision)| Op::UpdateCluster {
            cluster,
            at_revision
        }),
        s().prop_map(Op::CreateNode),
        (s(), s(), s()).prop_map(|(id, spec, at_revision)| Op::UpdateNode {
            id,
            spec,
            at_revision
        }),
        (s(), s(), s(), option::of((s(), s()))).prop_map(|(id, status, description, addr)| {
            Op::SetNodeStatus {
                id,
                status,
                description,
                addr,
            }
        }),
        (s(), s()).prop_map(|(id, cert)| Op::SetNodeCert { id, cert }),
        s().prop_map(Op::RemoveNode),
        s().prop_map(Op::CreateNetwork),
        s().prop_map(Op::RemoveNetwork),
        (s(), s(), s()).prop_map(|(network, node, containers)| Op::SetContainers {
            network,
            node,
            containers
        }),
        s().prop_map(Op::CreateService),
        (s(), s(), s(), s(), s()).prop_map(|(id, spec, vips, at_revision, update)| {
            Op::UpdateService {
                id,
                spec,
                vips,
                at_revision,
                update,
            }
        }),
        (s(), s()).prop_map(|(id, runs)| Op::SetRuns { id, runs }),
        (s(), s()).prop_map(|(id, stop)| Op::SetStop { id, stop }),
        s().prop_map(Op::RemoveService),
        s().prop_map(Op::PutStack),
        s().prop_map(Op::RemoveStack),
        s().prop_map(Op::CreateTask),
        (s(), s(), s(), s()).prop_map(|(id, node, addresses, ports)| Op::AssignTask {
            id,
            node,
            addresses,
            ports,
        }),
        (s(), s()).prop_map(|(id, traffic)| Op::SetTraffic { id, traffic }),
        (s(), s()).prop_map(|(id, desired)| Op::SetTaskDesired { id, desired }),
        (s(), s()).prop_map(|(id, status)| Op::SetTaskStatus { id, status }),
        s().prop_map(Op::RemoveTask),
        s().prop_map(Op::CreatePayload),
        (s(), s(), s()).prop_map(|(id, labels, at_revision)| Op::UpdatePayload {
            id,
            labels,
            at_revision
        }),
        s().prop_map(Op::PutRepository),
        s().prop_map(Op::RemoveRepository),
        (s(), s()).prop_map(|(network, proxies)| Op::SetProxies { network, proxies }),
        s().prop_map(Op::PutRecord),
        s().prop_map(Op::RemoveRecord),
        s().prop_map(Op::Actor),
        s().prop_map(Op::NoteWork),
        s().prop_map(Op::RemovePayload),
        s().prop_map(Op::PutVolume),
        (0..=LEVEL).prop_map(Op::RaiseLevel),
        Just(Op::SetBackTimes),
    ]
}
