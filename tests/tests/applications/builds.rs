//! Builds of a deploy that need further contexts, or that can't be made.

use anyhow::ensure;
use cluster_tests::shell::in_lab;

#[test]
fn a_build_reads_a_folder_an_image_and_another_service() {
    in_lab(1, |[node]| {
        node.ok(r"mkdir app lib base; echo first >lib/shared; touch lib/secret; echo secret >lib/.dockerignore
            printf 'FROM busybox:1\nCOPY word /\n' >base/Dockerfile; echo one >base/word
            printf 'FROM system\nCOPY --from=lib . /in/\nCOPY --from=base /word /in/\nCOPY . /in/\n' >app/Dockerfile")?;
        node.deploy(
            "services:
  app:
    command: sleep 999
    build: {context: app, additional_contexts: {lib: ./lib, system: 'docker-image://busybox:1', base: 'service:base'}}
  base: {build: base, command: sleep 999}",
        )?;
        let files = node.ok("echo $(c exec s_app ls -A /in)")?;
        ensure!(files == ".dockerignore Dockerfile shared word", "{files}");

        node.ok("echo second >lib/shared; echo two >base/word; c deploy --only app s")?;
        node.prints("c exec s_app cat /in/shared /in/word", "second\ntwo")?;

        node.fails(
            "sed -i s/service:base/service:app/ compose.yml; c deploy s",
            "needs its own result",
        )
    });
}

#[test]
fn a_build_that_cannot_be_made_does_not_run_the_old_image() {
    in_lab(1, |[node]| {
        node.ok("mkdir app; echo 'FROM busybox:1' >app/Dockerfile")?;
        let published = "  published: {<<: *idle, build: absent}";
        node.deploy(&format!(
            "services:\n  app: {{image: 'app:1', command: sleep 999, build: app}}\n{published}"
        ))?;
        for build in [
            "{context: app, ssh: [default]}",
            "{context: app, dockerfile: Typo}",
        ] {
            node.write(&format!("services:\n  app: {{image: 'app:1', command: sleep 999, build: {build}}}\n{published}"))?;
            node.fails(
                "c deploy s",
                "add --no-build to run the existing image app:1",
            )?;
            node.ok("c deploy --no-build s")?;
        }
        Ok(())
    });
}
