//! Names that lead out of a stack once its own service is gone.

use anyhow::ensure;
use cluster_tests::shell::{contains, in_lab};

#[test]
fn a_rename_names_the_other_service_that_takes_over() {
    in_lab(1, |[node]| {
        node.ok("c network create shared; c service create --name auth --network shared busybox:1 httpd -f")?;
        node.write(
            "services:
  web: {<<: *idle, command: httpd -f, x-routes: [{url: 'http://${HOST}.test', port: 80, forward_auth: 'http://auth/'}]}
  auth: {<<: *idle, command: httpd -f}
  db: {<<: *idle}
networks: {default: {name: shared, external: true}}",
        )?;
        node.ok("HOST=live clusterctl deploy live; HOST=s clusterctl deploy s")?;

        let output = node.ok("sed -i 's/^  db:/  store:/; s/^  auth:/  login:/' compose.yml; HOST=s clusterctl deploy --accept open:http://s.test s")?;
        contains(
            &output,
            &[
                "without s_db, the name db leads the services of stack s to live_db",
                "Accepted: without s_auth, the service auth from outside its stack decides who may use http://s.test",
            ],
        )?;
        node.prints("c service rm auth", "all requests for http://s.test")?;

        let output = node.ok("c stack rm live")?;
        ensure!(!output.contains("without"), "{output}");
        Ok(())
    });
}
