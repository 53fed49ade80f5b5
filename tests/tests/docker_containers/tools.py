"""Sends the requests of autoheal, Portainer, docker-py and scripts. Usage: tools.py first|after-restart"""

import json
import subprocess
import sys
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
    sh(f"docker tag {IMAGE} busybox:2")
    archive = subprocess.run(["docker", "save", IMAGE, "busybox:2"], check=True, stdout=subprocess.PIPE).stdout
    assert [line["stream"] for line in api.load_image(archive)] == ["Loaded image: busybox:1\n", "Loaded image: busybox:2\n"]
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


if sys.argv[1] == "first":
    lenient_requests()
    images()
    networks()
else:
    reach_db()
