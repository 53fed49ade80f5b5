//! A node's images through `docker`, docker-py and `clusterctl`: names, archives, removal and collection.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, Node, Output, paths, wait_for};
use std::time::Duration;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(60);

/// Shell on a node, in a folder with the archives `busybox.tar` of an image and `files.tgz` of five bytes in one file.
struct Shell<'a>(Node<'a>, TempDir);

impl<'a> Shell<'a> {
    fn on(node: Node<'a>) -> Result<Self> {
        let shell = Self(node, tempfile::tempdir()?);
        std::fs::copy(paths::image("busybox")?, shell.1.path().join("busybox.tar"))?;
        shell.ok("echo data > file; tar -czf files.tgz file")?;
        Ok(shell)
    }

    fn run(&self, script: &str) -> Result<Output> {
        let script = format!("cd \"$0\"; export DOCKER_CONFIG=\"$0\" LC_ALL=C; {script}");
        self.0.run([
            "bash",
            "-eo",
            "pipefail",
            "-c",
            &script,
            &self.1.path().display().to_string(),
        ])
    }

    /// Returns the words that a script prints, separated by single spaces.
    fn ok(&self, script: &str) -> Result<String> {
        let output = self.run(script)?.checked()?.stdout;
        Ok(output.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn prints(&self, script: &str, expected: &str) -> Result<()> {
        let output = self.ok(script)?;
        ensure!(
            output == expected,
            "`{script}` printed {output:?}, not {expected:?}"
        );
        Ok(())
    }

    fn lists(&self, options: &str, expected: &str) -> Result<()> {
        let format = "{{.Repository}}:{{.Tag}}";
        self.prints(
            &format!("docker images --format {format} {options} | sort"),
            expected,
        )
    }

    fn refuses(&self, script: &str, reason: &str) -> Result<()> {
        let output = self.run(script)?;
        ensure!(
            !output.success() && output.stderr.contains(reason),
            "`{script}`: {output:?}"
        );
        Ok(())
    }
}

#[test]
fn docker_manages_the_images_of_a_node() -> Result<()> {
    let lab = Lab::builder()
        .nodes(1)
        .init(false)
        .clusterd_arg("--image-cache-gb=0")
        .up()?;
    let shell = Shell::on(lab.node(1))?;
    for scenario in [names_and_filters, archives, removal, collection] {
        lab.passes(scenario(&shell));
    }
    Ok(())
}

fn names_and_filters(sh: &Shell<'_>) -> Result<()> {
    sh.ok("docker load -i busybox.tar | grep 'Loaded image: busybox:1'")?;
    sh.ok("docker tag busybox:1 localhost:5000/a/json:1; docker tag busybox:1 localhost:5000/a/json:2")?;
    sh.ok("docker import -m note -c 'LABEL kind=data' files.tgz data")?;
    sh.lists(
        "'localhost:5000/*/j?on'",
        "localhost:5000/a/json:1 localhost:5000/a/json:2",
    )?;
    sh.lists("'*json'", "")?;
    sh.lists("-f label=kind=data", "data:latest")?;
    sh.lists("-f since=busybox:1", "data:latest")?;
    sh.lists("-f before=data '*:1'", "busybox:1")?;
    sh.prints(
        "docker history --format '{{.Size}} {{.Comment}}' data",
        "5B note",
    )?;
    sh.prints(
        "docker image inspect -f '{{.Os}} {{.Config.Labels.kind}}' data",
        "linux data",
    )?;
    sh.prints(
        "docker system df --format '{{.Type}} {{.TotalCount}}' | grep Images",
        "Images 2",
    )?;
    sh.refuses("docker images -f colour=red", "invalid filter 'colour'")?;
    sh.refuses("docker tag busybox:1 sha256:x", "read as an id")?;
    sh.refuses("docker tag missing other", "No such image: missing")
}

fn archives(sh: &Shell<'_>) -> Result<()> {
    let ids = "docker image inspect -f {{.Id}} data localhost:5000/a/json:2";
    let before = sh.ok(ids)?;
    sh.ok("docker save -o both.tar data localhost:5000/a/json; docker save data > one.tar")?;
    // Copying verifies all digests.
    sh.ok("for kind in docker oci; do skopeo --insecure-policy copy $kind-archive:one.tar dir:$kind; done")?;
    sh.ok("docker image prune -af")?;
    sh.refuses("head -c 1000000 both.tar | docker load", "truncated")?;
    sh.refuses("docker load -i files.tgz", "neither an OCI layout")?;
    sh.refuses("seq 500000 | docker import - bad", "not a tar archive")?;
    sh.lists("-a", "")?;
    sh.ok("docker load < both.tar")?;
    sh.prints(ids, &before)?;
    let python = "import docker; i = docker.from_env().images; print(*i.load(b''.join(i.get('data').save()))[0].tags)";
    sh.prints(&format!("/usr/bin/python3 -c \"{python}\""), "data:latest")
}

fn removal(sh: &Shell<'_>) -> Result<()> {
    sh.refuses(
        "docker rmi $(docker images -q localhost:5000/a/json:1)",
        "several names",
    )?;
    sh.ok("docker tag localhost:5000/a/json:1 base; docker rmi localhost:5000/a/json:{1,2}")?;
    sh.ok("docker run --pull never --network none --name one base sh -c 'echo kept > /new'")?;
    sh.prints("docker images --format {{.Containers}} base", "1")?;
    sh.refuses("docker rmi base", "in use")?;
    sh.refuses("clusterctl rmi base", "in use")?;
    sh.ok("docker create --pull never --name two $(docker commit one); docker commit two app; docker rm two")?;
    sh.ok("docker image prune -f")?;
    sh.lists("", "app:latest base:latest data:latest")?;
    sh.lists("-a", "<none>:<none> app:latest base:latest data:latest")?;
    sh.prints(
        "docker save -o app.tar app; docker rmi app | cut -d: -f1",
        "Untagged Deleted Deleted",
    )?;
    sh.ok("docker load -i app.tar")?;
    sh.prints(
        "docker run --pull never --network none --rm app cat /new",
        "kept",
    )?;
    sh.ok("docker image prune -af --filter label!=kind")?;
    sh.lists("-a", "base:latest data:latest")?;
    let events = "docker events --since 1 --until 0s -f type=image --format {{.Action}} | sort -u";
    wait_for("all kinds of events are listed", LIMIT, || {
        sh.prints(events, "delete import load save tag untag")
            .map(|()| true)
    })
}

fn collection(sh: &Shell<'_>) -> Result<()> {
    let used = sh.ok("docker images -q base")?;
    sh.ok("docker rmi -f base; docker import files.tgz")?;
    sh.lists("-f dangling=true", "<none>:<none> <none>:<none>")?;
    sh.0.stop()?;
    sh.ok(r#"sed -Ei 's/("last_used_s":)[0-9]+/\11/g' /var/lib/clusterd/images/index.json"#)?;
    sh.0.start()?;
    wait_for(
        "the unused image without a name is collected",
        LIMIT,
        || Ok(sh.ok("docker images -qf dangling=true")? == used),
    )?;
    sh.lists("-f dangling=false", "data:latest")
}

#[test]
fn clusterctl_manages_the_images_of_another_node() -> Result<()> {
    let lab = Lab::builder().nodes(2).managers(1).up()?;
    lab.passes(other_node(&Shell::on(lab.node(1))?));
    Ok(())
}

fn other_node(sh: &Shell<'_>) -> Result<()> {
    let id =
        sh.ok("clusterctl image import --node node2 -m note -c 'ENV A=b' - data:1 < files.tgz")?;
    sh.prints("clusterctl images -q", "")?;
    sh.prints("clusterctl images -q --node node2", &id)?;
    sh.ok("clusterctl tag --node node2 data:1 data:2")?;
    sh.ok("clusterctl image history --node node2 data:2 | grep '5 B *note'")?;
    sh.ok("clusterctl image inspect --node node2 data:2 | grep A=b")?;
    sh.prints(
        "clusterctl save --node node2 data:2 | clusterctl load",
        "loaded data:2",
    )?;
    sh.ok("clusterctl save -o data.tar data")?;
    sh.refuses(
        "clusterctl save -o data.tar missing",
        "No such image: missing",
    )?;
    sh.refuses("clusterctl save -o . data", "Is a directory")?;
    sh.refuses("clusterctl image prune -a --node node2", "--force")?;
    sh.prints("clusterctl rmi --node node2 data:1", "untagged data:1")?;
    sh.prints(
        "clusterctl image prune -af --node node2",
        &format!("untagged data:2 deleted {id} freed 5 B"),
    )?;
    sh.refuses("clusterctl load --node node2 -i files.tgz", "files.tgz")?;
    sh.prints("clusterctl load --node node2 -i data.tar", "loaded data:2")?;
    sh.prints("clusterctl images -q --node node2", &id)
}
