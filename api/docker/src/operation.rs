//! Table of all routes. A request that isn't in it reaches no endpoint.

use rpc::auth::Effect;

/// Row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub operation: Operation,
    pub method: &'static str,
    /// Path without version and outer slashes. `*` stands for an object's name, which may contain slashes.
    pub path: &'static str,
    pub effect: Effect,
}

/// Defines an enum for each section of Docker's reference, [`Operation`] over them, and [`ROUTES`].
macro_rules! routes {
    ($($section:ident($type:ident) { $($name:ident = $method:ident $path:literal $effect:ident,)* })*) => {
        /// Request of the Docker Engine API, without its object and parameters.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Operation { $($section($type),)* }

        $(
            #[doc = concat!("Operation of the section `", stringify!($section), "`.")]
            #[derive(Debug, Clone, Copy, PartialEq, Eq)]
            pub enum $type { $(#[doc = concat!("`", stringify!($method), " /", $path, "`")] $name,)* }

            impl From<$type> for Operation {
                fn from(operation: $type) -> Self {
                    Self::$section(operation)
                }
            }
        )*

        /// Route of each operation.
        pub const ROUTES: &[Route] = &[$($(Route {
            operation: Operation::$section($type::$name),
            method: stringify!($method),
            path: $path,
            effect: Effect::$effect,
        },)*)*];

        impl Operation {
            #[must_use]
            pub fn route(self) -> Route {
                match self {
                    $($(Self::$section($type::$name) => Route {
                        operation: self,
                        method: stringify!($method),
                        path: $path,
                        effect: Effect::$effect,
                    },)*)*
                }
            }
        }
    };
}

routes! {
    Containers(ContainersOp) {
        List = GET "containers/json" Read,
        Create = POST "containers/create" Change,
        Prune = POST "containers/prune" Change,
        Commit = POST "commit" Change,
        StartExec = POST "exec/*/start" Change,
        ResizeExec = POST "exec/*/resize" Change,
        InspectExec = GET "exec/*/json" Read,
        Connect = POST "networks/*/connect" Change,
        Disconnect = POST "networks/*/disconnect" Change,
    }
    Container(ContainerOp) {
        Inspect = GET "containers/*/json" Read,
        Logs = GET "containers/*/logs" Read,
        Stats = GET "containers/*/stats" Read,
        // The request chooses the arguments of `ps`, which runs on the node.
        Top = GET "containers/*/top" Reveal,
        Changes = GET "containers/*/changes" Read,
        Export = GET "containers/*/export" Reveal,
        Download = GET "containers/*/archive" Reveal,
        Stat = HEAD "containers/*/archive" Reveal,
        Upload = PUT "containers/*/archive" Change,
        Attach = POST "containers/*/attach" Change,
        AttachWebSocket = GET "containers/*/attach/ws" Change,
        Resize = POST "containers/*/resize" Change,
        // clusterd's own, for `clusterctl port-forward`.
        Forward = POST "containers/*/forward" Change,
        Exec = POST "containers/*/exec" Change,
        Wait = POST "containers/*/wait" Read,
        Update = POST "containers/*/update" Change,
        Start = POST "containers/*/start" Change,
        Stop = POST "containers/*/stop" Change,
        Restart = POST "containers/*/restart" Change,
        Kill = POST "containers/*/kill" Change,
        Pause = POST "containers/*/pause" Change,
        Unpause = POST "containers/*/unpause" Change,
        Rename = POST "containers/*/rename" Change,
        Remove = DELETE "containers/*" Change,
    }
    Image(ImageOp) {
        List = GET "images/json" Read,
        SaveAll = GET "images/get" Reveal,
        Load = POST "images/load" Change,
        Create = POST "images/create" Change,
        Prune = POST "images/prune" Change,
        Inspect = GET "images/*/json" Read,
        History = GET "images/*/history" Read,
        Save = GET "images/*/get" Reveal,
        Tag = POST "images/*/tag" Change,
        Remove = DELETE "images/*" Change,
        Push = POST "images/*/push" Change,
        Search = GET "images/search" Read,
        InspectInRegistry = GET "distribution/*/json" Read,
        Login = POST "auth" Change,
    }
    Build(BuildOp) {
        Build = POST "build" Change,
        Prune = POST "build/prune" Change,
        Cancel = POST "build/cancel" Change,
        Session = POST "session" Change,
        Grpc = POST "grpc" Change,
    }
    Network(NetworkOp) {
        List = GET "networks" Read,
        Inspect = GET "networks/*" Read,
        Create = POST "networks/create" Change,
        Prune = POST "networks/prune" Change,
        Remove = DELETE "networks/*" Change,
    }
    Volume(VolumeOp) {
        List = GET "volumes" Read,
        Inspect = GET "volumes/*" Read,
        Create = POST "volumes/create" Change,
        Prune = POST "volumes/prune" Change,
        Remove = DELETE "volumes/*" Change,
    }
    Membership(MembershipOp) {
        Init = POST "swarm/init" Change,
        Join = POST "swarm/join" Change,
        Leave = POST "swarm/leave" Change,
        Unlock = POST "swarm/unlock" Change,
    }
    Swarm(SwarmOp) {
        // The reply has the join tokens.
        Inspect = GET "swarm" Reveal,
        Update = POST "swarm/update" Change,
        UnlockKey = GET "swarm/unlockkey" Reveal,
        ListNodes = GET "nodes" Read,
        InspectNode = GET "nodes/*" Read,
        UpdateNode = POST "nodes/*/update" Change,
        RemoveNode = DELETE "nodes/*" Change,
        ListServices = GET "services" Read,
        CreateService = POST "services/create" Change,
        InspectService = GET "services/*" Read,
        UpdateService = POST "services/*/update" Change,
        RemoveService = DELETE "services/*" Change,
        ServiceLogs = GET "services/*/logs" Read,
        ListTasks = GET "tasks" Read,
        InspectTask = GET "tasks/*" Read,
        TaskLogs = GET "tasks/*/logs" Read,
        ListSecrets = GET "secrets" Read,
        CreateSecret = POST "secrets/create" Change,
        InspectSecret = GET "secrets/*" Read,
        UpdateSecret = POST "secrets/*/update" Change,
        RemoveSecret = DELETE "secrets/*" Change,
        // Replies about configs have their content.
        ListConfigs = GET "configs" Reveal,
        CreateConfig = POST "configs/create" Change,
        InspectConfig = GET "configs/*" Reveal,
        UpdateConfig = POST "configs/*/update" Change,
        RemoveConfig = DELETE "configs/*" Change,
    }
    System(SystemOp) {
        Ping = GET "_ping" Read,
        PingHead = HEAD "_ping" Read,
        Version = GET "version" Read,
        Info = GET "info" Read,
        Events = GET "events" Read,
        DiskUsage = GET "system/df" Read,
        ListPlugins = GET "plugins" Read,
        InspectPlugin = GET "plugins/*/json" Read,
    }
}

impl Route {
    /// Returns the route of a request and the name of its object, which is empty if the route has none. `path` is
    /// decoded, and has neither version nor outer slashes. Of several routes that match, the longest applies.
    #[must_use]
    pub fn find<'a>(method: &str, path: &'a str) -> Option<(Self, &'a str)> {
        let of_method = ROUTES.iter().filter(|route| route.method == method);
        of_method
            .filter_map(|route| Some((*route, route.name_in(path)?)))
            .min_by_key(|(_, name)| name.len())
    }

    fn name_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        match self.path.split_once('*') {
            None => (path == self.path).then_some(""),
            Some((before, after)) => path.strip_prefix(before)?.strip_suffix(after),
        }
    }

    /// Returns the path for an object, with a leading slash. The caller has escaped `name`.
    #[must_use]
    pub fn path_of(&self, name: &str) -> String {
        format!("/{}", self.path.replacen('*', name, 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_route_is_found_by_its_own_path() {
        for route in ROUTES {
            let name = if route.path.contains('*') { "a/b" } else { "" };
            let path = route.path_of(name);
            assert_eq!(Route::find(route.method, &path[1..]), Some((*route, name)));
            assert_eq!(route.operation.route(), *route);
        }
    }

    #[test]
    fn a_name_may_be_a_word_of_a_route() {
        let found = |method, path| Route::find(method, path).map(|(r, name)| (r.operation, name));
        assert_eq!(
            found("GET", "images/json/json"),
            Some((ImageOp::Inspect.into(), "json"))
        );
        assert_eq!(
            found("GET", "services/logs"),
            Some((SwarmOp::InspectService.into(), "logs"))
        );
        assert_eq!(found("PUT", "services/web"), None);
    }

    #[test]
    fn only_waiting_changes_nothing_without_get_or_head() {
        let writes = ROUTES
            .iter()
            .filter(|route| !["GET", "HEAD"].contains(&route.method));
        let harmless: Vec<_> = writes
            .filter(|route| route.effect != Effect::Change)
            .map(|route| route.operation)
            .collect();
        assert_eq!(harmless, [ContainerOp::Wait.into()]);
    }
}
