# AppArmor profile of containers that name none. It includes no file, so it loads on any distribution.
profile clusterd-default flags=(attach_disconnected,mediate_deleted) {
  # Namespaces, capabilities and seccomp limit these. Programs inherit the profile, so none of the node's attaches to them.
  file,
  capability,
  network,
  unix,
  # Seccomp can't see the family in `socketcall`.
  deny network alg,

  umount,
  deny mount,

  # Processes outside of containers can be neither signalled nor inspected. `ps` tries the latter, which is not logged.
  # With kernel.apparmor_restrict_unprivileged_unconfined, the kernel stacks this profile on `unconfined`.
  signal (receive),
  signal (send) peer=clusterd-default,
  signal (send) peer=clusterd-default//&unconfined,
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=clusterd-default,
  ptrace (read, trace) peer=clusterd-default//&unconfined,
  deny ptrace (read) peer=unconfined,

  # In /proc, only the folders of processes and the limits of shared memory are writable.
  deny /proc/* w,
  deny /proc/{[^0-9s]*,scsi,sysvipc}/** w,
  deny /proc/sys/[^k]** w,
  deny /proc/sys/kernel/{[^s],s[^h]}** w,
  deny /proc/{kcore,sysrq-trigger} rwklx,

  # In /sys, only the cgroups are writable.
  deny /sys/{[^f],f[^s],fs/[^c],fs/c[^g]}** wklx,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwklx,
}
