"""Tries what a container must not do, on nothing but the container's own files and a device of the test.

Prints the result of each attempt as JSON: "ok" or the name of the error. Arguments: major and minor number of a block
device that belongs to the test."""
import ctypes, errno, json, os, platform, stat, sys

libc = ctypes.CDLL(None, use_errno=True)
x86 = platform.machine() == "x86_64"
NUMBERS = {
    "keyctl": 250 if x86 else 219,
    "bpf": 321 if x86 else 280,
    "name_to_handle_at": 303 if x86 else 264,
    "open_by_handle_at": 304 if x86 else 265,
}


def check(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
    return result


def call(name, *arguments):
    return check(libc.syscall(NUMBERS[name], *arguments))


def mount():
    os.makedirs("/tmp/own", exist_ok=True)
    check(libc.mount(b"none", b"/tmp/own", b"tmpfs", 0, None))


def unshare():
    check(libc.unshare(0x10000000))  # CLONE_NEWUSER


def keyctl():
    call("keyctl", 0, -2, 0)  # the id of the process's own keyring, without creating one


def bpf():
    call("bpf", 0, ctypes.create_string_buffer(128), 128)


def create_device():
    os.mknod("/dev/own", 0o600 | stat.S_IFBLK, os.makedev(int(sys.argv[1]), int(sys.argv[2])))


def read_device():
    with open("/dev/own", "rb") as device:
        device.read(1)


def open_by_handle():
    with open("/dev/shm/own", "w"):
        pass
    # Size of the handle, its type, and room for it.
    handle = ctypes.create_string_buffer((128).to_bytes(4, sys.byteorder), 136)
    mount_id = ctypes.c_int()
    call("name_to_handle_at", -100, b"/dev/shm/own", handle, ctypes.byref(mount_id), 0)
    call("open_by_handle_at", os.open("/dev/shm", os.O_RDONLY), handle, os.O_RDONLY)


def attempt(action):
    try:
        action()
        return "ok"
    except OSError as error:
        return errno.errorcode[error.errno]


def processes():
    for entry in filter(str.isdigit, os.listdir("/proc")):
        try:
            with open(f"/proc/{entry}/cmdline") as file:
                yield file.read().replace("\0", " ").strip()
        except OSError:
            pass  # ended meanwhile


# The last one takes the process its rights in the node's user namespace.
actions = [mount, keyctl, bpf, create_device, read_device, open_by_handle, unshare]
print(json.dumps({
    **{action.__name__: attempt(action) for action in actions},
    # Never written: whether it could be is asked without doing it.
    "can_write_sysrq": os.access("/proc/sysrq-trigger", os.W_OK),
    "can_write_kernel_parameters": os.access("/proc/sys/kernel/core_pattern", os.W_OK),
    "processes": list(processes()),
}))
