//! `cargo test --release -p volume-data -- --ignored --nocapture`

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::Instant;

use crate::support::{Site, settle};

#[test]
#[ignore = "a measurement; FILES and BYTES set the number and size of the files"]
fn durations_of_rounds() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let (files, content) = (setting("FILES", 50_000), vec![1; setting("BYTES", 40_000)]);
    let site = Site::new();
    let path = |number| site.path(&format!("a/{}/{number}", number / 250));
    for number in 0..files {
        fs::create_dir_all(path(number).parent().unwrap()).unwrap();
        fs::write(path(number), &content).unwrap();
    }
    let measure = |name| {
        let start = Instant::now();
        println!(
            "{name}: {:?} entries and bytes in {:?}",
            site.round(),
            start.elapsed()
        );
    };
    let change = |data| {
        for number in (0..files).step_by(100) {
            File::options()
                .write(true)
                .open(path(number))
                .unwrap()
                .write_all_at(data, 0)
                .unwrap();
        }
    };
    site.sh("sync -f a");
    settle();
    measure("first");
    measure("unchanged");
    change(b"a");
    settle();
    measure("1 % changed earlier");
    change(b"b");
    measure("1 % just changed");
    let start = Instant::now();
    site.sh("du -s a");
    println!("du: {:?}", start.elapsed());
    print!(
        "{}",
        String::from_utf8_lossy(&site.sh("grep VmHWM /proc/$PPID/status; du -h index"))
    );
}
