//! Access table of all RPCs.

use super::Effect::{self, Change, Maintain, Reveal, Survey, View};

/// Callers that may make a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Any client, also without a certificate.
    Anyone,
    /// Each node of the cluster.
    Node,
    /// Each node of the cluster, also with an expired certificate.
    Renew,
    /// Managers, for their own work.
    Manager,
    /// Managers, also those that this node's state doesn't contain: the cluster may have continued without this node.
    AnyManager,
    /// Users on managers, and on workers unless these are strict. The call changes nothing.
    Read,
    /// Users on any node. The call changes nothing, and shows a strict worker only what concerns that worker.
    ReadOwn,
    /// Users on any node. The call changes only what belongs to that node.
    OwnNode,
    /// Users on managers, and on workers if the cluster's settings allow it. The call decides which tasks a worker may
    /// enter.
    Exec,
    /// Users on managers. The call changes nothing in the replicated state.
    Inspect,
    /// Users on managers. The call changes nothing in the replicated state itself, but is root on another node.
    Tunnel,
    /// Users on managers.
    Operate,
    /// Users of the node's own socket.
    Local,
}

/// Beginning of the path of each RPC.
pub(super) const PACKAGE: &str = "/clusterd.v1.";

/// Each RPC with the nodes that may call it, and with its effect, which decides the users' roles. The manager limits the
/// reply of a `View` to the caller's stacks.
pub(super) const TABLE: &[(&str, Access, Effect)] = &[
    ("Ca/GetRoot", Access::Anyone, Change),
    ("Ca/Issue", Access::Anyone, Change),
    ("Ca/Renew", Access::Renew, Change),
    ("Dispatch/Session", Access::Node, Change),
    ("Agent/Logs", Access::Manager, Change),
    ("Agent/ListLogs", Access::Manager, Change),
    ("Agent/Exec", Access::Manager, Change),
    ("Agent/ListVolumes", Access::Manager, Change),
    ("Agent/RemoveVolume", Access::Manager, Change),
    ("Machine/NoteManagers", Access::Manager, Change),
    ("Machine/SetAddress", Access::Manager, Change),
    ("Machine/Tunnel", Access::Manager, Change),
    ("Machine/Examine", Access::Manager, Change),
    ("Machine/Probe", Access::Manager, Change),
    ("Images/Find", Access::Manager, Change),
    ("Images/Resolve", Access::Manager, Change),
    ("Images/Describe", Access::Node, Change),
    ("Images/ReadLayer", Access::Node, Change),
    ("Control/LocateImage", Access::Node, Change),
    ("Raft/AppendEntries", Access::Manager, Change),
    ("Raft/StreamAppend", Access::Manager, Change),
    ("Raft/Vote", Access::Manager, Change),
    ("Raft/PreVote", Access::Manager, Change),
    ("Raft/InstallSnapshot", Access::Manager, Change),
    ("Raft/TransferLeader", Access::Manager, Change),
    ("Raft/Health", Access::Manager, Change),
    ("Raft/JoinRaft", Access::Manager, Change),
    ("Raft/LeaveRaft", Access::Manager, Change),
    ("Raft/Announce", Access::Manager, Change),
    ("Raft/GoneOn", Access::AnyManager, Change),
    ("Control/GetStatus", Access::Read, View),
    ("Control/Diagnose", Access::Inspect, Reveal),
    ("Control/GetJoinTokens", Access::Operate, Change),
    ("Control/UpdateCluster", Access::Operate, Change),
    ("Control/InspectCluster", Access::Read, Survey),
    ("Control/GetUnlockKey", Access::Operate, Change),
    ("Control/ListNodes", Access::ReadOwn, View),
    ("Control/UpdateNode", Access::Operate, Change),
    ("Control/RemoveNode", Access::Operate, Change),
    ("Control/SetNodeRole", Access::Operate, Change),
    ("Control/SetNodeAddress", Access::Operate, Change),
    ("Control/GetCa", Access::Read, Survey),
    ("Control/RotateCa", Access::Operate, Change),
    ("Control/ListNetworks", Access::ReadOwn, View),
    ("Control/CreateNetwork", Access::Operate, Change),
    ("Control/RemoveNetwork", Access::Operate, Change),
    ("Control/ClaimAddresses", Access::OwnNode, Change),
    ("Control/ListStacks", Access::Read, View),
    ("Control/DeployStack", Access::Operate, Change),
    ("Control/ListReleases", Access::Read, View),
    ("Control/CompareReleases", Access::Read, Effect::Read),
    ("Control/ReportRoutes", Access::Operate, Change),
    ("Control/RollbackStack", Access::Operate, Maintain),
    ("Control/RemoveStack", Access::Operate, Change),
    ("Control/ListServices", Access::Read, View),
    ("Control/ScaleService", Access::Operate, Maintain),
    ("Control/RemoveService", Access::Operate, Change),
    ("Control/PutService", Access::Operate, Change),
    ("Control/RollbackService", Access::Operate, Maintain),
    ("Control/RunJob", Access::Operate, Change),
    // Not for workers, unlike `Exec`: the new task could bring another service's secrets to the caller's node.
    ("Control/RunCommand", Access::Operate, Change),
    ("Control/Rebalance", Access::Operate, Change),
    ("Control/Events", Access::Read, View),
    ("Control/ListTasks", Access::ReadOwn, View),
    ("Control/ListBlobs", Access::Read, Survey),
    ("Control/ReadConfig", Access::Inspect, Reveal),
    ("Control/CreateBlob", Access::Operate, Change),
    ("Control/UpdateBlob", Access::Operate, Change),
    ("Control/RemoveBlob", Access::Operate, Change),
    ("Control/Logs", Access::ReadOwn, View),
    ("Control/Exec", Access::Exec, Change),
    ("Control/Tunnel", Access::Tunnel, Change),
    ("Control/Backup", Access::Operate, Change),
    ("Control/NoteBackup", Access::Operate, Change),
    ("Control/ListBackups", Access::Read, Survey),
    ("Control/SetBackupSchedule", Access::Operate, Change),
    ("Control/BackUpState", Access::Operate, Change),
    ("Control/ResumeRestore", Access::Operate, Change),
    ("Control/ListVolumes", Access::ReadOwn, View),
    ("Control/RemoveVolume", Access::Operate, Change),
    ("Control/CreateVolume", Access::Operate, Change),
    ("Control/ForgetVolume", Access::Operate, Change),
    ("Control/MoveVolume", Access::Operate, Change),
    ("Control/GetMove", Access::Read, Survey),
    ("Control/CancelMove", Access::Operate, Change),
    ("Control/PromoteVolume", Access::Operate, Change),
    ("Control/SyncVolume", Access::Operate, Change),
    ("Control/ExportVolume", Access::Inspect, Reveal),
    ("Control/ImportVolume", Access::Operate, Change),
    ("Control/PlanDrain", Access::Inspect, Reveal),
    ("Control/CreateRepository", Access::Operate, Change),
    ("Control/UpdateRepository", Access::Operate, Change),
    ("Control/ListRepositories", Access::Read, Survey),
    ("Control/CheckRepository", Access::Inspect, Reveal),
    ("Control/PruneRepository", Access::Operate, Change),
    ("Control/ReadDump", Access::Inspect, Reveal),
    ("Control/RemoveRepository", Access::Operate, Change),
    ("Control/BackUpVolume", Access::Operate, Change),
    ("Control/ListSnapshots", Access::Inspect, Survey),
    ("Control/RestoreVolume", Access::Operate, Change),
    ("Control/GetRestore", Access::Read, Survey),
    ("Control/CancelRestore", Access::Operate, Change),
    ("Control/ListRoutes", Access::Read, View),
    ("Control/RouteLogs", Access::Inspect, Survey),
    ("Control/GetRouteCa", Access::Operate, Change),
    ("Control/RetryCertificate", Access::Operate, Change),
    ("Control/RestartService", Access::Operate, Maintain),
    ("Control/ListFindings", Access::Read, View),
    ("Control/AddUser", Access::Operate, Change),
    ("Control/UpdateUser", Access::Operate, Change),
    ("Control/ListUsers", Access::Inspect, Reveal),
    ("Control/RemoveUser", Access::Operate, Change),
    ("Control/LogIn", Access::Operate, Change),
    ("Control/CheckLogin", Access::Inspect, Reveal),
    ("Control/LogOut", Access::Operate, Change),
    ("Control/AddAlert", Access::Operate, Change),
    ("Control/ListAlerts", Access::Inspect, Reveal),
    ("Control/TestAlert", Access::Operate, Change),
    ("Control/RemoveAlert", Access::Operate, Change),
    ("Control/AddDnsZone", Access::Operate, Change),
    ("Control/ListDnsZones", Access::Inspect, Reveal),
    ("Control/RemoveDnsZone", Access::Operate, Change),
    ("Control/LinkStack", Access::Operate, Change),
    ("Control/UnlinkStack", Access::Operate, Change),
    ("Control/SyncStack", Access::Operate, Change),
    ("Control/ListSources", Access::Inspect, View),
    ("Control/ReadSourceOutput", Access::Inspect, Reveal),
    ("Control/NotifySource", Access::Operate, Change),
    ("Control/GetHistory", Access::Read, View),
    ("Control/GetRouteStats", Access::Read, View),
    ("Control/MeasureDisks", Access::Read, Survey),
    ("Agent/InspectProxy", Access::Manager, Change),
    ("Agent/TryPorts", Access::Manager, Change),
    ("Agent/ReadProxyLog", Access::Manager, Change),
    ("Agent/ReadHistory", Access::Manager, Change),
    ("Agent/MeasureDisk", Access::Manager, Change),
    ("Repositories/Open", Access::Manager, Change),
    ("Repositories/Fingerprint", Access::Manager, Change),
    ("Repositories/List", Access::Manager, Change),
    ("Repositories/Check", Access::Manager, Change),
    ("Repositories/Prune", Access::Manager, Change),
    ("Repositories/ReadDump", Access::Manager, Change),
    ("Repositories/Save", Access::Manager, Change),
    ("Repositories/SaveState", Access::Manager, Change),
    ("Repositories/Fill", Access::Manager, Change),
    ("Repositories/Switch", Access::Manager, Change),
    ("Repositories/LendFolder", Access::Manager, Change),
    ("Repositories/UseFolder", Access::Node, Change),
    ("Control/FindFiles", Access::Inspect, Reveal),
    ("Control/PutFiles", Access::Operate, Change),
    ("Control/ReadFiles", Access::Node, Change),
    ("Control/AnnounceStop", Access::Node, Change),
    ("Control/ListNeeded", Access::Node, Change),
    ("Data/CreateVolume", Access::Manager, Change),
    ("Data/ExportVolume", Access::Manager, Change),
    ("Data/ImportVolume", Access::Manager, Change),
    ("Data/PullVolume", Access::Manager, Change),
    ("Data/SendVolume", Access::Node, Change),
    ("Data/DiscardCopy", Access::Manager, Change),
    ("Data/PullStandby", Access::Manager, Change),
    ("Data/SendStandby", Access::Node, Change),
    ("Data/InspectStandby", Access::Manager, Change),
    ("Data/ChangeStandby", Access::Manager, Change),
    ("Data/FindFiles", Access::Manager, Change),
    ("Data/PutFiles", Access::Manager, Change),
    ("Data/ReadFiles", Access::Manager, Change),
    ("Data/FetchFiles", Access::Manager, Change),
    ("Data/FetchImage", Access::Manager, Change),
    ("Daemon/GetInfo", Access::Local, Effect::Read),
    ("Daemon/Init", Access::Local, Change),
    ("Daemon/Join", Access::Local, Change),
    ("Daemon/Leave", Access::Local, Change),
    ("Daemon/Unlock", Access::Local, Change),
    ("Daemon/LoadImage", Access::Local, Change),
    ("Daemon/PullImage", Access::Local, Change),
    ("Daemon/ListImages", Access::Local, Effect::Read),
    ("Daemon/RemoveImage", Access::Local, Change),
    ("Daemon/Restore", Access::Local, Change),
    ("Daemon/ForceNewCluster", Access::Local, Change),
    ("Daemon/UpdateSelf", Access::Local, Change),
    ("Daemon/Tunnel", Access::Local, Change),
    ("Daemon/Dashboard", Access::Local, Change),
    ("Daemon/Diagnose", Access::Local, Effect::Read),
];

fn row(path: &str) -> Option<&'static (&'static str, Access, Effect)> {
    let name = path.strip_prefix(PACKAGE)?;
    TABLE.iter().find(|row| row.0 == name)
}

/// Returns the callers that may make this call, or `None` if it isn't in the table.
#[must_use]
pub fn access(path: &str) -> Option<Access> {
    row(path).map(|row| row.1)
}

/// Returns the consequence of a call. An unknown call counts as a change.
#[must_use]
pub fn effect(path: &str) -> Effect {
    row(path).map_or(Change, |row| row.2)
}
