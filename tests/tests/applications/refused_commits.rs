//! Commits that must be refused, whether they come from Git or as uploads.

use cluster_tests::shell::IDLE;

/// A change of the repository, which builds on those before it.
pub struct Case {
    pub script: String,
    /// Part of the refusal.
    pub reason: &'static str,
}

fn case(script: impl Into<String>, reason: &'static str) -> Case {
    Case {
        script: script.into(),
        reason,
    }
}

/// Returns the script that writes a Compose file.
pub fn compose(text: &str) -> String {
    format!("cat >compose.yml <<'END'\n{IDLE}\n{text}\nEND")
}

/// Does the same for one service with further keys, and the rest of the file.
pub fn web(keys: &str, rest: &str) -> String {
    compose(&format!("services: {{web: {{<<: *idle, {keys}}}}}\n{rest}"))
}

fn build(dockerfile: &str) -> String {
    format!(
        "echo '{dockerfile}' >Dockerfile; {}",
        compose("services: {web: {build: .}}")
    )
}

/// Does the same as [`compose`] in the folder `app`.
fn app_file(text: &str) -> String {
    format!("mkdir -p app/conf; cd app; {}\ncd ..", compose(text))
}

/// Does the same as [`web`] in the folder `app`.
pub fn app(keys: &str) -> String {
    app_file(&format!("services: {{web: {{<<: *idle, {keys}}}}}"))
}

/// Returns commits that use the manager's files through `link`, the stack `s`, or the image `127.0.0.1:1/loaded`.
pub fn beyond_the_stack() -> Vec<Case> {
    let digest = format!("sha256:{}", "0".repeat(64));
    let outside = "leads out of the repository";
    vec![
        case(web("env_file: /srv/secret", ""), outside),
        case(web("env_file: link/secret", ""), outside),
        case(
            web("env_file: ../../../../../../../../../srv/secret", ""),
            outside,
        ),
        case(
            web("extends: {file: link/other.yml, service: a}", ""),
            outside,
        ),
        case(web("init: true", "include: [link/other.yml]"), outside),
        case(
            web("secrets: [s]", "secrets: {s: {file: link/secret}}"),
            outside,
        ),
        case(web("volumes: ['./link/secret:/s:ro']", ""), outside),
        case(compose("services: {web: {build: link}}"), outside),
        case(
            compose("services: {web: {build: {context: ., dockerfile: link/secret}}}"),
            outside,
        ),
        // The real path of this link is too long to be resolved.
        case(
            format!(
                "d=$(printf '%0200d/' $(seq 20))$(printf %050d 0); mkdir -p $d; ln -s /srv/secret $d/l; ln -s $d/l long; {}",
                web("env_file: long", "")
            ),
            outside,
        ),
        case(
            format!("git rm -rq 0* long; {}", web("volumes: ['/srv:/s']", "")),
            "--allow 'power'",
        ),
        case(web("privileged: true", ""), "--allow 'power'"),
        case(web("hostname: a$UNSET", ""), "--env-file FILE"),
        case(
            web("volumes: ['v:/d']", "volumes: {v: {name: s_data}}"),
            "--allow 'volume:s_data'",
        ),
        case(
            web(
                "networks: [n]",
                "networks: {n: {external: true, name: s_default}}",
            ),
            "--allow 'network:s_default'",
        ),
        case(
            web(
                "volumes: ['v:/d']",
                "volumes: {v: {x-backup: {to: offsite, schedule: '@daily'}}}",
            ),
            "--allow 'repository:offsite'",
        ),
        // No stack uses this image of the node.
        case(
            web("image: '127.0.0.1:1/loaded'", ""),
            "--allow 'image:127.0.0.1:1/loaded'",
        ),
        case(
            web(&format!("image: '127.0.0.1:1/mine@{digest}'"), ""),
            "--allow 'image:127.0.0.1:1/mine'",
        ),
        case(
            build("FROM 127.0.0.1:1/loaded"),
            "--allow 'image:127.0.0.1:1/loaded'",
        ),
        case(
            build("FROM busybox:1\nADD http://localhost:1/file /"),
            "only from public addresses",
        ),
        case(
            format!(
                "echo '*.bin filter=lfs' >.gitattributes; echo version https://git-lfs.github.com/spec/v1 >a.bin; {}",
                build("FROM busybox:1")
            ),
            "a.bin is in Git LFS",
        ),
        case(
            "git rm -q a.bin; git clone -q ../shop.git inner; git config -f .gitmodules submodule.inner.path inner",
            "inner is a submodule",
        ),
        case(
            format!(
                "git rm -q --cached inner; rm -rf inner; {}",
                web("x-routes: ['http://bank.test -> https://shop.test']", "")
            ),
            "host:bank.test",
        ),
    ]
}

/// Returns commits in which a deploy by hand would skip something. They follow one that mounts `app/conf`.
pub fn incomplete() -> Vec<Case> {
    let chain = "services: {web: {build: ., image: base}, b: {build: {dockerfile_inline: 'FROM base:latest'}}}";
    vec![
        case(
            "mv app/compose.yml app/production.yml",
            "the commit has no compose.yaml",
        ),
        case(app("build: {context: ., shm_size: 1m}"), "remove build:"),
        case(
            app("init: true") + "; ln -s gone app/compose.override.yml",
            "compose.override.yml",
        ),
        case(
            "rm app/compose.override.yml; ".to_owned() + &app("env_file: .env, hostname: a$B"),
            "--env-file FILE",
        ),
        case(app("hostname: '${B:?}'"), "--env-file FILE"),
        case(app("environment: [TOKEN]"), "--env-file FILE"),
        case(app("build: {context: ., args: [TOKEN]}"), "--env-file FILE"),
        case(app("env_file: private.env"), "write env_file: .env"),
        case(
            app("image: '127.0.0.1:1/a', pull_policy: always"),
            "127.0.0.1:1/a",
        ),
        case(app_file(chain), "use stages"),
        case(
            app_file(
                "services: {web: {<<: *idle, volumes: ['v:/v']}}\nvolumes: {v: {x-bakup: {}}}",
            ),
            "x-backup?",
        ),
        case(
            app("volumes: [./conf:/conf]") + "; echo 2 >app/conf/a",
            "mount it with :ro",
        ),
    ]
}
