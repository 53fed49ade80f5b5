//! An update waits neither for each node's copy of its image, nor for the disk.

use crate::shell::{Shell, in_lab};

#[test]
fn all_nodes_get_the_image_while_the_first_task_starts() {
    // The spare copy of a built image reaches only one further node, and so does the first task.
    in_lab(1, |nodes: [Shell<'_>; 4]| {
        let one = nodes[0];
        one.deploy("services: {web: {<<: *idle, healthcheck: {test: 'test ! -e /slow', start_period: 1h}, deploy: {replicas: 4}}}")?;
        one.prints("c exec s_web.1 grep ' / overlay' /proc/mounts", "volatile")?;
        let id = one.ok("mkdir image; printf 'FROM busybox:1\\nRUN touch /slow' | c build -q -t slow -f - image")?;
        one.ok("c service update --detach --image slow s_web")?;
        nodes
            .iter()
            .try_for_each(|node| node.prints_soon("docker images -aq --no-trunc", &id))
    });
}
