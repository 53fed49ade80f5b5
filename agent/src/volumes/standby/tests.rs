use super::*;
use std::thread;

const SOURCE: CopyId = CopyId(7);

/// A standby node, and the folders of a source with the volumes `a` and `b`.
struct Site {
    dir: tempfile::TempDir,
    volumes: Volumes,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::new(&dir.path().join("node"));
        Self { dir, volumes }
    }

    /// Gives both volumes of the source the content of an instant.
    fn write(&self, instant: i64) {
        for name in ["a", "b"] {
            let dir = self.dir.path().join(name);
            remove_all(name, &dir.join(format!("only-{}", instant - 1))).unwrap();
            fs::create_dir_all(dir.join(format!("only-{instant}"))).unwrap();
            fs::write(dir.join("file"), instant.to_string().repeat(50_000)).unwrap();
        }
    }

    /// Sends an instant, of which only `limit` bytes arrive, to `receive`.
    fn send<T>(
        &self,
        (source, instant): (CopyId, i64),
        limit: u64,
        receive: impl FnOnce(&[Arrival], (&mut (dyn Read + Send), &mut (dyn Write + Send))) -> T,
    ) -> T {
        self.write(instant);
        let arrivals = ["a", "b"].map(|name| Arrival {
            name: name.into(),
            instant: Instant {
                source,
                taken_at: Timestamp(instant),
                labels: [("tier".to_owned(), "db".to_owned())].into(),
                boot: String::new(),
            },
            replaces: None,
        });
        let ((input, mut down), (mut up, mut output)) = (io::pipe().unwrap(), io::pipe().unwrap());
        let dirs = ["a", "b"].map(|name| self.dir.path().join(name));
        let sender = thread::spawn(move || {
            let mut dirs = dirs.iter();
            dirs.try_for_each(|dir| volume_data::send(dir, &mut up, &mut down))
        });
        let mut input = ByteWise(input.take(limit));
        let result = receive(&arrivals, (&mut input, &mut output));
        drop((input, output));
        // Fails if the stream was cut.
        let _ = sender.join().unwrap();
        result
    }

    fn round(&self, instant: (CopyId, i64), limit: u64) -> Result<(), VolumeError> {
        self.send(instant, limit, |arrivals, streams| {
            let progress = Progress::default();
            self.volumes.receive_standbys(arrivals, streams, &progress)
        })
    }

    /// Returns the instant of both copies, after checking that they have exactly its files.
    fn instant(&self) -> Option<i64> {
        let instants = self.volumes.standby_instants(&["a".into(), "b".into()]);
        let instants = instants.unwrap();
        assert_eq!(instants.get("a"), instants.get("b"));
        let instant = instants.get("a")?.taken_at.0;
        for name in ["a", "b"] {
            assert_files(&self.volumes.store(name).data, instant);
        }
        Some(instant)
    }
}

/// A pipe has no message boundaries, so a larger read could take bytes of the next volume.
struct ByteWise<R>(R);

impl<R: Read> Read for ByteWise<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(&mut buffer[..1])
    }
}

fn assert_files(dir: &Path, instant: i64) {
    let mut names = names_in(dir);
    names.sort();
    assert_eq!(names, ["file".to_owned(), format!("only-{instant}")]);
    assert!(fs::read_to_string(dir.join("file")).unwrap() == instant.to_string().repeat(50_000));
}

#[test]
fn a_lost_source_leaves_all_volumes_at_the_old_instant() {
    let site = Site::new();
    site.round((SOURCE, 1), 70_000).unwrap_err();
    assert_eq!(site.instant(), None);
    site.round((SOURCE, 1), u64::MAX).unwrap();
    // Within the first volume, and within the second.
    for limit in [5, 20_000, 70_000] {
        site.round((SOURCE, 2), limit).unwrap_err();
        assert_eq!(site.instant(), Some(1));
    }
    site.round((SOURCE, 2), u64::MAX).unwrap();
    assert_eq!(site.instant(), Some(2));
    assert_eq!(names_in(&site.volumes.store("a").rounds), [""; 0]);
}

#[test]
fn a_power_loss_leaves_all_volumes_at_the_instant_that_the_mark_decides() {
    let site = Site::new();
    site.round((SOURCE, 1), u64::MAX).unwrap();
    let commit = |instant| {
        site.send((SOURCE, instant), u64::MAX, |arrivals, streams| {
            let progress = Progress::default();
            site.volumes.commit_round(arrivals, streams, &progress)
        })
    };
    commit(2).unwrap();
    fs::remove_dir_all(site.volumes.store("a").rounds).unwrap();
    assert_eq!(site.instant(), Some(1));

    // The first volume is done, and the second has some of its changes.
    commit(2).unwrap();
    site.volumes.standby_instants(&["a".into()]).unwrap();
    let b = site.volumes.store("b");
    b.journal().apply().unwrap();
    fs::write(b.data.join("file"), "torn").unwrap();
    fs::create_dir(b.data.join("only-1")).unwrap();
    assert_eq!(site.instant(), Some(2));
    site.round((SOURCE, 3), u64::MAX).unwrap();
    assert_eq!(site.instant(), Some(3));
}

#[test]
fn another_source_neither_overwrites_nor_deletes_a_copy() {
    let site = Site::new();
    site.round((SOURCE, 1), u64::MAX).unwrap();
    let refused = site.round((CopyId(8), 2), u64::MAX);
    assert!(matches!(refused, Err(VolumeError::OtherSource(_))));
    site.volumes.discard_standby("a", None).unwrap_err();
    assert_eq!(site.instant(), Some(1));

    site.volumes.set_standby_aside("a").unwrap();
    site.volumes.discard_standby("b", Some(SOURCE)).unwrap();
    assert_eq!(site.volumes.standby_reports(), BTreeMap::new());
    let [aside] = site.volumes.names_with_data().try_into().unwrap();
    assert_files(&site.volumes.mountpoint(&aside), 1);
    assert!(!site.volumes.is_dangling(&aside));
    assert_eq!(aside, api::model::aside_name("a", Timestamp(1)));
}

#[test]
fn an_activation_takes_only_the_stated_instant_and_can_be_undone() {
    let site = Site::new();
    let (volumes, id) = (&site.volumes, CopyId(9));
    site.round((SOURCE, 1), u64::MAX).unwrap();
    volumes.create("a", &Default::default()).unwrap();
    fs::write(volumes.mountpoint("a").join("own"), "").unwrap();
    volumes.activate_standby("a", id, Timestamp(2)).unwrap_err();
    for _ in 0..2 {
        volumes.activate_standby("a", id, Timestamp(1)).unwrap();
    }
    assert_files(&volumes.mountpoint("a"), 1);
    let [volume, aside] = volumes.list(&[]).try_into().unwrap();
    assert_eq!(volume.record.labels["tier"], "db");
    assert!(aside.mountpoint.join("own").exists());
    volumes.demote("a", id, true).unwrap();
    assert_eq!(site.instant(), Some(1));

    // After a container has used the files, they are no instant.
    volumes.activate_standby("a", id, Timestamp(1)).unwrap();
    volumes.demote("a", id, false).unwrap();
    assert_eq!(volumes.standby_reports()["a"].source, None);
    site.round((SOURCE, 2), u64::MAX).unwrap();
    assert_eq!(site.instant(), Some(2));
}

#[test]
fn a_volume_that_has_lost_all_files_gets_another_identity() {
    let Site { volumes, dir: _dir } = Site::new();
    volumes.create("a", &Default::default()).unwrap();
    let (id, files) = (volumes.identity("a").unwrap().id, volumes.mountpoint("a"));
    let check = |is_guarded| volumes.check_source("a", id, &files, Some(is_guarded));
    for is_guarded in [false, true] {
        check(is_guarded).unwrap();
        fs::write(files.join("file"), "").unwrap();
        check(is_guarded).unwrap();
        fs::remove_file(files.join("file")).unwrap();
        assert_eq!(check(is_guarded).is_err(), is_guarded);
    }
    fs::write(files.join("file"), "filled anew").unwrap();
    assert!(matches!(check(true), Err(VolumeError::Replaced(_))));
}

#[test]
fn a_move_doesnt_send_a_volume_that_has_lost_all_files() {
    let Site { volumes, dir: _dir } = Site::new();
    volumes.create("a", &Default::default()).unwrap();
    let (id, files) = (volumes.identity("a").unwrap().id, volumes.mountpoint("a"));
    fs::write(files.join("file"), "").unwrap();
    volumes.check_source("a", id, &files, Some(true)).unwrap();
    volumes.check_source("a", id, &files, None).unwrap();
    fs::remove_file(files.join("file")).unwrap();
    let refused = volumes.check_source("a", id, &files, None);
    assert!(matches!(refused, Err(VolumeError::Replaced(_))));
}
