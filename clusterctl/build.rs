//! Passes the commit to the crate, for `--version`.

#[path = "../clusterd/packaging/commit.rs"]
mod commit;

fn main() {
    commit::export();
    println!("cargo:rerun-if-changed=build.rs");
}
