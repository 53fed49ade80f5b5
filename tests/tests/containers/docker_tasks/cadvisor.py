"""Inspects a new task as soon as its cgroup exists, as cAdvisor does."""

import os
import time

import docker

MOUNTS = "/var/lib/clusterd/image/overlay2/layerdb/mounts"


def wait_for(find):
    end = time.monotonic() + 60
    while not (found := find()):
        assert time.monotonic() < end
        time.sleep(0.001)
    return found


client = docker.from_env()
known = set(os.listdir(MOUNTS))
service = client.services.create("busybox:1", ["sleep", "1000"], init=True)
(container,) = wait_for(lambda: set(os.listdir(MOUNTS)) - known)
wait_for(lambda: any(os.path.isdir(f"/sys/fs/cgroup/{tree}/clusterd/{container}") for tree in (".", "memory")))
assert client.api.inspect_container(container)["State"]["Running"]
service.remove()
