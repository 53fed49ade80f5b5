//! The child process alone, for this crate's tests. In the product, `clusterd` is that process.

fn main() -> std::process::ExitCode {
    repository::child_main()
}
