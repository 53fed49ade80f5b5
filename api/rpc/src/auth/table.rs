//! Access table of all RPCs.

use super::Effect;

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

/// Each RPC by its path.
pub const TABLE: &[(&str, Access)] = &[
    ("/clusterd.v1.Ca/GetRoot", Access::Anyone),
    ("/clusterd.v1.Ca/Issue", Access::Anyone),
    ("/clusterd.v1.Ca/Renew", Access::Renew),
    ("/clusterd.v1.Dispatch/Session", Access::Node),
    ("/clusterd.v1.Agent/Logs", Access::Manager),
    ("/clusterd.v1.Agent/Exec", Access::Manager),
    ("/clusterd.v1.Agent/ListVolumes", Access::Manager),
    ("/clusterd.v1.Agent/RemoveVolume", Access::Manager),
    ("/clusterd.v1.Machine/NoteManagers", Access::Manager),
    ("/clusterd.v1.Machine/SetAddress", Access::Manager),
    ("/clusterd.v1.Machine/Tunnel", Access::Manager),
    ("/clusterd.v1.Machine/Examine", Access::Manager),
    ("/clusterd.v1.Machine/Probe", Access::Manager),
    ("/clusterd.v1.Images/Find", Access::Manager),
    ("/clusterd.v1.Images/Resolve", Access::Manager),
    ("/clusterd.v1.Images/Describe", Access::Node),
    ("/clusterd.v1.Images/ReadLayer", Access::Node),
    ("/clusterd.v1.Control/LocateImage", Access::Node),
    ("/clusterd.v1.Raft/AppendEntries", Access::Manager),
    ("/clusterd.v1.Raft/StreamAppend", Access::Manager),
    ("/clusterd.v1.Raft/Vote", Access::Manager),
    ("/clusterd.v1.Raft/PreVote", Access::Manager),
    ("/clusterd.v1.Raft/InstallSnapshot", Access::Manager),
    ("/clusterd.v1.Raft/TransferLeader", Access::Manager),
    ("/clusterd.v1.Raft/Health", Access::Manager),
    ("/clusterd.v1.Raft/JoinRaft", Access::Manager),
    ("/clusterd.v1.Raft/LeaveRaft", Access::Manager),
    ("/clusterd.v1.Raft/Announce", Access::Manager),
    ("/clusterd.v1.Raft/GoneOn", Access::AnyManager),
    ("/clusterd.v1.Control/GetStatus", Access::Read),
    ("/clusterd.v1.Control/Diagnose", Access::Inspect),
    ("/clusterd.v1.Control/GetJoinTokens", Access::Operate),
    ("/clusterd.v1.Control/UpdateCluster", Access::Operate),
    ("/clusterd.v1.Control/InspectCluster", Access::Read),
    ("/clusterd.v1.Control/GetUnlockKey", Access::Operate),
    ("/clusterd.v1.Control/ListNodes", Access::ReadOwn),
    ("/clusterd.v1.Control/UpdateNode", Access::Operate),
    ("/clusterd.v1.Control/RemoveNode", Access::Operate),
    ("/clusterd.v1.Control/SetNodeRole", Access::Operate),
    ("/clusterd.v1.Control/SetNodeAddress", Access::Operate),
    ("/clusterd.v1.Control/GetCa", Access::Read),
    ("/clusterd.v1.Control/RotateCa", Access::Operate),
    ("/clusterd.v1.Control/ListNetworks", Access::ReadOwn),
    ("/clusterd.v1.Control/CreateNetwork", Access::Operate),
    ("/clusterd.v1.Control/RemoveNetwork", Access::Operate),
    ("/clusterd.v1.Control/ClaimAddresses", Access::OwnNode),
    ("/clusterd.v1.Control/ListStacks", Access::Read),
    ("/clusterd.v1.Control/DeployStack", Access::Operate),
    ("/clusterd.v1.Control/RemoveStack", Access::Operate),
    ("/clusterd.v1.Control/ListServices", Access::Read),
    ("/clusterd.v1.Control/ScaleService", Access::Operate),
    ("/clusterd.v1.Control/RemoveService", Access::Operate),
    ("/clusterd.v1.Control/PutService", Access::Operate),
    ("/clusterd.v1.Control/RollbackService", Access::Operate),
    ("/clusterd.v1.Control/RunJob", Access::Operate),
    ("/clusterd.v1.Control/Rebalance", Access::Operate),
    ("/clusterd.v1.Control/Events", Access::Read),
    ("/clusterd.v1.Control/ListTasks", Access::ReadOwn),
    ("/clusterd.v1.Control/ListBlobs", Access::Read),
    ("/clusterd.v1.Control/ReadConfig", Access::Inspect),
    ("/clusterd.v1.Control/CreateBlob", Access::Operate),
    ("/clusterd.v1.Control/UpdateBlob", Access::Operate),
    ("/clusterd.v1.Control/RemoveBlob", Access::Operate),
    ("/clusterd.v1.Control/Logs", Access::ReadOwn),
    ("/clusterd.v1.Control/Exec", Access::Exec),
    ("/clusterd.v1.Control/Tunnel", Access::Tunnel),
    ("/clusterd.v1.Control/Backup", Access::Operate),
    ("/clusterd.v1.Control/NoteBackup", Access::Operate),
    ("/clusterd.v1.Control/ListBackups", Access::Read),
    ("/clusterd.v1.Control/SetBackupSchedule", Access::Operate),
    ("/clusterd.v1.Control/BackUpState", Access::Operate),
    ("/clusterd.v1.Control/ResumeRestore", Access::Operate),
    ("/clusterd.v1.Control/ListVolumes", Access::ReadOwn),
    ("/clusterd.v1.Control/RemoveVolume", Access::Operate),
    ("/clusterd.v1.Control/CreateVolume", Access::Operate),
    ("/clusterd.v1.Control/ForgetVolume", Access::Operate),
    ("/clusterd.v1.Control/MoveVolume", Access::Operate),
    ("/clusterd.v1.Control/GetMove", Access::Read),
    ("/clusterd.v1.Control/CancelMove", Access::Operate),
    ("/clusterd.v1.Control/PromoteVolume", Access::Operate),
    ("/clusterd.v1.Control/SyncVolume", Access::Operate),
    ("/clusterd.v1.Control/ExportVolume", Access::Inspect),
    ("/clusterd.v1.Control/ImportVolume", Access::Operate),
    ("/clusterd.v1.Control/PlanDrain", Access::Inspect),
    ("/clusterd.v1.Control/CreateRepository", Access::Operate),
    ("/clusterd.v1.Control/UpdateRepository", Access::Operate),
    ("/clusterd.v1.Control/ListRepositories", Access::Read),
    ("/clusterd.v1.Control/CheckRepository", Access::Inspect),
    ("/clusterd.v1.Control/RemoveRepository", Access::Operate),
    ("/clusterd.v1.Control/BackUpVolume", Access::Operate),
    ("/clusterd.v1.Control/ListSnapshots", Access::Inspect),
    ("/clusterd.v1.Control/RestoreVolume", Access::Operate),
    ("/clusterd.v1.Control/GetRestore", Access::Read),
    ("/clusterd.v1.Control/CancelRestore", Access::Operate),
    ("/clusterd.v1.Control/ListRoutes", Access::Read),
    ("/clusterd.v1.Control/RouteLogs", Access::Inspect),
    ("/clusterd.v1.Control/GetRouteCa", Access::Operate),
    ("/clusterd.v1.Control/RetryCertificate", Access::Operate),
    ("/clusterd.v1.Control/RestartService", Access::Operate),
    ("/clusterd.v1.Control/ListFindings", Access::Read),
    ("/clusterd.v1.Control/AddUser", Access::Operate),
    ("/clusterd.v1.Control/ListUsers", Access::Inspect),
    ("/clusterd.v1.Control/RemoveUser", Access::Operate),
    ("/clusterd.v1.Control/LogIn", Access::Operate),
    ("/clusterd.v1.Control/CheckLogin", Access::Inspect),
    ("/clusterd.v1.Control/LogOut", Access::Operate),
    ("/clusterd.v1.Control/AddAlert", Access::Operate),
    ("/clusterd.v1.Control/ListAlerts", Access::Inspect),
    ("/clusterd.v1.Control/TestAlert", Access::Operate),
    ("/clusterd.v1.Control/RemoveAlert", Access::Operate),
    ("/clusterd.v1.Control/GetHistory", Access::Read),
    ("/clusterd.v1.Agent/InspectProxy", Access::Manager),
    ("/clusterd.v1.Agent/ReadProxyLog", Access::Manager),
    ("/clusterd.v1.Agent/ReadHistory", Access::Manager),
    ("/clusterd.v1.Repositories/Open", Access::Manager),
    ("/clusterd.v1.Repositories/Fingerprint", Access::Manager),
    ("/clusterd.v1.Repositories/List", Access::Manager),
    ("/clusterd.v1.Repositories/Check", Access::Manager),
    ("/clusterd.v1.Repositories/Save", Access::Manager),
    ("/clusterd.v1.Repositories/SaveState", Access::Manager),
    ("/clusterd.v1.Repositories/Fill", Access::Manager),
    ("/clusterd.v1.Repositories/Switch", Access::Manager),
    ("/clusterd.v1.Repositories/LendFolder", Access::Manager),
    ("/clusterd.v1.Repositories/UseFolder", Access::Node),
    ("/clusterd.v1.Control/FindFiles", Access::Inspect),
    ("/clusterd.v1.Control/PutFiles", Access::Operate),
    ("/clusterd.v1.Control/ReadFiles", Access::Node),
    ("/clusterd.v1.Control/ListNeeded", Access::Node),
    ("/clusterd.v1.Data/CreateVolume", Access::Manager),
    ("/clusterd.v1.Data/ExportVolume", Access::Manager),
    ("/clusterd.v1.Data/ImportVolume", Access::Manager),
    ("/clusterd.v1.Data/PullVolume", Access::Manager),
    ("/clusterd.v1.Data/SendVolume", Access::Node),
    ("/clusterd.v1.Data/DiscardCopy", Access::Manager),
    ("/clusterd.v1.Data/PullStandby", Access::Manager),
    ("/clusterd.v1.Data/SendStandby", Access::Node),
    ("/clusterd.v1.Data/InspectStandby", Access::Manager),
    ("/clusterd.v1.Data/ChangeStandby", Access::Manager),
    ("/clusterd.v1.Data/FindFiles", Access::Manager),
    ("/clusterd.v1.Data/PutFiles", Access::Manager),
    ("/clusterd.v1.Data/ReadFiles", Access::Manager),
    ("/clusterd.v1.Data/FetchFiles", Access::Manager),
    ("/clusterd.v1.Data/FetchImage", Access::Manager),
    ("/clusterd.v1.Daemon/GetInfo", Access::Local),
    ("/clusterd.v1.Daemon/Init", Access::Local),
    ("/clusterd.v1.Daemon/Join", Access::Local),
    ("/clusterd.v1.Daemon/Leave", Access::Local),
    ("/clusterd.v1.Daemon/Unlock", Access::Local),
    ("/clusterd.v1.Daemon/LoadImage", Access::Local),
    ("/clusterd.v1.Daemon/PullImage", Access::Local),
    ("/clusterd.v1.Daemon/ListImages", Access::Local),
    ("/clusterd.v1.Daemon/RemoveImage", Access::Local),
    ("/clusterd.v1.Daemon/Restore", Access::Local),
    ("/clusterd.v1.Daemon/ForceNewCluster", Access::Local),
    ("/clusterd.v1.Daemon/UpdateSelf", Access::Local),
    ("/clusterd.v1.Daemon/Tunnel", Access::Local),
    ("/clusterd.v1.Daemon/Dashboard", Access::Local),
    ("/clusterd.v1.Daemon/Diagnose", Access::Local),
];

/// Returns the callers that may make this call, or `None` if it isn't in the table.
#[must_use]
pub fn access(path: &str) -> Option<Access> {
    TABLE
        .iter()
        .find(|(known, _)| *known == path)
        .map(|(_, access)| *access)
}

/// Returns the consequence of a call. An unknown call counts as a change.
#[must_use]
pub fn effect(path: &str) -> Effect {
    match (access(path), path.rsplit('/').next()) {
        (Some(Access::Read | Access::ReadOwn), _)
        | (Some(Access::Local), Some("GetInfo" | "ListImages" | "Diagnose")) => Effect::Read,
        (Some(Access::Inspect), _) => Effect::Reveal,
        _ => Effect::Change,
    }
}
