"""A simulated Kubernetes node, in place of the scheduler, kubelet, container runtime and cluster DNS.

Each pod runs its command in a read-only copy of the unpacked image, as its user, with its own IP address and
host name. The node mounts its volumes, runs its probes and reports its status, so the real controllers roll
pods as they would in a cluster. Service names resolve to the addresses in their EndpointSlices.
"""

import base64
import http.client
import itertools
import json
import os
import re
import ssl
import threading
import time
import traceback

from control_plane import NAMESPACE, apply, run, spawn

GATEWAY = "10.244.0.1"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
# A kubelet does not verify certificates in probes.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


def expand(text, variables):
    """Replaces $(NAME) as a kubelet does."""
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)


def field(metadata, path):
    """Returns a field of the downward API."""
    label = re.fullmatch(r"metadata\.labels\['(.+)'\]", path)
    return metadata["labels"][label[1]] if label else metadata[path.removeprefix("metadata.")]


def volume_files(volume, secrets, config_maps):
    """Returns the mode and the files of a ConfigMap or projected volume. KeyError if a source is missing."""
    if source := volume.get("configMap"):
        return source["defaultMode"], {k: v.encode() for k, v in config_maps[source["name"]]["data"].items()}
    files = {}
    for source in volume["projected"]["sources"]:
        data = secrets[source["secret"]["name"]]["data"]
        for item in source["secret"].get("items") or [{"key": key, "path": key} for key in data]:
            files[item["path"]] = base64.b64decode(data[item["key"]])
    return volume["projected"]["defaultMode"], files


class Pod:
    """The sandbox and the only container of a pod."""

    def __init__(self, node, manifest, number):
        self.node, self.spec, self.name = node, manifest["spec"], manifest["metadata"]["name"]
        [self.container] = self.spec["containers"]
        self.ip, self.link = f"10.244.0.{number}", f"pod{number}"
        self.dir = node.state / self.link
        self.root = self.dir / "root"
        self.log = node.logs / f"{self.name}.log"
        self.env = dict(entry.split("=", 1) for entry in node.image_env) | {"HOSTNAME": self.name}
        for entry in self.container.get("env", []):
            if "value" in entry:
                value = expand(entry["value"], self.env)
            else:
                value = field(manifest["metadata"], entry["valueFrom"]["fieldRef"]["fieldPath"])
            self.env[entry["name"]] = value
        self.process = self.reported = self.kill_at = None
        self.start_at, self.has_started, self.is_ready, self.probes = 0, False, False, {}
        self.create_sandbox()

    def create_sandbox(self):
        self.dir.mkdir()
        for name in ("net", "uts"):
            (self.dir / name).touch()
        run("unshare", f"--net={self.dir}/net", f"--uts={self.dir}/uts", "hostname", self.name)
        run("ip", "-batch", "-",
            stdin=f"link add name {self.link} type veth peer name eth0 netns {self.dir}/net\n"
                  f"link set {self.link} master pods up\n")
        run("nsenter", f"--net={self.dir}/net", "ip", "-batch", "-",
            stdin=f"link set lo up\naddress add {self.ip}/24 dev eth0\nlink set eth0 up\n")
        run("cp", "--archive", "--link", self.node.rootfs, self.root)
        (self.root / "etc/hosts").touch()
        mounts = {"/dev": "/dev", "/proc": "/proc", "/etc/hosts": self.node.hosts}
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            mounts[mount["mountPath"]] = self.create_volume(volumes[mount["name"]])
        for path in mounts.keys() - {"/etc/hosts"}:
            (self.root / path[1:]).mkdir(parents=True, exist_ok=True)
        assert self.container["securityContext"]["readOnlyRootFilesystem"]
        run("mount", "--bind", "-o", "ro", self.root, self.root)
        for path, source in mounts.items():
            run("mount", "--rbind", source, self.root / path[1:])

    def create_volume(self, volume):
        path = self.dir / volume["name"]
        if claim := volume.get("persistentVolumeClaim"):
            claims = self.node.api.list("persistentvolumeclaims")
            path = self.node.state / claims[claim["claimName"]]["metadata"]["uid"]
        path.mkdir(exist_ok=True)
        os.chown(path, 0, self.spec["securityContext"]["fsGroup"])
        path.chmod(0o2775 if claim or "emptyDir" in volume else 0o2755)
        return path

    def write_files(self, secrets, config_maps):
        """Brings the mounted Secrets and ConfigMaps up to date. Returns False if one is missing."""
        for volume in self.spec["volumes"]:
            if "persistentVolumeClaim" in volume or "emptyDir" in volume:
                continue
            try:
                mode, files = volume_files(volume, secrets, config_maps)
            except KeyError:
                return False
            for name, content in files.items():
                path, new = self.dir / volume["name"] / name, self.dir / volume["name"] / ".new"
                if not path.exists() or path.read_bytes() != content:
                    new.write_bytes(content)
                    new.chmod(mode)
                    new.rename(path)
        return True

    def enter(self, command):
        """Returns the command line that runs `command` in the container."""
        user = self.spec["securityContext"]
        variables = [f"{name}={value}" for name, value in self.env.items()]
        return ["nsenter", f"--net={self.dir}/net", f"--uts={self.dir}/uts", "setpriv", "--no-new-privs",
                "env", "-i", *variables, self.node.chroot, f"--groups={user['fsGroup']}",
                f"--userspec={user['runAsUser']}:{user['runAsGroup']}", self.root, *command]

    def probe(self, kind):
        """Runs a probe if it is due. Returns True if it passed, False at its failure threshold, else None."""
        probe, (due, failures) = self.container[kind], self.probes.get(kind, (0, 0))
        if time.monotonic() < due:
            return None
        get = probe["httpGet"]
        [port] = [p["containerPort"] for p in self.container["ports"] if p["name"] == get["port"]]
        client, options = http.client.HTTPConnection, {}
        if get["scheme"] == "HTTPS":
            client, options = http.client.HTTPSConnection, {"context": UNVERIFIED}
        connection = client(self.ip, port, timeout=probe["timeoutSeconds"], **options)
        try:
            connection.request("GET", get["path"])
            failures = 0 if 200 <= connection.getresponse().status < 400 else failures + 1
        except (OSError, http.client.HTTPException):
            failures += 1
        connection.close()
        self.probes[kind] = (time.monotonic() + probe["periodSeconds"], failures)
        return True if not failures else False if failures >= probe["failureThreshold"] else None

    def supervise(self):
        """Starts, probes and restarts the container. Returns the pod's phase."""
        if self.process is None:
            if time.monotonic() >= self.start_at:
                command = [expand(word, self.env) for word in self.container["command"]]
                self.process, self.has_started, self.probes = spawn(self.log, *self.enter(command)), False, {}
        elif self.process.poll() is not None:
            self.is_ready = False
            if self.spec["restartPolicy"] == "Never":
                return "Failed" if self.process.returncode else "Succeeded"
            self.process, self.start_at = None, time.monotonic() + 3
        elif "readinessProbe" in self.container:
            alive = self.probe("livenessProbe" if self.has_started else "startupProbe")
            assert alive is not False, f"a kubelet would have killed {self.name}: its probe keeps failing"
            self.has_started = self.has_started or alive
            if self.has_started and (ready := self.probe("readinessProbe")) is not None:
                self.is_ready = ready
        return "Running"

    def terminate(self):
        """Sends SIGTERM once. Returns True when the container has exited."""
        if self.process is None or self.process.poll() is not None:
            return True
        if self.kill_at is None:
            self.kill_at = time.monotonic() + self.spec["terminationGracePeriodSeconds"]
            self.process.terminate()
        assert time.monotonic() < self.kill_at, f"{self.name} did not exit within its grace period"
        return False

    def report(self, phase):
        if self.reported != (phase, self.is_ready):
            ready = {"type": "Ready", "status": str(self.is_ready),
                     "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
            status = {"phase": phase, "podIP": self.ip, "podIPs": [{"ip": self.ip}], "conditions": [ready]}
            code, response = self.node.api.call("PATCH", f"{PODS}/{self.name}/status", {"status": status})
            assert code in (200, 404), response
            self.reported = (phase, self.is_ready)


class Node:
    """Runs the pods of the test's namespace in a background thread."""

    def __init__(self, api, archive, state, logs):
        self.api, self.state, self.logs = api, state, logs
        self.pods, self.numbers = {}, itertools.count(2)
        # Names of pods that stay pending.
        self.unschedulable = set()
        self.chroot = run("which", "chroot").strip()
        (state / "oci").mkdir()
        run("tar", "-xf", archive, "-C", state / "oci")
        image = f"{state}/oci:" + run("umoci", "list", "--layout", state / "oci").strip()
        run("umoci", "unpack", "--image", image, state / "bundle")
        self.rootfs = state / "bundle/rootfs"
        self.image_env = json.loads((state / "bundle/config.json").read_text())["process"]["env"]
        self.hosts = state / "hosts"
        self.hosts.touch()
        self.write_hosts()
        run("mount", "--bind", self.hosts, "/etc/hosts")
        run("ip", "-batch", "-",
            stdin=f"link add pods address 02:00:00:00:00:01 type bridge\n"
                  f"address add {GATEWAY}/24 dev pods\nlink set pods up\n")
        apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}})
        threading.Thread(target=self.loop, daemon=True).start()

    def loop(self):
        try:
            while True:
                self.write_hosts()
                self.sync()
                time.sleep(0.3)
        except Exception:
            traceback.print_exc()
            os._exit(1)

    def write_hosts(self):
        lines = ["127.0.0.1 localhost"]
        for endpoints in self.api.list("endpointslices", "apis/discovery.k8s.io/v1").values():
            service = endpoints["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in endpoints["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    host = ".".join(filter(None, [endpoint.get("hostname"), service, DOMAIN]))
                    lines.append(f"{endpoint['addresses'][0]} {host}")
        # One write of constant length: the file is bind-mounted, and must never appear empty.
        with open(self.hosts, "r+b", buffering=0) as file:
            file.write("\n".join(lines).ljust(4000, "\n").encode())

    def sync(self):
        manifests = self.api.list("pods")
        secrets = self.api.list("secrets?fieldSelector=type!%3Dhelm.sh/release.v1")
        config_maps = self.api.list("configmaps")
        for name, manifest in manifests.items():
            uid = manifest["metadata"]["uid"]
            pod = self.pods.get(uid)
            if "deletionTimestamp" in manifest["metadata"]:
                if pod is None or pod.terminate():
                    options = {"gracePeriodSeconds": 0, "preconditions": {"uid": uid}}
                    self.api.call("DELETE", f"{PODS}/{name}", options)
            elif "nodeName" not in manifest["spec"]:
                if name not in self.unschedulable:
                    binding = {"metadata": {"name": name}, "target": {"kind": "Node", "name": "node"}}
                    self.api.call("POST", f"{PODS}/{name}/binding", binding)
            else:
                pod = self.pods[uid] = pod or Pod(self, manifest, next(self.numbers))
                if pod.write_files(secrets, config_maps) or pod.process:
                    pod.report(pod.supervise())
        for uid in self.pods.keys() - {manifest["metadata"]["uid"] for manifest in manifests.values()}:
            if self.pods[uid].terminate():
                run("ip", "link", "delete", self.pods.pop(uid).link)

    def ready(self, component):
        """Returns the ready pods of a component that are not terminating."""
        return [pod for pod in list(self.pods.values())
                if pod.container["name"] == component and pod.is_ready and not pod.kill_at]
