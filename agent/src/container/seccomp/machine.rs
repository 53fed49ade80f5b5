//! Kinds of machines with their tables of system calls. All tables exist on every machine, so that tests cover them.

use syscalls::{aarch64, arm, x86, x86_64};

/// First number of the system calls that only 32-bit ARM has.
pub(super) const ARM_PRIVATE: u32 = 0xf_0000;

/// An architecture of system calls.
#[derive(Debug, Clone, Copy)]
pub(super) struct Architecture {
    /// Name in libseccomp.
    pub name: &'static str,
    /// The kernel's constant `AUDIT_ARCH_*`.
    pub audit: u32,
    /// Returns the number of a system call by its name in libseccomp, or `None` if the architecture lacks it.
    pub number: fn(&str) -> Option<u32>,
}

/// A kind of machine.
#[derive(Debug, Clone, Copy)]
pub(super) struct Machine {
    /// Name in Go, which Docker's profiles use.
    pub name: &'static str,
    /// Architecture of the machine's own programs.
    pub native: Architecture,
    /// Architecture of the 32-bit programs that the machine can run.
    pub compatible: Architecture,
}

/// The machine that this program was built for.
pub(super) const OWN: Machine = if cfg!(target_arch = "aarch64") {
    ARM64
} else {
    AMD64
};

#[cfg(not(any(target_arch = "aarch64", target_arch = "x86_64")))]
compile_error!("seccomp filters exist only for x86-64 and arm64");

pub(super) const AMD64: Machine = Machine {
    name: "amd64",
    native: Architecture {
        name: "SCMP_ARCH_X86_64",
        audit: 0xc000_003e,
        number: |name| Some(name.parse::<x86_64::Sysno>().ok()?.id().unsigned_abs()),
    },
    compatible: Architecture {
        name: "SCMP_ARCH_X86",
        audit: 0x4000_0003,
        number: |name| Some(name.parse::<x86::Sysno>().ok()?.id().unsigned_abs()),
    },
};

pub(super) const ARM64: Machine = Machine {
    name: "arm64",
    native: Architecture {
        name: "SCMP_ARCH_AARCH64",
        audit: 0xc000_00b7,
        number: aarch64_number,
    },
    compatible: Architecture {
        name: "SCMP_ARCH_ARM",
        audit: 0x4000_0028,
        number: arm_number,
    },
};

fn aarch64_number(name: &str) -> Option<u32> {
    let call = match name {
        "newfstatat" => aarch64::Sysno::fstatat,
        _ => name.parse().ok()?,
    };
    Some(call.id().unsigned_abs())
}

fn arm_number(name: &str) -> Option<u32> {
    let private = [
        "breakpoint",
        "cacheflush",
        "usr26",
        "usr32",
        "set_tls",
        "get_tls",
    ];
    if let Some((number, _)) = (ARM_PRIVATE + 1..)
        .zip(private)
        .find(|(_, call)| *call == name)
    {
        return Some(number);
    }
    let call = match name {
        "sync_file_range2" => arm::Sysno::arm_sync_file_range,
        _ => name.parse().ok()?,
    };
    Some(call.id().unsigned_abs())
}
