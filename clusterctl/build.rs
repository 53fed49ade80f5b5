//! Passes the commit to the crate, for `--version`.

#[path = "../clusterd/packaging/commit.rs"]
mod commit;
#[path = "../clusterd/packaging/glibc.rs"]
mod glibc;

fn main() {
    commit::export();
    glibc::avoid_new_functions();
    println!("cargo:rerun-if-changed=build.rs");
}
