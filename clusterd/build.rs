//! Links clusterd at a fixed address, and passes the commit to the crate.
//!
//! Each container's shim is this program. At a random address, each would relocate the program's tables when it starts, and
//! keep its own copy of them. Libraries, heap and stack still get random addresses.

#[path = "packaging/commit.rs"]
mod commit;
#[path = "packaging/glibc.rs"]
mod glibc;

fn main() {
    commit::export();
    glibc::avoid_new_functions();
    println!("cargo:rustc-link-arg-bins=-no-pie");
    println!("cargo:rerun-if-changed=build.rs");
}
