#!/usr/bin/python
"""Reads what is installed and running on a host, and returns it as `host`.

Restarts follow from this state and not from handlers, so a run that stopped midway can be repeated.
"""

import glob
import json
import os
import re

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.shardwright import why_not_ready

BINARY = "/usr/bin/shardwright"
CONFIG = "/etc/shardwright"
SYSTEM_DATABASES = {"mysql", "performance_schema", "sys", "test", "lost+found"}
# A proxy reloads its own certificate, but must be restarted for these.
PROXY_FILES = [
    "proxy.toml",
    "admin.token",
    "cluster.token",
    "manager.password",
    "shard-ca.pem",
    "backup.env",
    "/etc/systemd/system/shardwright-proxy.service.d/shardwright-backup.conf",
]


def compatibility(module, program):
    status, output, _ = module.run_command([program, "compatibility"])
    return json.loads(output) if status == 0 else None


def service(module, name, port, files):
    """`outdated` means that the binary or one of `files` has changed since the process started."""
    unit = f"shardwright-{name}"
    pid = module.run_command(["systemctl", "show", "--property=MainPID", "--value", unit])[1].strip()
    paths = [os.path.join(CONFIG, file) for file in files]
    program = f"/proc/{pid}/exe"
    try:
        is_replaced = os.readlink(program) != BINARY
        # systemd creates this directory at each start.
        started = os.path.getmtime(f"/run/{unit}")
    except OSError:
        return {"ready": False, "outdated": True, "build": None, "files": paths}
    return {
        "ready": why_not_ready(f"https://127.0.0.1:{port}/readyz") is None,
        "outdated": is_replaced or any(os.path.getmtime(p) > started for p in paths if os.path.exists(p)),
        "build": compatibility(module, program),
        "files": paths,
    }


def node_identity():
    """Returns ID=HOST:PORT of the metadata node that has data on this host."""
    if not glob.glob("/var/lib/shardwright/meta/*") or not os.path.exists(f"{CONFIG}/meta.env"):
        return None
    with open(f"{CONFIG}/meta.env", encoding="utf-8") as file:
        found = re.search(r"--id (\S+).*--advertise (\S+)", file.read())
    return found and "=".join(found.groups())


def installed_server():
    # MariaDB also has a program named mysqld.
    return next((name for name in ["mariadb", "mysql"] if os.path.exists(f"/usr/sbin/{name}d")), None)


def main():
    module = AnsibleModule(
        argument_spec={
            "metadata_port": {"type": "int", "required": True},
            "admin_port": {"type": "int", "required": True},
            "server_marker": {"required": True},
        },
        supports_check_mode=True,
    )
    status = module.run_command(["sh", "-c", "dpkg-query --show --showformat='${Status}' shardwright"])[1]
    is_installed = status.endswith(" installed")
    # The names of MySQL's internal directories start with #.
    databases = {os.path.basename(os.path.dirname(p)) for p in glob.glob("/var/lib/mysql/[!#]*/")}
    state = {
        "supported": bool(module.get_bin_path("dpkg")) and os.path.isdir("/run/systemd/system"),
        # Files that are missing have no checksum.
        "package": is_installed and module.sha256(BINARY),
        "build": compatibility(module, BINARY) if is_installed else None,
        "ca": module.sha256(f"{CONFIG}/ca.pem"),
        "node": node_identity(),
        "meta": service(module, "meta", module.params["metadata_port"], ["cluster.token"]),
        "proxy": service(module, "proxy", module.params["admin_port"], PROXY_FILES),
        "server": installed_server(),
        "is_prepared": os.path.exists(module.params["server_marker"]),
        "databases": sorted(databases - SYSTEM_DATABASES),
    }
    module.exit_json(changed=False, host=state)


if __name__ == "__main__":
    main()
