//! The kernel decides which programs run, and no process of a container can write the shim's program.

use super::*;
use std::os::unix::fs::{PermissionsExt, chown};

fn install(root: &Path, path: &str, content: &str, owner: u32, mode: u32) {
    let path = root.join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    chown(&path, Some(owner), Some(owner)).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
}

const SCRIPT: &str = "#!/bin/sh\nexit 5\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_only_its_owner_may_execute_starts_a_container() {
    let world = World::new();
    for (uid, mode) in [(0, 0o744), (7, 0o700)] {
        let (spec, mut config) = world.container("");
        install(&root_of(&config), "start.sh", SCRIPT, uid, mode);
        config["process"]["args"] = json!(["/start.sh"]);
        config["process"]["user"]["uid"] = json!(uid);
        let id = spec.id.clone();
        world.start(spec, config).await.unwrap();
        assert_eq!(world.wait(&id).await.code, 5);
        world.clean(&id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_interpreter_is_named_in_the_log() {
    let world = World::new();
    let (spec, mut config) = world.container("");
    install(&root_of(&config), "start.sh", "#!/bin/sh\r\n", 0, 0o755);
    config["process"]["args"] = json!(["/start.sh"]);
    let id = spec.id.clone();
    world.start(spec, config).await.unwrap();
    assert_eq!(world.wait(&id).await.code, 127);
    let lines = world.lines(&id, LogQuery::default()).await;
    assert!(
        lines[0].1.contains("/start.sh") && lines[0].1.contains("interpreter"),
        "{lines:?}"
    );
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exec_and_checks_run_what_the_kernel_allows() {
    let world = World::new();
    let (spec, mut config) = world.container("sleep 1000");
    config["process"]["env"] = json!(["PATH=/first:/bin"]);
    let (id, root) = (spec.id.clone(), root_of(&config));
    install(&root, "bin/own", SCRIPT, 0, 0o700);
    install(&root, "first/own", SCRIPT, 0, 0o644);
    install(&root, "bin/data", SCRIPT, 0, 0o644);
    world.start(spec, config).await.unwrap();
    for (program, uid, code, cause) in [
        ("own", 0, 5, ""),
        (
            "/bin/own",
            7,
            126,
            "user 7: the file has mode 0700 and owner 0:0",
        ),
        ("data", 0, 126, "chmod +x"),
        ("/tmp", 0, 126, "not a file"),
        ("nothing", 0, 127, "not found in $PATH (/first:/bin)"),
        ("/bin/nothing", 0, 127, "No such file"),
    ] {
        let spec = ExecSpec {
            args: words(&[program]),
            user: Some(User {
                uid,
                ..User::default()
            }),
            ..ExecSpec::default()
        };
        let ended = match world.runtime.exec(&id, spec).await {
            Ok(mut session) => (session.wait().await.unwrap(), program.to_owned()),
            Err(Error::Start { code, message, .. }) => (code, message),
            Err(error) => panic!("{program}: {error}"),
        };
        assert!(
            ended.0 == code && ended.1.contains(cause) && ended.1.contains(program),
            "{program}: {ended:?}"
        );
    }
    let (mut check, args) = (RepeatedCommand::default(), words(&["own"]));
    assert_eq!(check.run(&world.runtime, &id, &args).await.unwrap().0, 5);
    world.clean(&id).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_init_process_runs_from_a_read_only_file() {
    let world = World::new();
    let (mut spec, config) = world.container("sleep 1000");
    spec.init = true;
    let id = spec.id.clone();
    let started = world.start(spec, config).await.unwrap();
    let program = fs::File::open(format!("/proc/{}/exe", started.pid)).unwrap();
    let mount = nix::sys::statvfs::fstatvfs(&program).unwrap();
    assert!(
        mount
            .flags()
            .contains(nix::sys::statvfs::FsFlags::ST_RDONLY)
    );
    world.clean(&id).await;
}

fn root_of(config: &serde_json::Value) -> PathBuf {
    config["root"]["path"].as_str().unwrap().into()
}
