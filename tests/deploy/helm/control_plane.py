"""A real Kubernetes control plane on loopback (etcd, API server, controller manager), and process helpers."""

import http.client
import json
import os
import ssl
import subprocess
import threading
import time

NAMESPACE = "db"
TOKEN = "test-administrator"
CONTROLLERS = ("deployment,replicaset,statefulset,job,endpointslice,garbagecollector,serviceaccount,"
               "horizontalpodautoscaling,disruption,pvc-protection")


def attempt(*command, stdin=None, env=None):
    """Runs a command, and returns its result whether or not it succeeded."""
    return subprocess.run([str(word) for word in command], input=stdin, env=env, text=True,
                          capture_output=True, timeout=660)


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    result = attempt(*command, **options)
    assert result.returncode == 0, f"{command} failed:\n{result.stdout}{result.stderr}"
    return result.stdout


def spawn(log, *command, env=None):
    """Starts a process that appends its output to the file `log`."""
    with open(log, "ab") as out:
        return subprocess.Popen([str(word) for word in command], env=env, stdin=subprocess.DEVNULL,
                                stdout=out, stderr=out)


def wait_for(what, condition, seconds=300):
    """Polls `condition`, and returns its first true value."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.3)
    return value


class Api:
    """A client of the API server, with one connection per thread."""

    def __init__(self, ca):
        self.tls = ssl.create_default_context(cafile=ca)
        self.local = threading.local()

    def call(self, method, path, body=None):
        """Returns the HTTP status and the decoded response."""
        if not hasattr(self.local, "connection"):
            self.local.connection = http.client.HTTPSConnection(
                "127.0.0.1", 6443, context=self.tls, timeout=60)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
        for retries in (1, 0):
            try:
                self.local.connection.request(method, path, body and json.dumps(body), headers)
                response = self.local.connection.getresponse()
                return response.status, json.load(response)
            except ConnectionError:
                # The server closes idle connections.
                self.local.connection.close()
                if not retries:
                    raise

    def list(self, resource, group="api/v1"):
        """Returns the objects of one type in the test's namespace, by name."""
        status, found = self.call("GET", f"/{group}/namespaces/{NAMESPACE}/{resource}")
        assert status == 200, found
        return {item["metadata"]["name"]: item for item in found["items"]}


def apply(manifest):
    run("kubectl", "apply", "-f", "-", stdin=json.dumps(manifest))


def start(state, logs):
    """Starts the control plane, points kubectl and helm at it, and returns a client."""
    (state / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
    key, ca = state / "accounts.key", state / "certificates/apiserver.crt"
    run("openssl", "genrsa", "-out", key, "2048")
    spawn(logs / "etcd.log", "etcd", "--data-dir", state / "etcd")
    spawn(logs / "kube-apiserver.log", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379",
          f"--cert-dir={ca.parent}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
          "--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16",
          f"--token-auth-file={state}/tokens.csv", "--authorization-mode=RBAC",
          f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
          "--service-account-issuer=test")
    config = state / "kubeconfig"
    config.touch(0o600)
    config.write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test",
                      "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": str(ca)}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test",
                      "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
    }))
    os.environ.update(KUBECONFIG=str(config), HOME=str(state), NO_PROXY="*", no_proxy="*")
    wait_for("the API server", lambda: attempt("kubectl", "get", "--raw", "/readyz").returncode == 0)
    spawn(logs / "kube-controller-manager.log", "kube-controller-manager", f"--kubeconfig={config}",
          f"--controllers={CONTROLLERS}", "--leader-elect=false", "--secure-port=0")
    levels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": levels}})
    # The Prometheus Operator's types, without their schemas.
    for kind in ("ServiceMonitor", "PrometheusRule"):
        plural, group = kind.lower() + "s", "monitoring.coreos.com"
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        apply({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
               "metadata": {"name": f"{plural}.{group}"},
               "spec": {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}})
    run("kubectl", "wait", "--for=condition=Established", "--timeout=300s", "crd", "--all")
    api = Api(ca)
    wait_for("the default service account", lambda: api.list("serviceaccounts"))
    return api
