//! Compiles the protobuf files without `protoc`.

mod stubs;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "objects",
        "control",
        "stream",
        "node",
        "dispatch",
        "ca",
        "raft",
        "backup",
        "volumes",
        "images",
        "doctor",
        "repositories",
        "standby",
        "state_backups",
        "confidential",
        "certificates",
        "routes",
        "users",
        "alerts",
        "metrics",
        "dashboard",
        "dns",
        "sources",
        "load",
        "progress",
        "message",
    ]
    .map(|name| format!("proto/clusterd/v1/{name}.proto"));
    let descriptors = protox::compile(files, ["proto"])?;
    prost_build::Config::new()
        .service_generator(Box::<stubs::Stubs>::default())
        .bytes(["."])
        .btree_map(["."])
        .skip_debug([
            "clusterd.v1.PayloadData",
            "clusterd.v1.RegistryAuth",
            "clusterd.v1.RepositorySecrets",
            "clusterd.v1.Confidential",
        ])
        .compile_fds(descriptors)?;
    println!("cargo:rerun-if-changed=proto");
    Ok(())
}
