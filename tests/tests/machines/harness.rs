//! The test machines themselves.

use anyhow::{Result, ensure};
use cluster_tests::machines::Machines;

#[test]
fn a_machine_is_fresh_and_keeps_its_disk_over_a_reboot() {
    let machines = Machines::up(1).expect("machines");
    let scenario = || -> Result<()> {
        let machine = machines.machine(1);
        machine.ok("systemctl --failed; systemctl is-system-running")?;
        machine.ok("if command -v clusterd; then exit 1; fi; touch /etc/kept /run/lost")?;
        let user = machines.client().ok("ssh admin@node1 sudo -n id -un")?;
        ensure!(user == "root", "{user}");
        machine.reboot()?;
        machine.ok("test -e /etc/kept; test ! -e /run/lost")?;
        Ok(())
    };
    machines.passes(scenario());
}
