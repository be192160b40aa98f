"""The life of a Helm release, as docs/guides/kubernetes.md describes it. run.sh starts this as root."""

import base64
import contextlib
import http.client
import json
import random
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from pathlib import Path

import control_plane
from control_plane import attempt, run, spawn, wait_for
from node import DOMAIN, GATEWAY, Node

CHART = "deploy/helm"
LOGS = Path(sys.argv[1])
STATE = LOGS / "state"
SHARD_PORTS = [3311, 3312, 3313]
ACCOUNTS = 40
VALUES = {
    "image": {"repository": "shardwright", "tag": "first"},
    "shards": [{"name": f"s{i + 1}", "host": GATEWAY, "port": SHARD_PORTS[i]} for i in range(2)],
    "shardAccount": {"passwordSecret": "shard-account", "caSecret": "shard-account"},
    "proxy": {"shutdownDelaySeconds": 5,
              "config": {"proxy": {"max_allowed_packet_bytes": 33554432},
                         "slow_log": {"threshold_ms_by_user": {"dba": 60000}}}},
    "meta": {},
    "monitoring": {"serviceMonitor": True, "rules": True},
}


def start_shards():
    """Starts MariaDB servers that require TLS, and creates the Secret of their management account."""
    new_key = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes"]
    run(*new_key, "-subj", "/CN=shard CA", "-keyout", STATE / "shard-ca.key", "-out", STATE / "shard-ca.pem")
    run(*new_key, "-subj", "/CN=shard", "-keyout", STATE / "shard.key", "-out", STATE / "shard.pem",
        "-CA", STATE / "shard-ca.pem", "-CAkey", STATE / "shard-ca.key",
        "-addext", f"subjectAltName=IP:{GATEWAY}", "-addext", "basicConstraints=CA:FALSE")
    small = ["--no-defaults", "--user=root", "--innodb-log-file-size=16M", "--innodb-buffer-pool-size=32M"]
    run("mariadb-install-db", *small, f"--datadir={STATE}/empty", "--skip-test-db")
    for port in SHARD_PORTS:
        shutil.copytree(STATE / "empty", STATE / str(port))
        spawn(LOGS / f"shard-{port}.log", "mariadbd", *small, f"--datadir={STATE}/{port}", f"--port={port}",
              f"--socket=/run/{port}.sock", f"--server-id={port}", "--skip-name-resolve", "--log-bin=binlog",
              "--binlog-format=ROW", "--sync-binlog=1", "--max-connections=500", "--require-secure-transport",
              f"--ssl-cert={STATE}/shard.pem", f"--ssl-key={STATE}/shard.key")
    for port in SHARD_PORTS:
        wait_for("a shard", lambda: attempt(*shard_client(port), "-e", "SELECT 1").returncode == 0)
        run(*shard_client(port), "-e",
            "GRANT ALL ON *.* TO shardwright_manager@'%' IDENTIFIED BY 'secret' WITH GRANT OPTION")
    run("kubectl", "create", "secret", "generic", "shard-account", "--from-literal=password=secret",
        f"--from-file=ca.crt={STATE}/shard-ca.pem")


def shard_client(port):
    return ["mariadb", "--no-defaults", "-N", f"--socket=/run/{port}.sock"]


def client(host=f"shardwright.{DOMAIN}"):
    """The command line of a client that verifies the proxy's certificate, unless `host` is an address."""
    verify = [] if host[0].isdigit() else ["--ssl-verify-server-cert"]
    return ["mariadb", "--no-defaults", "-N", "--unbuffered", "--skip-reconnect", "--connect-timeout=60",
            f"--host={host}", "--user=dba", "--password=dba-secret-1", f"--ssl-ca={STATE}/ca.pem", *verify]


def sql(statements):
    return run(*client(), "-e", statements).strip()


def shardctl(*arguments, stdin=None):
    """Runs shardctl in a proxy's container, like `kubectl exec`."""
    def reach():
        pod = wait_for("a proxy", lambda: node.ready("proxy"))[0]
        result = attempt(*pod.enter(["shardctl", *arguments, "--output", "json"]), stdin=stdin)
        # On a busy machine, connecting can time out; nothing has been sent then.
        return None if "cannot reach the admin port" in result.stderr else result
    result = wait_for("the admin port", reach)
    assert result.returncode == 0, (arguments, result.stderr)
    return json.loads(result.stdout)


def helm(action, *options):
    """Runs `helm install`, `upgrade` or `template` with the current VALUES."""
    (STATE / "values.json").write_text(json.dumps(VALUES))
    return attempt("helm", action, "shardwright", CHART, "--values", STATE / "values.json", *options)


def deploy(action):
    result = helm(action, "--wait", "--wait-for-jobs", "--timeout=10m")
    assert result.returncode == 0, result.stderr
    assert "PodSecurity" not in result.stderr and "unknown field" not in result.stderr, result.stderr
    settle()


def settle():
    """Waits until exactly the wanted pods run and are ready."""
    wanted = {"meta": VALUES["meta"].get("replicas", 3),
              "proxy": VALUES["proxy"].get("autoscaling", {}).get("minReplicas", 2)}

    def is_settled():
        servers = [pod for pod in api.list("pods").values() if pod["spec"]["restartPolicy"] == "Always"]
        return (len(servers) == sum(wanted.values())
                and not any("deletionTimestamp" in pod["metadata"] for pod in servers)
                and all(len(node.ready(component)) == count for component, count in wanted.items())
                and node.hosts.read_text().count(f" shardwright.{DOMAIN}") == wanted["proxy"])
    wait_for(f"the pods {wanted}", is_settled)


def generated_secrets():
    secrets = api.list("secrets")
    return {name: secrets[name]["data"] for name in secrets if name.startswith("shardwright-")}


def secret(name, key):
    return base64.b64decode(api.list("secrets")[name]["data"][key]).decode()


def check_balance():
    assert sql("SELECT COUNT(*), SUM(balance) FROM bank.accounts") == f"{ACCOUNTS}\t{ACCOUNTS * 1000}"


def check_catalog_changes(name):
    """DDL needs a majority of the metadata nodes, and every proxy to reach every other."""
    sql(f"CREATE TABLE bank.{name} (id INT PRIMARY KEY)")


def voters():
    members = shardctl("cluster", "status")["members"]
    return sorted(member["id"] for member in members if member["role"] != "learner")


@contextlib.contextmanager
def transfers():
    """Runs transfers through the Service while the block runs; none may fail."""
    stop, results = threading.Event(), []

    def loop():
        while not stop.is_set():
            first, second = random.sample(range(ACCOUNTS), 2)
            results.append(attempt(*client(), "-e", f"""BEGIN;
                UPDATE bank.accounts SET balance = balance - 1 WHERE id = {first}; SELECT SLEEP(0.5);
                UPDATE bank.accounts SET balance = balance + 1 WHERE id = {second}; COMMIT"""))
    thread = threading.Thread(target=loop, daemon=True)
    thread.start()
    yield
    stop.set()
    thread.join()
    errors = [result.stderr for result in results if result.returncode]
    assert results and not errors, f"{len(errors)} of {len(results)} transfers failed: {errors[:5]}"
    print(f"  {len(results)} transfers, no error")
    check_balance()


def bad_values_and_privileged_pods_are_refused():
    for setting, reason in [("meta.replicas=2", "replicas"), ("proxy.worker=4", "worker"),
                            ("proxy.persistence.size=2GB", "size"),
                            ("shardAccount.passwordSecret=", "passwordSecret")]:
        result = helm("template", "--set", setting)
        assert result.returncode and reason in result.stderr, (setting, result.stderr)
    run("helm", "lint", "--strict", CHART, "--values", STATE / "values.json")
    assert "violates PodSecurity" in attempt("kubectl", "run", "unrestricted", "--image=shardwright").stderr


def the_installed_cluster_serves_queries():
    deploy("install")
    assert voters() == [1, 2, 3]
    (STATE / "ca.pem").write_text(secret("shardwright-proxy-tls", "ca.crt"))
    shardctl("user", "add", "dba", "--password-file", "-", stdin="dba-secret-1\n")
    shardctl("user", "grant", "dba", "*", "admin")
    wait_for("the user", lambda: all(attempt(*client(pod.ip), "-e", "SHOW SHARDS").returncode == 0
                                     for pod in node.ready("proxy")))
    rows = ", ".join(f"({id}, 1000)" for id in range(ACCOUNTS))
    sql("CREATE DATABASE bank;"
        "CREATE TABLE bank.accounts (id INT PRIMARY KEY, balance INT) SHARD BY HASH(id);"
        f"INSERT INTO bank.accounts VALUES {rows}")
    check_balance()
    for port in SHARD_PORTS[:2]:
        assert 0 < int(run(*shard_client(port), "-e", "SELECT COUNT(*) FROM bank.accounts")) < ACCOUNTS
    plain = attempt(*client(node.ready("proxy")[0].ip), "--skip-ssl", "-e", "SELECT 1")
    assert "3159" in plain.stderr, plain


def the_service_monitors_can_scrape_and_the_rules_are_valid():
    slices = api.list("endpointslices", "apis/discovery.k8s.io/v1").values()
    scraped = {}
    for monitor in api.list("servicemonitors", "apis/monitoring.coreos.com/v1").values():
        selector, [endpoint] = monitor["spec"]["selector"]["matchLabels"], monitor["spec"]["endpoints"]
        ca = endpoint["tlsConfig"]["ca"]["secret"]
        tls = ssl.create_default_context(cadata=secret(ca["name"], ca["key"]))
        [targets] = [s for s in slices if selector.items() <= s["metadata"]["labels"].items()]
        [port] = [port["port"] for port in targets["ports"] if port["name"] == endpoint["port"]]
        for target in targets["endpoints"]:
            connection = http.client.HTTPConnection(target["addresses"][0], port, timeout=60)
            connection.connect()
            name = endpoint["tlsConfig"]["serverName"]
            connection.sock = tls.wrap_socket(connection.sock, server_hostname=name)
            connection.request("GET", endpoint["path"])
            assert b"\nshardwright_" in connection.getresponse().read(), target
        scraped[endpoint["relabelings"][0]["replacement"]] = len(targets["endpoints"])
    assert scraped == {"shardwright": 2, "shardwright-meta": 3}, scraped
    rules = api.list("prometheusrules", "apis/monitoring.coreos.com/v1")["shardwright"]["spec"]
    (STATE / "rules.json").write_text(json.dumps(rules))
    assert "ShardwrightShardDown" in json.dumps(rules)
    run("promtool", "check", "rules", STATE / "rules.json")


def evict(name):
    """Returns the HTTP status of an eviction, as `kubectl drain` requests it."""
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    return api.call("POST", f"/api/v1/namespaces/{control_plane.NAMESPACE}/pods/{name}/eviction", eviction)[0]


def refuses_clients(pod):
    with socket.socket() as probe:
        return probe.connect_ex((pod.ip, 3306)) != 0 or probe.recv(5)[4:] != b"\x0a"


def evictions_keep_a_majority_and_open_transactions():
    node.unschedulable.add("shardwright-meta-1")
    wait_for("the eviction of a metadata node", lambda: evict("shardwright-meta-1") == 201)
    wait_for("its name to disappear", lambda: "shardwright-meta-1." not in node.hosts.read_text())
    assert evict("shardwright-meta-2") == 429

    pod = node.ready("proxy")[0]
    session = subprocess.Popen(client(pod.ip), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    session.stdin.write("BEGIN; UPDATE bank.accounts SET balance = balance - 1; SELECT 'open';\n")
    session.stdin.flush()
    assert session.stdout.readline() == "open\n"
    wait_for("the eviction of a proxy", lambda: evict(pod.name) == 201)
    wait_for("the proxy to refuse new clients", lambda: refuses_clients(pod))
    session.communicate("UPDATE bank.accounts SET balance = balance + 1; COMMIT;", timeout=120)
    assert session.returncode == 0

    # The replacement has to find its own address although the first node's name does not resolve.
    wait_for("a new proxy", lambda: len(node.ready("proxy")) == 2)
    listed = json.dumps(shardctl("proxy", "list"))
    assert all(f"{pod.ip}:3306" in listed and pod.name in listed for pod in node.ready("proxy")), listed
    node.unschedulable.clear()
    settle()
    check_balance()


def an_upgrade_and_a_rollback_replace_all_pods_under_load_and_keep_the_secrets():
    secrets = generated_secrets()
    assert len(secrets) == 4, secrets.keys()

    def check(tag):
        for pod in node.ready("meta") + node.ready("proxy"):
            assert pod.container["image"] == f"shardwright:{tag}", pod.name
        assert generated_secrets() == secrets
        check_catalog_changes(f"with_{tag}")
    with transfers():
        VALUES["image"]["tag"] = "second"
        deploy("upgrade")
    check("second")
    with transfers():
        VALUES["image"]["tag"] = "first"
        run("helm", "rollback", "shardwright", "--wait", "--wait-for-jobs", "--timeout=10m")
        settle()
    check("first")


def a_bad_configuration_leaves_the_old_proxies_serving():
    pods = node.ready("proxy")
    with transfers():
        assert helm("upgrade", "--set", "proxy.config.pool.misspelt=1").returncode == 0
        wait_for("the new proxy to name the key",
                 lambda: any("misspelt" in log.read_text() for log in LOGS.glob("shardwright-proxy-*.log")))
        deploy("upgrade")
    assert node.ready("proxy") == pods


def proxies_shards_and_metadata_nodes_scale_out():
    with transfers():
        VALUES["proxy"]["autoscaling"] = {"minReplicas": 3}
        VALUES["meta"]["replicas"] = 5
        deploy("upgrade")
        shardctl("shard", "add", "s3", GATEWAY, "--port", str(SHARD_PORTS[2]))
    assert voters() == [1, 2, 3, 4, 5]
    assert len(sql("SHOW SHARDS").splitlines()) == 3
    check_catalog_changes("scaled")


def metadata_nodes_are_removed_before_their_pods():
    VALUES["meta"]["replicas"] = 3
    assert "shardctl cluster remove" in helm("upgrade").stderr
    for id in ("5", "4"):
        shardctl("cluster", "remove", id, "--yes")
    run("kubectl", "scale", "statefulset", "shardwright-meta", "--replicas", "3")
    run("kubectl", "delete", "pvc", "data-shardwright-meta-4", "data-shardwright-meta-5")
    VALUES["proxy"]["autoscaling"] = {"minReplicas": 2, "maxReplicas": 2}
    deploy("upgrade")
    assert voters() == [1, 2, 3]


def a_node_with_a_lost_volume_is_replaced():
    shardctl("cluster", "remove", "1", "--yes")
    run("kubectl", "delete", "pvc/data-shardwright-meta-1", "pod/shardwright-meta-1")
    deploy("upgrade")
    assert voters() == [1, 2, 3]
    check_catalog_changes("replaced")


def certificates_are_renewed_without_a_restart():
    old, pods = generated_secrets(), set(node.ready("meta") + node.ready("proxy"))
    run("kubectl", "delete", "secret", "shardwright-proxy-tls", "shardwright-meta-tls")
    deploy("upgrade")
    changed = {name for name, data in generated_secrets().items() if data != old[name]}
    assert changed == {"shardwright-proxy-tls", "shardwright-meta-tls"}, changed
    for component, port in (("proxy", 8080), ("meta", 7001)):
        new = ssl.PEM_cert_to_DER_cert(secret(f"shardwright-{component}-tls", "tls.crt"))
        for pod in node.ready(component):
            assert pod in pods
            wait_for(f"the new certificate of {pod.name}",
                     lambda: ssl.PEM_cert_to_DER_cert(ssl.get_server_certificate((pod.ip, port))) == new)
    check_balance()


def a_reinstallation_with_existing_secrets_finds_its_data():
    secrets = generated_secrets()
    run("helm", "uninstall", "shardwright")
    wait_for("all pods to exit", lambda: not api.list("pods") and not node.pods)
    VALUES["tokenSecret"] = "shardwright-tokens"
    for component in ("proxy", "meta"):
        VALUES[component]["tlsSecret"] = f"shardwright-{component}-tls"
    # Nothing is generated now, so tools that only render the chart get a stable result.
    assert helm("template").stdout == helm("template").stdout != ""
    deploy("install")
    assert generated_secrets() == secrets
    # The metadata nodes stopped before the proxies could deregister.
    wait_for("the earlier proxies to be fenced", lambda: len(shardctl("proxy", "list")) == 2)
    check_balance()
    check_catalog_changes("reinstalled")


def proxies_with_persistence_keep_their_names_and_history_volumes():
    for pod in node.ready("proxy"):
        wait_for("the history in the emptyDir", (pod.dir / "history/proxy").is_dir)
        wait_for("the audit log in the emptyDir", (pod.dir / "history/audit.log").is_file)
    VALUES["proxy"]["persistence"] = {"enabled": True}
    deploy("upgrade")
    names = {"shardwright-proxy-0", "shardwright-proxy-1"}
    wait_for("the StatefulSet's pods", lambda: {pod.name for pod in node.ready("proxy")} == names)

    def volumes():
        claims = api.list("persistentvolumeclaims")
        return [STATE / claims[f"history-{name}"]["metadata"]["uid"] for name in sorted(names)]
    before, pods = volumes(), set(node.ready("proxy"))
    wait_for("the history on the volumes", lambda: all((volume / "proxy").is_dir() for volume in before))
    with transfers():
        VALUES["image"]["tag"] = "second"
        deploy("upgrade")
        wait_for("the new pods", lambda: len(set(node.ready("proxy")) - pods) == 2)
    assert volumes() == before
    listed = json.dumps(shardctl("proxy", "list"))
    assert all(name in listed for name in names), listed


STATE.mkdir()
for directory in (STATE, "/run"):
    run("mount", "-t", "tmpfs", "tmpfs", directory)
run("ip", "link", "set", "lo", "up")
api = control_plane.start(STATE, LOGS)
node = Node(api, LOGS / "shardwright-image.tar", STATE, LOGS)
start_shards()
for step in [
    bad_values_and_privileged_pods_are_refused,
    the_installed_cluster_serves_queries,
    the_service_monitors_can_scrape_and_the_rules_are_valid,
    evictions_keep_a_majority_and_open_transactions,
    an_upgrade_and_a_rollback_replace_all_pods_under_load_and_keep_the_secrets,
    a_bad_configuration_leaves_the_old_proxies_serving,
    proxies_shards_and_metadata_nodes_scale_out,
    metadata_nodes_are_removed_before_their_pods,
    a_node_with_a_lost_volume_is_replaced,
    certificates_are_renewed_without_a_restart,
    a_reinstallation_with_existing_secrets_finds_its_data,
    proxies_with_persistence_keep_their_names_and_history_volumes,
]:
    print(f"helm: {step.__name__.replace('_', ' ')}")
    try:
        step()
    except Exception:
        print(attempt("kubectl", "get", "pods,jobs,hpa,pdb").stdout, f"The logs are in {LOGS}")
        raise
print("helm: ok")
