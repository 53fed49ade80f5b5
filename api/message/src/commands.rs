//! The table of all commands that messages offer, each with the most that it can lose.
//!
//! `{}` stands for the next argument, which is a `&str` unless it has a type. A part in brackets takes one too, and appears once
//! for each of its values. A test of clusterctl gives each row to the parser.

use crate::command::{Argument, Command, Cost, Quoted};

macro_rules! argument {
    () => {
        &str
    };
    ($type:ty) => {
        $type
    };
}

macro_rules! commands {
    ($($all:ident { $($name:ident($($argument:ident $(: $type:ty)?),*): $cost:ident = $template:literal;)+ })+) => {$(
        impl Command {
            $(
                #[doc = concat!("`", $template, "`")]
                #[must_use]
                pub fn $name($($argument: argument!($($type)?)),*) -> Self {
                    Self::filled(Cost::$cost, $template, &[$($argument.words()),*])
                }
            )+

            /// Returns each command of a part of the table, with or without its optional parts.
            #[doc(hidden)]
            #[must_use]
            #[inline]
            pub fn $all(_is_full: bool) -> Vec<Self> {
                vec![$(Self::$name($(<argument!($($type)?)>::sample(_is_full)),*)),+]
            }
        }
    )+};
}

commands! {
    complete_samples {
        alert_ls(): None = "clusterctl alert ls";
        alert_rm(alert): None = "clusterctl alert rm {}";
        alert_test(alert): None = "clusterctl alert test {}";
        backup_help(): None = "clusterctl backup --help";
        backup_to_file(): None = "clusterctl backup FILE";
        backup_ls(): None = "clusterctl backup ls";
        backup_schedule(): None = "clusterctl backup schedule";
        backup_schedule_every(): None = "clusterctl backup schedule --every 6h";
        backup_schedule_to(repository): None = "clusterctl backup schedule --every 6h --keep 14 --to {}";
        backup_schedule_help(): None = "clusterctl backup schedule --help";
        builder_prune(node): None = "clusterctl builder prune --node {}";
        ca_show(): None = "clusterctl ca show";
        cluster_inspect(): None = "clusterctl cluster inspect";
        cluster_help(): None = "clusterctl help cluster update";
        set_acme_email(): None = "clusterctl cluster update --acme-email ADDRESS";
        set_autolock(): None = "clusterctl cluster update --autolock=true";
        set_closed_subnets(subnets: Vec<String>): None = "clusterctl cluster update[ --closed-subnet {}]";
        set_dashboard(): None = "clusterctl cluster update --dashboard https://NAME";
        set_encryption(): Pause = "clusterctl cluster update --encrypt=true";
        set_no_encryption(): Pause = "clusterctl cluster update --encrypt=false";
        set_name(): None = "clusterctl cluster update --name NAME";
        set_route_constraint(): Pause = "clusterctl cluster update --route-constraint CONSTRAINT";
        set_trusted_proxy(): None = "clusterctl cluster update --trusted-proxy SUBNET";
        set_worker_exec(): None = "clusterctl cluster update --worker-exec=true";
        set_strict_workers(): None = "clusterctl cluster update --workers strict";
        config_create(config): None = "clusterctl config create {} FILE";
        config_ls(): None = "clusterctl config ls";
        config_rm(config): Data = "clusterctl config rm {}";
        container_ls(): None = "clusterctl ps -a";
        container_rm(node, container): Data = "clusterctl rm --force --node {} {}";
        container_start(container): None = "clusterctl start {}";
        container_start_all(containers: Vec<String>): None = "clusterctl start {}";
        container_stop(container): Pause = "clusterctl stop {}";
        context_create(): None = "clusterctl context create NAME ssh://root@HOST";
        context_ls(): None = "clusterctl context ls";
        context_use(context): None = "clusterctl context use {}";
        dashboard(): None = "clusterctl dashboard";
        deploy(): Pause = "clusterctl deploy";
        deploy_file(): Pause = "clusterctl deploy -c compose.yml NAME";
        deploy_only(service): Pause = "clusterctl deploy --only {}";
        deploy_plan(): None = "clusterctl deploy --plan";
        deploy_pull(): Pause = "clusterctl deploy --pull";
        df(node): None = "clusterctl df {}";
        dns_add_help(): None = "clusterctl dns add --help";
        dns_follow(zone, names: Quoted): None = "clusterctl dns add {}[ --follow {}]";
        dns_ls(): None = "clusterctl dns ls";
        doctor(): None = "clusterctl doctor";
        doctor_verbose(): None = "clusterctl doctor --verbose";
        exec(service): None = "clusterctl exec {} COMMAND";
        exec_with_dump(service): Data = "clusterctl exec -i {} CLIENT < dump";
        image_load(): None = "clusterctl image load -i FILE";
        image_load_file(file): None = "clusterctl image load -i {}";
        image_ls(): None = "clusterctl image ls";
        image_prune(): None = "clusterctl image prune";
        image_prune_all(node: Option<&str>): None = "clusterctl image prune --all[ --node {}]";
        image_pull(image): None = "clusterctl image pull {}";
        init(): None = "clusterctl init";
        init_new_cluster(): Changes = "clusterctl init --force-new-cluster";
        join(token, manager): None = "clusterctl join --token {} {}";
        join_manager_token(): None = "clusterctl join-token manager";
        join_worker_token(): None = "clusterctl join-token worker";
        leave(): Pause = "clusterctl leave";
        leave_force(): Data = "clusterctl leave --force";
        login(registry): None = "clusterctl login {}";
        machine_add(machine): None = "clusterctl machine add {}";
        machine_add_witness(machine): None = "clusterctl machine add --witness {}";
        machine_add_through(first): None = "clusterctl -H ssh://{} machine add HOST";
        machine_init(): None = "clusterctl machine init root@HOST";
        machine_reboot(): Pause = "clusterctl machine reboot --if-required";
        machine_replace(node, machine): Changes = "clusterctl machine replace {} {}";
        machine_upgrade(): Pause = "clusterctl machine upgrade";
        network_create(network): None = "clusterctl network create -d overlay {}";
        network_ls(): None = "clusterctl network ls";
        node_activate(node): None = "clusterctl node update --availability active {}";
        node_address(address): Pause = "clusterctl node update --addr {} self";
        node_own_address(address): Pause = "clusterctl node update self --addr {}";
        node_set_address(address, node): Pause = "clusterctl node update --addr {} {}";
        node_end_witness(node): None = "clusterctl node update --witness=false {}";
        node_demote(node): None = "clusterctl node demote {}";
        node_drain(node): Pause = "clusterctl node update --availability drain {}";
        node_drain_with_volumes(node): Pause = "clusterctl node drain --move-volumes {}";
        node_drain_plan(node): None = "clusterctl node drain --plan {}";
        node_label_rm(label, node): Pause = "clusterctl node update --label-rm {} {}";
        node_ls(): None = "clusterctl node ls";
        node_manager(): None = "clusterctl node update self --manager ADDRESS";
        node_promote(node): None = "clusterctl node promote {}";
        node_public_address(known: Vec<String>, node): None = "clusterctl node update --public-addr ADDRESS[ --public-addr {}] {}";
        node_rm_force(node): Data = "clusterctl node rm --force {}";
        rebalance(service): Pause = "clusterctl rebalance {}";
        port_forward(service): None = "clusterctl port-forward {} 8080:80";
        repository_check(reads_data: bool, repository): None = "clusterctl repository check[ --read-data] {}";
        repository_create(repository): None = "clusterctl repository create {} LOCATION";
        repository_update(repository): None = "clusterctl repository update {}";
        repository_ls(): None = "clusterctl repository ls";
        repository_move(repository): None = "clusterctl repository update --node NODE {}";
        repository_prune_damaged(repository): Data = "clusterctl repository prune --damaged {}";
        repository_prune_snapshot(snapshot, repository): Data = "clusterctl repository prune --snapshot {} {}";
        repository_relocate(repository): None = "clusterctl repository update --location LOCATION {}";
        repository_rm(repository): Data = "clusterctl repository rm {}";
        restore_help(): None = "clusterctl restore --help";
        restore_resume(): Changes = "clusterctl restore --resume";
        restore_empty(volume): Data = "clusterctl restore --resume --start-empty {}";
        route_ca(): None = "clusterctl route ca > ca.crt";
        route_logs(route): None = "clusterctl route logs {}";
        route_slow_logs(route): None = "clusterctl route logs --min-duration 1s --tail 20 {}";
        route_ls(): None = "clusterctl route ls";
        route_retry(is_forced: bool, host): None = "clusterctl route retry[ --force] {}";
        secret_create(secret): None = "clusterctl secret create {} FILE";
        secret_ls(): None = "clusterctl secret ls";
        secret_rm(secret): Data = "clusterctl secret rm {}";
        service_constraint(removed: Quoted, added: Quoted, service): Pause = "clusterctl service update[ --constraint-rm {}][ --constraint-add {}] {}";
        service_limit_cpu(cpus, service): Pause = "clusterctl service update --limit-cpu {} {}";
        service_limit_memory(size, service): Pause = "clusterctl service update --limit-memory {} {}";
        service_logs(service): None = "clusterctl service logs {}";
        service_ls(): None = "clusterctl service ls";
        service_ps(service): None = "clusterctl service ps {}";
        service_restart(service): Pause = "clusterctl service restart {}";
        service_rm(service): Data = "clusterctl service rm {}";
        service_rm_all(services: Vec<String>): Data = "clusterctl service rm {}";
        service_rollback(service): Pause = "clusterctl service rollback {}";
        service_rollback_parallelism(tasks: u64, service): Pause = "clusterctl service update --rollback-parallelism {} {}";
        service_run(service): None = "clusterctl service run {}";
        service_run_command(service): None = "clusterctl service run {} -- COMMAND";
        service_scale(service, replicas: u64): None = "clusterctl service scale {}={}";
        service_scale_all(counts: Vec<String>): Pause = "clusterctl service scale {}";
        service_stop(service): Pause = "clusterctl service scale {}=0";
        service_update(service): Pause = "clusterctl service update {}";
        service_update_parallelism(tasks: u64, service): Pause = "clusterctl service update --update-parallelism {} {}";
        stack_allow(stack, allowed: Quoted): None = "clusterctl stack link {}[ --allow {}]";
        stack_branch(stack): Pause = "clusterctl stack link {} --branch NAME";
        stack_env_file(stack): Pause = "clusterctl stack link {} --env-file FILE";
        stack_history(stack): None = "clusterctl stack history {}";
        stack_link(stack, url: Option<&str>): Pause = "clusterctl stack link {}[ {}]";
        stack_logins(stack, registries: Vec<String>): None = "clusterctl stack link {}[ --registry-login {}]";
        stack_ls(): None = "clusterctl stack ls";
        stack_output(stack, run: u64): None = "clusterctl stack source {} --output {}";
        stack_link_uploads(stack): None = "clusterctl stack link {} --uploads";
        stack_resume(stack): Pause = "clusterctl stack resume {}";
        stack_clone(source, name): Pause = "clusterctl stack clone {} {}";
        stack_rm(stack): Data = "clusterctl stack rm {}";
        stack_rollback(stack): Pause = "clusterctl stack rollback {}";
        stack_rollback_data(release: u64, stack): Changes = "clusterctl stack rollback --data --to {} {}";
        stack_rollback_to(release: u64, stack): Pause = "clusterctl stack rollback --to {} {}";
        stack_start(stack): None = "clusterctl stack start {}";
        stack_unlink(stack): None = "clusterctl stack unlink {}";
        stack_source(stack: Option<&str>): None = "clusterctl stack source[ {}]";
        stack_tag(stack): Pause = "clusterctl stack link {} --tag PATTERN";
        stats(): None = "clusterctl stats --no-stream";
        status(): None = "clusterctl status";
        status_verbose(): None = "clusterctl status --verbose";
        unlock(): None = "clusterctl unlock";
        unlock_key(): None = "clusterctl unlock-key";
        user_add_deployer(stack): None = "clusterctl user add NAME --role deployer --stack {} --token";
        user_add_admin(): None = "clusterctl user add NAME --role admin";
        user_ls(): None = "clusterctl user ls";
        user_password(user): None = "clusterctl user update {} --password";
        user_rm(user): None = "clusterctl user rm {}";
        user_token(user): None = "clusterctl user update {} --token";
        user_update(user): None = "clusterctl user update {}";
        volume_acknowledge(volume): None = "clusterctl volume acknowledge {}";
        volume_backup(volume): None = "clusterctl volume backup {}";
        volume_create_here(volume): None = "clusterctl volume create --node self {}";
        volume_dump(repository: Option<&str>, snapshot, volume): None = "clusterctl volume dump[ --from {}] --snapshot {} {}";
        volume_dump_to_file(snapshot, volume): None = "clusterctl volume dump --snapshot {} {} > dump";
        volume_dump_and_forget(snapshot, dumped, file, node: Option<&str>, volume): Changes =
            "clusterctl volume dump --snapshot {} {} >{} && clusterctl volume forget --yes[ --node {}] {}";
        volume_export(node: Option<&str>, file, volume): None = "clusterctl volume export[ --node {}] -o {} {}";
        volume_forget(node: Option<&str>, volume): Data = "clusterctl volume forget[ --node {}] {}";
        volume_forget_anyway(node: Option<&str>, volume): Data = "clusterctl volume forget --yes[ --node {}] {}";
        volume_inspect(volume): None = "clusterctl volume inspect {}";
        volume_ls(): None = "clusterctl volume ls";
        volume_ls_bin(): None = "clusterctl volume ls --bin";
        volume_move(from: Option<&str>, volume, node): Pause = "clusterctl volume move[ --from {}] {} {}";
        volume_move_cancel(volume): None = "clusterctl volume move --cancel {}";
        volume_overwrite_standby(volume): Data = "clusterctl volume sync --overwrite {}";
        volume_promote(node: Option<&str>, volume): Changes = "clusterctl volume promote[ --node {}] {}";
        volume_promote_anyway(is_forced: bool, node, volume): Changes = "clusterctl volume promote --yes[ --force] --node {} {}";
        volume_promote_force(volume): Changes = "clusterctl volume promote --force {}";
        volume_restore(copy: Option<&str>, volume): Changes = "clusterctl volume restore[ --copy {}] {}";
        volume_restore_as(node: Option<&str>, volume): None = "clusterctl volume restore --as NAME[ --node {}] {}";
        volume_restore_aside(node, copy): Changes = "clusterctl volume restore --node {} {}";
        volume_restore_at(repository: Option<&str>, snapshot: Option<&str>, time, volume): Changes = "clusterctl volume restore[ --from {}][ --snapshot {}] --at {} {}";
        volume_restore_log_as(repository, snapshot, name, volume): None = "clusterctl volume restore --from {} --snapshot {} --at latest --as {} {}";
        volume_restore_cancel(volume): None = "clusterctl volume restore --cancel {}";
        volume_restore_choice(repository, snapshot, time: Option<&str>, copy: Option<&str>, node: Option<&str>, is_alone: bool, volume): Changes =
            "clusterctl volume restore --from {} --snapshot {}[ --at {}][ --copy {}][ --node {}][ --only] {}";
        volume_restore_choice_as(repository, snapshot, time: Option<&str>, copy: Option<&str>, node: Option<&str>, name, volume): None =
            "clusterctl volume restore --from {} --snapshot {}[ --at {}][ --copy {}][ --node {}] --as {} {}";
        volume_restore_from(repository, volume): Changes = "clusterctl volume restore --from {} {}";
        volume_restore_only(snapshot, volume): Changes = "clusterctl volume restore --only --snapshot {} {}";
        volume_restore_snapshot(repository: Option<&str>, snapshot, volume): Changes = "clusterctl volume restore[ --from {}] --snapshot {} {}";
        volume_rm(node: Option<&str>, volume): Data = "clusterctl volume rm[ --node {}] {}";
        volume_rm_permanent(node: Option<&str>, volume): Data = "clusterctl volume rm --permanent[ --node {}] {}";
        volume_snapshots(volume: Option<&str>): None = "clusterctl volume snapshots[ {}]";

        // Commands of the machine.
        count_files(): None = "du -x --inodes -d5 / | sort -n | tail -20";
        daemon_log(): None = "journalctl -u clusterd";
        daemon_start(): None = "systemctl start clusterd";
        daemon_stop(): None = "systemctl stop clusterd";
        daemon_unit(): None = "systemctl cat clusterd";
        largest_folders(): None = "du -xh -d3 / | sort -h | tail -20";
        load_module(module): None = "modprobe {}";
        mount_cgroups(): None = "mount -t cgroup2 none /sys/fs/cgroup";
        set_clock(): None = "timedatectl set-ntp true";
        set_mtu(bytes: u64): None = "ip link set INTERFACE mtu {}";
        top(): None = "top";
    }

    // A sentence may name a command or an option without its values.
    named_samples {
        any_backup(): None = "clusterctl backup";
        cluster_side_by_side(): None = "clusterctl cluster update --side-by-side=true";
        any_cluster_update(): None = "clusterctl cluster update";
        any_acme_email(): None = "clusterctl cluster update --acme-email";
        any_dashboard(): None = "clusterctl cluster update --dashboard";
        any_route_constraint(): Pause = "clusterctl cluster update --route-constraint";
        any_config_create(): None = "clusterctl config create";
        any_dns_add(): None = "clusterctl dns add";
        any_image_rm(is_forced: bool): Data = "clusterctl image rm[ --force]";
        any_join(): None = "clusterctl join";
        any_join_token(): None = "clusterctl join-token";
        any_login(): None = "clusterctl login";
        any_logs(): None = "clusterctl logs";
        any_machine_add(): None = "clusterctl machine add";
        any_machine_rm(): Data = "clusterctl machine rm";
        any_node_address(): Pause = "clusterctl node update --addr";
        any_node_demote(): None = "clusterctl node demote";
        any_node_label(): None = "clusterctl node update --label-add";
        any_node_manager(): None = "clusterctl node update --manager ... self";
        any_node_promote(): None = "clusterctl node promote";
        any_node_rm(is_forced: bool): Data = "clusterctl node rm[ --force]";
        any_node_update(): None = "clusterctl node update";
        any_pull(): None = "clusterctl pull";
        any_repository_create(): None = "clusterctl repository create";
        any_repository_prune(): Data = "clusterctl repository prune --snapshot";
        any_restore(): Changes = "clusterctl restore";
        any_save(): None = "clusterctl save";
        any_secret_create(): None = "clusterctl secret create";
        any_service_logs(): None = "clusterctl service logs";
        any_stack_link(): Pause = "clusterctl stack link";
        any_stack_power(): None = "clusterctl stack link --allow power";
        any_stack_rm(): Data = "clusterctl stack rm";
        any_user_add(): None = "clusterctl user add";
        any_user_rm(): None = "clusterctl user rm";
        any_volume_import(): Changes = "clusterctl volume import";
        any_volume_move(): Pause = "clusterctl volume move";
        any_volume_restore(): Changes = "clusterctl volume restore";
        any_volume_restore_from(): Changes = "clusterctl volume restore --from";
        any_volume_rm(): Data = "clusterctl volume rm";
    }
}
