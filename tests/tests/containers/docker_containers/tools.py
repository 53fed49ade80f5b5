"""Sends the requests of autoheal, Portainer, docker-py and scripts. Usage: tools.py first|after-restart"""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import docker

IMAGE = "busybox:1"
MAC = "06:00:00:00:00:01"
client = docker.from_env(version="1.45", timeout=120)
api = client.api


def sh(script: str) -> str:
    return subprocess.run(["bash", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def curl(path: str, *options: str):
    words = ["curl", "-sg", "--noproxy", "*", "--unix-socket", "/run/clusterd/docker.sock", *options, f"http://node{path}"]
    return json.loads(subprocess.run(words, check=True, stdout=subprocess.PIPE).stdout)


def refuses(script: str, reason: str) -> None:
    output = sh(f"! {script} 2>&1")
    assert reason in output, output


def endpoint(container: str, network: str) -> dict:
    return api.inspect_container(container)["NetworkSettings"]["Networks"][network]


def lenient_requests() -> None:
    body = {"image": IMAGE, "cmd": ["true"], "registryId": 1, "hostconfig": {"blkioweight": 10}}
    created = curl("/containers/create?name=lower", "-H", "Content-Type: application/json", "-d", json.dumps(body))
    assert "BlkioWeight" in created["Warnings"][0], created
    assert curl("/v1.51/containers/lower/json")["HostConfig"]["BlkioWeight"] == 10
    assert [row["Names"] for row in curl('/containers/json?filters={"status":["created"]}')] == [["/lower"]]
    assert curl('/containers/json?filters={"health":["unhealthy"]}') == []
    assert "too new" in curl("/v1.52/info")["message"]


def images() -> None:
    def commit_while_ending(_) -> None:
        container = client.containers.run(IMAGE, "touch /new", detach=True, network_mode="none")
        container.commit()
        container.remove(force=True)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(commit_while_ending, range(12)))
    sh(f"docker tag {IMAGE} busybox:2; docker tag {IMAGE} not-saved")
    archive = subprocess.run(["docker", "save", IMAGE, "busybox:2"], check=True, stdout=subprocess.PIPE).stdout
    assert [line["stream"] for line in api.load_image(archive)] == ["Loaded image: busybox:1\n", "Loaded image: busybox:2\n"]
    assert "not a tar archive" in next(api.load_image(b"abc"))["error"]
    refusal = curl('/images/busybox:2?platforms={"os":"linux","architecture":"s390x"}', "-X", "DELETE")
    assert "does not provide the specified platform" in refusal["message"], refusal
    assert api.inspect_image("busybox:2")["Config"]["Cmd"]


def networks() -> None:
    sh(f"""docker network create --ipv6 --subnet fd00:5::/64 back
        docker run -d --name web --network back --link db:store --link-local-ip 169.254.8.8 {IMAGE} sleep 1000
        docker run -d --name db --network back --ip6 fd00:5::db --mac-address {MAC} --stop-signal KILL {IMAGE} \\
            nc -ll -p 80 -e echo db
        docker exec db sh -c 'until nc ::1 80; do usleep 20000; done' 2>&1""")
    assert sh("docker exec db cat /sys/class/net/eth0/address") == MAC
    assert "169.254.8.8/16" in sh("docker exec web ip addr show eth0")
    assert endpoint("web", "back")["Links"] == ["db:store"]
    assert endpoint("db", "back")["Aliases"] is None
    assert len(curl("/v1.44/containers/db/json")["NetworkSettings"]["Networks"]["back"]["Aliases"]) == 1
    reach_db()

    # Portainer's form for a duplicate sends the MAC address that the original still has.
    original = endpoint("web", "back")["MacAddress"]
    copy = client.containers.run(IMAGE, "sleep 1000", detach=True, network="back", mac_address=original)
    assert endpoint(copy.id, "back")["MacAddress"] != original
    copy.remove(force=True)


def reach_db() -> None:
    assert endpoint("db", "back")["GlobalIPv6Address"] == "fd00:5::db"
    assert sh("docker exec web sh -c 'nc -w 20 store 80; nc -w 20 fd00:5::db 80'").split() == ["db", "db"]
    assert "fd00:5::db" in sh("docker exec web nslookup -type=AAAA store.")
    refuses(f"docker run --rm --network back --ip6 fd00:5::db {IMAGE} true", "belongs to db")
    refuses(f"docker run --rm --network back --mac-address {MAC} {IMAGE} true", "belongs to db")


def exit_is_recorded_when_the_output_ends() -> None:
    for _ in range(6):
        container = client.containers.create(IMAGE, ["sh", "-c", "echo hi; exit 3"])
        output = container.attach(stream=True)
        container.start()
        assert b"".join(output) == b"hi\n"
        state = api.inspect_container(container.id)["State"]
        assert (state["Status"], state["ExitCode"]) == ("exited", 3), state
        container.remove()


def ids_go_before_names() -> None:
    # This name is listed after any id.
    named = sh("docker network create zulu")
    other = sh(f"docker network create {named}")
    container = client.containers.run(IMAGE, "sleep 1000", detach=True, network=other)
    assert endpoint(container.id, named)["NetworkID"] == other
    sh(f"docker network rm {named}")
    assert api.inspect_network(named)["Id"] == other
    container.remove(force=True)


def rarer_settings() -> None:
    sh(f"""mkdir -p /srv/tree/below; mount -t tmpfs none /srv/tree/below; touch /srv/tree/below/file
        docker create --name rare --network later --ipc none --pids-limit 50 --cpu-quota 50000 \\
            -p 8090-8092:80 -p 8090-8092:81 --health-cmd 'echo why; sleep 60' --health-timeout 1s --health-interval 100ms \\
            --mount type=bind,src=/srv/tree,dst=/flat,bind-recursive=disabled \\
            --mount type=bind,src=/srv/tree,dst=/deep,ro,bind-recursive=readonly,bind-propagation=rprivate {IMAGE} sleep 1000""")
    refuses("docker start rare", "network later not found")
    sh("docker network create later; docker start rare")
    assert sh("docker port rare | sed 's/.*://' | sort -u").split() == ["8090", "8091"]
    assert sh("docker exec rare find /flat /deep -type f") == "/deep/below/file"
    assert "file" not in sh("docker cp rare:/flat - | tar t")
    refuses("docker exec rare touch /deep/below/new", "Read-only")
    assert "/dev/shm" not in sh("docker exec rare cat /proc/mounts")

    limits = "docker exec rare sh -c 'cd /sys/fs/cgroup; cat pids.max cpu.max pids/pids.max cpu/cpu.cfs_quota_us 2>/dev/null; true'"
    assert sh(limits).split()[:2] == ["50", "50000"]
    sh("docker update --pids-limit -1 --cpu-quota -1 rare")
    assert sh(limits).split()[:2] in (["max", "max"], ["max", "-1"])

    sys_admin = 1 << 21
    for option, expected in [("", 0), ("--privileged", sys_admin)]:
        status = sh(f"docker exec {option} rare grep -E 'CapEff|Seccomp:' /proc/self/status").split()
        assert (int(status[1], 16) & sys_admin, status[3]) == (expected, "2"), status

    refuses("docker exec -u nosuch rare true", "Error response from daemon")
    refuses(f"docker create --link nosuch {IMAGE}", "No such container: nosuch")
    refuses(f"docker create --pull never --platform windows/amd64 {IMAGE}", "for the platform windows/amd64")

    sh("docker cp rare:/ /srv/root; test -e /srv/root/bin/sh")
    assert ".dockerenv" in sh("docker export rare | tar t").split()
    assert ".dockerenv" not in sh("docker export $(docker create $(docker commit rare)) | tar t").split()

    while not (log := api.inspect_container("rare")["State"]["Health"]["Log"]):
        time.sleep(0.05)
    assert log[0]["Output"] == "Health check exceeded timeout (1s): why\n", log
    sh("docker rm -f rare; umount /srv/tree/below")


if sys.argv[1] == "first":
    lenient_requests()
    exit_is_recorded_when_the_output_ends()
    ids_go_before_names()
    rarer_settings()
    images()
    networks()
else:
    reach_db()
