//! Moves, exports and imports keep each property of the files.

use super::{contains, on_own_disks};
use anyhow::ensure;

const FILL: &str = "mkdir -p from/dir; cd from; echo rows >dir/file; chown -R 999:998 .; chmod 4750 dir/file; ln dir/file hard
ln -s /etc/passwd link; mkfifo pipe; truncate -s 1G holes; echo end >>holes; touch -d 2001-02-03 dir/file dir
python3 -c 'import os; os.setxattr(\"hard\", \"user.tier\", b\"db\")'";
const SHOW: &str = "find . ! -type d -printf '%p %U:%G %M %n %s %T@ %l\\n' -o -printf '%p %U:%G %M %T@\\n' | sort; cat hard
test $(du -k holes | cut -f1) -lt 1000; python3 -c 'import os; print(os.getxattr(\"hard\", \"user.tier\"))'";
const DATA: &str = "/var/lib/clusterd/volumes/s_data/_data";

#[test]
fn imported_files_move_with_their_services_and_a_machine_retires() {
    on_own_disks(1, |[manager, second, third]| {
        let original = manager.ok(&format!("{FILL}; {SHOW}"))?;
        manager.ok(
            "c volume create --node node2 --label tier=db s_data; c volume import s_data from",
        )?;
        manager.fails("c volume import s_data from", "has files already")?;
        manager.deploy(
            "services:
  db: {<<: *idle, volumes: ['data:/data']}
  dump: {<<: *idle, volumes: ['data:/data:ro', 'dumps:/dumps']}
volumes: {data: {}, dumps: {}}",
        )?;
        manager.fails("c volume move s_dta node3", "did you mean \"s_data\"?")?;
        second.fails("c volume export s_data", "this node is a worker")?;
        second.ok("docker create --name tool -v s_data:/data busybox:1 true")?;
        manager.fails("c volume move s_data node3", "is in use by tool")?;
        second.ok("docker rm tool")?;

        manager.prints(
            "c volume move s_data node3",
            "Volumes s_data, s_dumps are on node node3.",
        )?;
        manager.prints(
            "c volume move s_data node3",
            "Volume s_data is on node node3.",
        )?;
        manager.runs_on("s_dump", "node3")?;
        third.prints(&format!("cd {DATA}; {SHOW}"), &original)?;
        third.prints("docker volume ls -f label=tier=db", "s_data")?;
        ensure!(
            second
                .ok("find /var/lib/clusterd/volumes -type f")?
                .is_empty()
        );

        manager.ok("c service scale s_dump=0")?;
        let said = manager.ok("c node drain node3 --move-volumes --to node2")?;
        contains(&said, &["are on node node2.\nNode node3 is drained."])?;
        ensure!(manager.ok("c node rm --force node3")? == "node3");
        manager.prints("c exec s_db cat /data/hard", "rows")?;

        manager.ok("c volume export -o data.tar s_data")?;
        manager.fails(
            "head -c 3000 data.tar | c volume import cut -",
            "can't import",
        )?;
        manager.fails("c volume inspect cut", "no volume cut")?;
        manager.prints(&format!("gzip data.tar; c volume import copy data.tar.gz; c volume export -o to/ copy; cd to; {SHOW}"), &original)
    });
}
