//! An upload has the limits of a commit, and can't touch the backups.

use super::{ALLOWED, upload};
use crate::applications::refused_commits::{Case, app, beyond_the_stack, incomplete, web};
use anyhow::{Context, Result, ensure};
use cluster_tests::pipeline::Pipeline;
use cluster_tests::shell::{contains, in_lab};

/// Runs the last command of a refusal as an administrator.
fn allow(pipeline: &Pipeline<'_>, refusal: &str) -> Result<()> {
    let command = refusal.rsplit('`').nth(1).context("no command")?;
    pipeline.node.prints(command, "runs upload")
}

#[test]
fn each_refused_commit_is_refused_as_an_upload() {
    in_lab(1, |[node]| {
        node.deploy("services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: }")?;
        node.ok("echo KEY=of-the-manager >secret; docker tag busybox:1 127.0.0.1:1/loaded; git init -q shop; ln -s shop shop.git")?;
        let pipeline = Pipeline::create(node, "shop", ALLOWED)?;
        for Case { script, reason } in beyond_the_stack() {
            if script.contains("link") || script.contains("ln -s") {
                pipeline.refused(
                    &upload(&format!("ln -s /srv link; {script}")),
                    400,
                    "leads out of the folder",
                )?;
                node.ok("rm shop/link")?;
                continue;
            }
            let said = pipeline.refused(&upload(&script), 422, "has failed")?;
            ensure!(
                ["of-the-manager", "s_data", "s_default"]
                    .iter()
                    .all(|hidden| !said.contains(hidden)),
                "{said}"
            );
            let reason = reason.replace("--allow 'power'", "never gets root access");
            contains(
                &said,
                &[&reason
                    .replace("s_data", "(hidden)")
                    .replace("s_default", "(hidden)")],
            )?;
        }

        node.ok("rm -rf shop; git init -q shop; echo PASSWORD=long-enough >env; c stack link -d shop --folder app --env-file env")?;
        pipeline.ok(&upload(
            &(app("env_file: .env, volumes: [./conf:/conf]")
                + "; echo FROM busybox:1 >app/Dockerfile; echo 1 >app/conf/a"),
        ))?;
        let mut said = String::new();
        for Case { script, reason } in incomplete() {
            said = pipeline.refused(&upload(&script), 422, reason)?;
        }
        allow(&pipeline, &said)
    });
}

fn with_backup(keys: &str) -> String {
    let volumes = format!(
        "volumes: {{data: {{x-backup: {{to: offsite, schedule: '@yearly', before_release: true, {keys}}}}}, more: }}"
    );
    web(
        "volumes: ['data:/data', 'more:/more'], environment: {AT: $SOURCE_COMMIT}, deploy: {update_config: {monitor: 100ms}}",
        &volumes,
    )
}

#[test]
fn a_token_leaves_the_past_of_its_stack() {
    in_lab(1, |[node]| {
        node.ok("git init -q shop; echo long-enough-phrase >pass; c repository create --passphrase-file pass offsite /srv/backups")?;
        let pipeline = Pipeline::create(
            node,
            "shop",
            &format!("{ALLOWED} --allow repository:offsite"),
        )?;
        let usual = with_backup("keep: {last: 3}");
        pipeline.ok(&upload(&usual))?;
        pipeline.ok("ask 'run?service=web' -d 'touch /data/first'; c volume backup shop_data")?;

        let mounts = "volumes: ['data:/data', 'more:/more']";
        for script in [
            with_backup("keep: {last: 1}"),
            with_backup("keep: {last: 3}, dump: echo nonsense"),
            usual.replace("more: }", "more: {x-backup: false}}"),
            web(mounts, "volumes: {data: {x-backup: false}, more: }"),
            web(mounts, "volumes: {data: , more: }"),
            web(
                mounts,
                "volumes: {data: {external: true, name: shop_data}, more: }",
            ),
        ] {
            pipeline.refused(&upload(&script), 422, "may not change the x-backup")?;
        }
        pipeline.refused(
            &upload(&web("volumes: ['new:/data']", "volumes: {new: }")),
            422,
            "may not take data",
        )?;

        for version in 2..=13 {
            pipeline.ok(&upload(&format!("echo {version} >version; {usual}")))?;
        }
        pipeline.ok("ask 'run?service=web' -d 'rm /data/first'")?;
        node.prints(
            "c stack rollback --data --yes --to 1 shop >/dev/null; c exec shop_web ls /data",
            "first",
        )?;

        let said = pipeline.refused(&upload(&with_backup("keep: {last: 9}")), 422, "commit:")?;
        allow(&pipeline, &said)?;

        // An administrator's release with root access is out of reach.
        node.ok(&format!(
            "{}\nc deploy shop",
            with_backup("keep: {last: 9}")
                .replace("environment:", "privileged: true, environment:")
        ))?;
        pipeline.ok("git -C shop archive HEAD | send")?;
        pipeline
            .refused("ask rollback -X POST", 409, "is privileged")
            .map(drop)
    });
}

#[test]
fn rollbacks_and_commands_have_the_limits_of_an_upload() {
    in_lab(1, |[node]| {
        node.deploy("services: {db: {<<: *idle, volumes: ['data:/d']}}\nvolumes: {data: }")?;
        let foreign = web(
            "volumes: ['data:/d:ro']",
            "volumes: {data: {external: true, name: s_data}}",
        );
        node.ok(&format!("{foreign}\nc deploy shop"))?;
        let pipeline = Pipeline::create(node, "shop", ALLOWED)?;
        pipeline.refused(
            "ask 'run?service=web' -d 'ls /d'",
            409,
            "not the volume s_data",
        )?;
        for limit in ["", ", x-allow: [10.9.9.0/24]"] {
            let file = web(
                &format!("ports: [{{target: 80, published: 9000{limit}}}]"),
                "",
            );
            node.ok(&format!("{file}\nc deploy shop"))?;
        }
        pipeline.refused("ask 'rollback?to=1' -X POST", 409, "not the volume s_data")?;
        pipeline.ok("ask rollback -X POST")?;
        node.prints("c service inspect shop_web", "10.9.9.0/24")
    });
}
