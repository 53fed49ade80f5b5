//! Tests of the compiled filters. They are run by a small interpreter of classic BPF.

use super::*;
use machine::{AMD64, ARM64, Architecture};
use profile::{Action, Comparison, Profile, Rule};

const NATIVE: Architecture = AMD64.native;
const COMPATIBLE: Architecture = AMD64.compatible;

fn compile(profile: &Profile) -> SeccompFilter {
    program::compile(profile, AMD64)
}

/// Returns the filter's answer to a system call.
fn run(filter: &SeccompFilter, architecture: u32, number: u32, arguments: [u64; 6]) -> u32 {
    let load = |offset: u32| match offset {
        0 => number,
        4 => architecture,
        _ => {
            let argument = arguments[(offset as usize - 16) / 8];
            let shift = if offset.is_multiple_of(8) { 0 } else { 32 };
            (argument >> shift) as u32
        }
    };
    let (mut at, mut loaded) = (0, 0);
    loop {
        let one = filter.0[at];
        at += 1;
        let compared = match one.code {
            0x20 => {
                loaded = load(one.value);
                continue;
            }
            0x54 => {
                loaded &= one.value;
                continue;
            }
            0x05 => {
                at += one.value as usize;
                continue;
            }
            0x06 => return one.value,
            0x15 => loaded == one.value,
            0x25 => loaded > one.value,
            0x35 => loaded >= one.value,
            code => panic!("unknown instruction {code:#x}"),
        };
        at += usize::from(if compared { one.on_true } else { one.on_false });
    }
}

fn native(filter: &SeccompFilter, name: &str, first: u64) -> u32 {
    let number = (NATIVE.number)(name).unwrap();
    run(filter, NATIVE.audit, number, [first, 0, 0, 0, 0, 0])
}

const ALLOW: u32 = 0x7fff_0000;
const EPERM: u32 = 0x0005_0001;
const ENOSYS: u32 = 0x0005_0026;
const SYS_ADMIN: u64 = 1 << 21;

#[test]
fn the_default_profile_answers_like_dockers() {
    let plain = compile(&default_profile::default_profile(CapabilitySet::default()));
    for name in [
        "read",
        "execve",
        "ptrace",
        "mknodat",
        "futex",
        "exit_group",
        "getrandom",
    ] {
        assert_eq!(native(&plain, name, 0), ALLOW, "{name}");
    }
    for name in [
        "mount",
        "umount2",
        "unshare",
        "setns",
        "bpf",
        "keyctl",
        "add_key",
        "request_key",
        "reboot",
        "open_by_handle_at",
        "kexec_load",
        "init_module",
        "perf_event_open",
        "userfaultfd",
        "swapon",
        "io_uring_setup",
        "chroot",
        "pivot_root",
        "syslog",
        "acct",
        "settimeofday",
    ] {
        assert_eq!(native(&plain, name, 0), EPERM, "{name}");
    }
    // Thread, process, and processes in new namespaces.
    assert_eq!(native(&plain, "clone", 0x3d_0f00), ALLOW);
    for namespace in [
        libc::CLONE_NEWUSER,
        libc::CLONE_NEWNS,
        libc::CLONE_NEWCGROUP,
    ] {
        assert_eq!(native(&plain, "clone", namespace as u64 | 17), EPERM);
    }
    assert_eq!(native(&plain, "clone3", 0), ENOSYS);
    assert_eq!(native(&plain, "personality", 0xffff_ffff), ALLOW);
    assert_eq!(native(&plain, "personality", 0x4_0000), EPERM);
    assert_eq!(native(&plain, "socket", libc::AF_INET as u64), ALLOW);
    assert_eq!(native(&plain, "socket", libc::AF_VSOCK as u64), EPERM);
    assert_eq!(run(&plain, NATIVE.audit, 9_999, [0; 6]), ENOSYS);
    assert_eq!(
        run(&plain, 0x1234, 0, [0; 6]),
        0x8000_0000,
        "another architecture"
    );
    let read = (COMPATIBLE.number)("read").unwrap();
    assert_eq!(run(&plain, COMPATIBLE.audit, read, [0; 6]), ALLOW);
    let mount = (COMPATIBLE.number)("mount").unwrap();
    assert_eq!(run(&plain, COMPATIBLE.audit, mount, [0; 6]), EPERM);

    let admin = compile(&default_profile::default_profile(CapabilitySet::from_bits(
        SYS_ADMIN,
    )));
    for name in ["mount", "unshare", "clone3", "bpf"] {
        assert_eq!(native(&admin, name, 0), ALLOW, "{name}");
    }
    assert_eq!(native(&admin, "clone", libc::CLONE_NEWUSER as u64), ALLOW);
    assert!(plain.0.len() < 500, "{} instructions", plain.0.len());
}

#[test]
fn every_name_of_the_default_profile_is_a_system_call() {
    let profile = default_profile::default_profile(CapabilitySet::ALL);
    let tables = [
        AMD64.native,
        AMD64.compatible,
        ARM64.native,
        ARM64.compatible,
    ];
    for name in profile.rules.iter().flat_map(|rule| &rule.names) {
        assert!(
            tables.iter().any(|table| (table.number)(name).is_some()),
            "{name}"
        );
    }
}

/// System calls that Docker's profile refuses whatever the capabilities are: dangerous, obsolete and very new ones.
const NEVER_ALLOWED: &str = "add_key keyctl request_key io_uring_enter io_uring_register io_uring_setup kexec_file_load \
    kexec_load migrate_pages move_pages pivot_root swapoff swapon userfaultfd pciconfig_iobase pciconfig_read pciconfig_write \
    vm86 vm86old _sysctl afs_syscall bdflush r#break create_module ftime get_kernel_syms getpmsg gtty idle lock mpx nfsservctl \
    nice oldfstat oldlstat oldolduname oldstat olduname prof profil putpmsg query_module readdir security sgetmask sigaction \
    signal sigpending sigsuspend ssetmask stty sysfs tuxcall ulimit uselib ustat vserver file_getattr file_setattr \
    open_tree_attr uprobe";

/// Finds a system call that a table has under another name than the profile.
#[test]
fn the_default_profile_covers_all_four_tables() {
    macro_rules! calls {
        ($table:ident) => {
            (0..1024)
                .filter_map(syscalls::$table::Sysno::new)
                .map(|call| (call.name(), call.id().unsigned_abs()))
                .collect::<Vec<_>>()
        };
    }
    let profile = default_profile::default_profile(CapabilitySet::ALL);
    for (machine, table, calls) in [
        (AMD64, AMD64.native, calls!(x86_64)),
        (AMD64, AMD64.compatible, calls!(x86)),
        (ARM64, ARM64.native, calls!(aarch64)),
        (ARM64, ARM64.compatible, calls!(arm)),
    ] {
        let filter = program::compile(&profile, machine);
        assert!(calls.len() > 300, "{}", table.name);
        for (name, number) in calls {
            let is_allowed = run(&filter, table.audit, number, [0; 6]) == ALLOW;
            let is_listed = NEVER_ALLOWED.split_whitespace().any(|never| never == name);
            assert_ne!(is_allowed, is_listed, "{name} on {}", table.name);
        }
    }
}

#[test]
fn a_users_profile_has_libseccomps_names_on_arm64() {
    let text = r#"{
        "defaultAction": "SCMP_ACT_ALLOW",
        "archMap": [{ "architecture": "SCMP_ARCH_AARCH64", "subArchitectures": ["SCMP_ARCH_ARM"] }],
        "syscalls": [
            { "names": ["newfstatat", "sync_file_range2", "set_tls"], "action": "SCMP_ACT_ERRNO", "includes": { "arches": ["arm64"] } }
        ]
    }"#;
    let profile = docker_profile::parse(text, CapabilitySet::default(), (6, 1), ARM64).unwrap();
    let filter = program::compile(&profile, ARM64);
    // The numbers are those of the kernel's headers.
    for (table, number) in [
        (ARM64.native, 79),
        (ARM64.compatible, 341),
        (ARM64.compatible, 0xf_0005),
    ] {
        assert_eq!(run(&filter, table.audit, number, [0; 6]), EPERM, "{number}");
    }
    assert_eq!(run(&filter, ARM64.native.audit, 63, [0; 6]), ALLOW);
}

#[test]
fn a_profile_of_exceptions_allows_calls_with_higher_numbers() {
    let filter = compile(&Profile {
        default: Action::Allow,
        allows_32_bit: false,
        rules: vec![Rule::new("mkdir", Action::Errno(1))],
    });
    assert_eq!(native(&filter, "mkdir", 0), EPERM);
    assert_eq!(native(&filter, "openat", 0), ALLOW);
    let mkdir_of_x32 = 0x4000_0000 + 83;
    assert_eq!(run(&filter, NATIVE.audit, mkdir_of_x32, [0; 6]), ENOSYS);
}

#[test]
fn arguments_are_compared_as_64_bit_numbers() {
    use Comparison::*;
    let value = 0x5_0000_0005;
    let below = [0, 5, 0x4_ffff_ffff, 0x5_0000_0004];
    let above = [0x5_0000_0006, 0x6_0000_0000, u64::MAX];
    for (comparison, on_below, on_equal, on_above) in [
        (Equal, false, true, false),
        (NotEqual, true, false, true),
        (Less, true, false, false),
        (LessOrEqual, true, true, false),
        (Greater, false, false, true),
        (GreaterOrEqual, false, true, true),
        (MaskedEqual(u64::MAX), false, true, false),
    ] {
        // A second condition behind the first one checks the jumps over it.
        let rule = Rule::new("read", Action::Allow)
            .when(0, comparison, value)
            .when(1, Equal, 0);
        let filter = compile(&Profile {
            default: Action::Errno(1),
            allows_32_bit: false,
            rules: vec![rule],
        });
        let check = |argument: u64, expected: bool| {
            let expected = if expected { ALLOW } else { EPERM };
            assert_eq!(
                native(&filter, "read", argument),
                expected,
                "{comparison:?} {argument:#x}"
            );
        };
        below.iter().for_each(|argument| check(*argument, on_below));
        check(value, on_equal);
        above.iter().for_each(|argument| check(*argument, on_above));
    }
}

const PROFILE: &str = r#"{
    "defaultAction": "SCMP_ACT_ERRNO",
    "archMap": [{ "architecture": "SCMP_ARCH_X86_64", "subArchitectures": ["SCMP_ARCH_X86"] }],
    "syscalls": [
        { "names": ["read", "getrandom"], "action": "SCMP_ACT_ALLOW" },
        { "names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": { "caps": ["CAP_SYS_ADMIN"] } },
        { "names": ["kill"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38, "excludes": { "caps": ["CAP_SYS_ADMIN"] } },
        { "names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": { "minKernel": "4.8" } },
        { "name": "dup", "action": "SCMP_ACT_ALLOW", "args": [{ "index": 0, "value": 1, "op": "SCMP_CMP_LE" }] }
    ]
}"#;

#[test]
fn profiles_in_dockers_format_apply() {
    let compiled = |bits, kernel| {
        let profile = docker_profile::parse(PROFILE, CapabilitySet::from_bits(bits), kernel, AMD64);
        compile(&profile.unwrap())
    };
    let (plain, admin) = (compiled(0, (4, 7)), compiled(SYS_ADMIN, (6, 1)));
    let answers = |name: &str| (native(&plain, name, 0), native(&admin, name, 0));
    assert_eq!(answers("read"), (ALLOW, ALLOW));
    assert_eq!(answers("open"), (EPERM, EPERM));
    assert_eq!(answers("mount").1, ALLOW);
    assert_eq!(answers("kill"), (ENOSYS, EPERM));
    assert_eq!(answers("ptrace"), (EPERM, ALLOW));
    assert_eq!(native(&admin, "dup", 2), EPERM);
    assert_eq!(native(&admin, "dup", 1), ALLOW);
}

#[test]
fn an_invalid_profile_is_refused_with_its_fault() {
    let filter = |profile: &str| {
        let mut spec = ContainerSpec::default();
        spec.security.seccomp = Some(profile.into());
        super::filter(&spec, CapabilitySet::default()).map_err(|error| error.to_string())
    };
    assert_eq!(filter("unconfined"), Ok(None));
    for (profile, fault) in [
        ("profile.json", "line 1"),
        (r#"{"defaultAction": "SCMP_ACT_NO"}"#, "SCMP_ACT_NO"),
        (r#"{"syscalls": []}"#, "defaultAction"),
    ] {
        let error = filter(profile).unwrap_err();
        assert!(
            error.contains("seccomp") && error.contains(fault),
            "{error}"
        );
    }
}
