"""Uses Swarm's endpoints through docker-py, on a cluster of one node that has the generic resources key=a and key=b."""

import itertools
import json
import subprocess
import time
import urllib.request

import docker

IMAGE = "busybox:1"
api = docker.from_env(version="auto", timeout=120).api


def run(line: str) -> str:
    return subprocess.run(["sh", "-ec", line], check=True, text=True, stdout=subprocess.PIPE).stdout.strip()


def post(path: str, body: dict, **query) -> dict:
    return api._result(api.post(api._url(path), params=query, json=body), True)


def until(get):
    deadline = time.monotonic() + 90
    while not (found := get()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)
    return found


def refused(words: str, call, *arguments) -> None:
    try:
        call(*arguments)
    except docker.errors.APIError as error:
        assert error.explanation.startswith(words), error.explanation
    else:
        raise AssertionError(f"accepted instead of {words}")


def tasks(service: str, state: str) -> list:
    return [task for task in api.tasks({"service": service}) if task["Status"]["State"] == state]


def logs(service: str) -> list:
    return sorted(b"".join(api.service_logs(service, stdout=True)).decode().splitlines())


def spec(name: str, script: str, **more) -> dict:
    container = {"Image": IMAGE, "Args": ["sh", "-c", script], "StopSignal": "KILL", "Isolation": "default"}
    template = {"ContainerSpec": container, "ForceUpdate": 0, "Runtime": "container"}
    return {"Name": name, "Labels": {}, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 1}}, **more}


def a_service_reads_back_and_stays_true() -> None:
    port = {"Protocol": "tcp", "TargetPort": 80, "PublishMode": "ingress"}
    web = spec("web", "echo hello > /index.html; exec httpd -f -h /", EndpointSpec={"Mode": "vip", "Ports": [port]})
    web["UpdateConfig"] = dict(Parallelism=1, Monitor=1, FailureAction="pause", MaxFailureRatio=0, Order="stop-first")
    template = web["TaskTemplate"]
    template.update(ForceUpdate=1800000000000, LogDriver={"Name": "json-file"})
    template["Placement"] = {"Constraints": ["node.role == manager"], "Platforms": [{"OS": "linux"}]}
    template["ContainerSpec"]["CapabilityAdd"] = ["NET_ADMIN"]
    post("/services/create", web)
    service = api.inspect_service("web")
    assert service["Spec"] == web, service
    refused("rpc error: code = AlreadyExists desc = name conflicts with", post, "/services/create", web)
    refused("service absent not found", api.inspect_service, "absent")

    # Without a network, the service and its task still have addresses that work.
    (task,) = until(lambda: tasks("web", "running"))
    endpoint = service["Endpoint"]
    for address, number in [
        (endpoint["VirtualIPs"][0]["Addr"], endpoint["Ports"][0]["PublishedPort"]),
        (task["NetworksAttachments"][0]["Addresses"][0], 80),
    ]:
        url = f"http://{address.split('/')[0]}:{number}/index.html"
        assert until(lambda: fetch(url)) == b"hello\n"

    version = service["Version"]["Index"]
    post("/services/web/update", {**web, "version": version, "registryId": 1}, version=version)
    service = api.inspect_service("web")
    assert service["PreviousSpec"] == service["Spec"] == web, service
    assert api.inspect_task(task["ID"])["DesiredState"] == "running" and "UpdateStatus" not in service

    run("clusterctl service update -d --cap-add CHOWN web")
    changed = api.inspect_service("web")["Spec"]["TaskTemplate"]
    assert sorted(changed["ContainerSpec"]["CapabilityAdd"]) == ["CAP_CHOWN", "CAP_NET_ADMIN"], changed
    assert changed["Placement"] == template["Placement"], changed
    run("clusterctl service rollback -d web")
    assert api.inspect_service("web")["Spec"] == web
    events = api.events(since=1, until=int(time.time()) + 1, filters={"type": "service"}, decode=True)
    assert "updating" in [event["Actor"]["Attributes"].get("updatestate.new") for event in events]


def fetch(url: str):
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=2).read()
    except OSError:
        return None


def a_network_reads_back() -> None:
    pool = {"Subnet": "10.77.0.0/24", "Gateway": "10.77.0.254"}
    options = {"com.docker.network.driver.mtu": "1400", "own": "1"}
    made = post("/networks/create", {"Name": "back", "Driver": "overlay", "Options": options, "IPAM": {"Config": [pool]}})
    shown = api.inspect_network("back")
    assert (shown["Options"], shown["IPAM"]["Config"]) == (options, [pool]), shown
    assert "own" in made["Warning"], made


def tasks_get_templates_and_resources() -> None:
    run("printf hunter2 | docker secret create password -")
    text = '{{.Task.Slot}} {{secret "password"}} {{.Service.Labels.tier}} {{env "DOCKER_RESOURCE_KEY"}}\n'
    api.create_config("site", text, templating={"Name": "golang"})
    refused("config bad: line 1", api.create_config, "bad", "{{if}}", None, {"Name": "golang"})
    run(
        "docker service create -d --no-resolve-image --name keys --replicas 3 --label tier=front --network back"
        f" --generic-resource key=1 --secret password --config site --stop-signal KILL {IMAGE}"
        " sh -c 'cat /site; exec sleep 1000'"
    )
    until(lambda: len(logs("keys")) == 2)
    assert logs("keys") == ["1 hunter2 front a", "2 hunter2 front b"], logs("keys")
    (waiting,) = tasks("keys", "pending")
    assert "0 of key free, 1 needed" in waiting["Status"]["Err"], waiting
    refused("rpc error: code = InvalidArgument desc = secret 'password' is in use", api.remove_secret, "password")


def a_job_runs_one_task_at_a_time() -> None:
    mode = {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 3}}
    post("/services/create", spec("job", "true", Mode=mode))
    until(lambda: len(tasks("job", "complete")) == 3)
    done = sorted(tasks("job", "complete"), key=lambda task: task["CreatedAt"])
    for earlier, later in itertools.pairwise(done):
        assert earlier["Status"]["Timestamp"] <= later["CreatedAt"], json.dumps(done)


def tuning_reads_back() -> None:
    run("docker swarm update --snapshot-interval 5000 --cert-expiry 48h")
    shown = api.inspect_swarm()
    assert shown["Spec"]["Raft"]["SnapshotInterval"] == 5000 and not shown["RootRotationInProgress"], shown
    assert shown["Spec"]["CAConfig"]["NodeCertExpiry"] == 48 * 3600 * 10**9, shown
    (node,) = api.nodes()
    named = {**node["Spec"], "Name": "first"}
    api.update_node(node["ID"], node["Version"]["Index"], named)
    assert api.nodes()[0]["Spec"] == named


a_service_reads_back_and_stays_true()
a_network_reads_back()
tasks_get_templates_and_resources()
a_job_runs_one_task_at_a_time()
tuning_reads_back()
