//! The effect of instructions.

use super::project::Project;
use anyhow::{Result, ensure};
use cluster_tests::Lab;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

pub fn files_and_settings(lab: &Lab) -> Result<()> {
    let project = Project::new(
        lab,
        &include_str!("features.Dockerfile").replace('\n', "\r\n"),
    )?;
    project.write(
        ".dockerignore",
        "*.log\n!keep.log\nDockerfile\n.dockerignore\n",
    )?;
    project.run("mkdir src; touch a.txt a.log keep.log src/a src/b.md; tar czf pack.tar.gz src")?;
    let first = project.run("clusterctl build -t features --build-arg WORD=given .")?;
    let second = project.run("docker build -q --build-arg WORD=given .")?;
    ensure!(
        first == second,
        "the clients share no cache: {first}, {second}"
    );
    let output = project.run("docker run --rm features")?;
    ensure!(output == "given 12 /app", "{output}");
    Ok(())
}

pub fn programs_of_root_alone(lab: &Lab) -> Result<()> {
    let dockerfile = r#"
        FROM busybox:1
        COPY start.sh /
        RUN chmod u+x /start.sh
        RUN ["/start.sh"]
        ENTRYPOINT ["/start.sh"]"#;
    let project = Project::new(lab, dockerfile)?;
    project.write("start.sh", "#!/bin/sh\necho started\n")?;
    project.run("docker build -t own .")?;
    let output = project.run("docker run --rm own")?;
    ensure!(output == "started", "{output}");
    project.fails("docker run --rm -u 7 own", "permission denied for user 7")
}

pub fn downloads(lab: &Lab) -> Result<()> {
    let listener = TcpListener::bind((lab.host_address()?, 0))?;
    let url = format!("http://{}/file.txt?a=1", listener.local_addr()?);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream)
                .lines()
                .map_while(Result::ok)
                .find(String::is_empty);
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\nhello").unwrap();
        }
    });
    let dockerfile = format!(
        "FROM busybox:1\nARG SUM\nADD --checksum=sha256:$SUM {url} /in/\nRUN grep hello /in/file.txt"
    );
    let project = Project::new(lab, &dockerfile)?;
    project.run("docker build --build-arg SUM=$(printf hello | sha256sum | cut -c-64) .")?;
    project.fails("docker build --build-arg SUM=00 .", "not sha256:00")
}

/// Each of two stages waits for a file of the other one.
pub fn stages_run_in_parallel(lab: &Lab) -> Result<()> {
    let dockerfile = "
        FROM busybox:1 AS a
        RUN --mount=type=cache,target=/c touch /a /c/a; until test -e /c/b; do sleep 0.1; done
        FROM busybox:1
        RUN --mount=type=cache,target=/c touch /c/b; until test -e /c/a; do sleep 0.1; done
        COPY --from=a /a /";
    Project::new(lab, dockerfile)?
        .run("docker build .")
        .map(drop)
}
