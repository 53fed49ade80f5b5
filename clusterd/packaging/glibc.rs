//! Keeps a program that is built on a new Linux usable with glibc 2.34. Part of the build scripts of clusterd and clusterctl.

/// Rust's library uses these functions of glibc 2.39 only if they exist, but the loader demands their version all the same.
/// Under another name they don't exist.
pub fn avoid_new_functions() {
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() == Ok("linux") {
        println!("cargo:rustc-link-arg-bins=-Wl,--wrap=pidfd_spawnp,--wrap=pidfd_getpid");
    }
}
