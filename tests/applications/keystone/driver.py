"""Installs OpenStack Keystone, and manages users, projects, role assignments and tokens through its API."""
import json
import os

from application import (
    APPLICATIONS, HOST, HTTP_PORT, INSTALL_ONLY, NAMES, PASSWORD, PORT, SECRET, URL, USER, WORK, Browser, run,
    web_server,
)

PROGRAMS = APPLICATIONS / "keystone/bin"
# Without the cache, every request reads the database.
CONFIGURATION = f"""
[DEFAULT]
use_stderr = true
[database]
connection = mysql+pymysql://{USER}:{PASSWORD}@{HOST}:{PORT}/keystone
[cache]
enabled = false
[identity]
password_hash_rounds = 4
[fernet_tokens]
key_repository = {WORK}/keys
[fernet_receipts]
key_repository = {WORK}/keys
[credential]
key_repository = {WORK}/keys
"""
SERVER = f"""
from wsgiref.simple_server import make_server
from keystone.wsgi.api import application
make_server("127.0.0.1", {HTTP_PORT}, application).serve_forever()
"""
DOMAIN = {"id": "default"}


def manage(*arguments):
    run(PROGRAMS / "keystone-manage", "--config-dir", WORK, *arguments)


class Session:
    """A user who has logged in to the project of the same name."""

    def __init__(self, name, status=None):
        self.browser = Browser()
        self.token = ""
        user = {"name": name, "domain": DOMAIN, "password": SECRET}
        identity = {"methods": ["password"], "password": {"user": user}}
        scope = {"project": {"name": name, "domain": DOMAIN}}
        self.call("POST", "auth/tokens", {"auth": {"identity": identity, "scope": scope}}, status)
        self.token = self.browser.response_headers["X-Subject-Token"]

    def call(self, method, path, body=None, status=None, subject=None):
        headers = {"Content-Type": "application/json", "X-Auth-Token": self.token}
        if subject:
            headers["X-Subject-Token"] = subject.token
        data = body and json.dumps(body).encode()
        text = self.browser.request(method, f"/v3/{path}", data, headers, status)
        return text and json.loads(text)

    def create(self, kind, **fields):
        return self.call("POST", f"{kind}s", {kind: fields})[kind]["id"]

    def assignments(self, condition):
        return len(self.call("GET", f"role_assignments?{condition}")["role_assignments"])


def use():
    admin = Session("admin")
    teller = admin.create("role", name="teller")
    auditor = admin.create("role", name="auditor")
    group = admin.create("group", name="auditors")
    users = [admin.create("user", name=name, password=SECRET) for name in NAMES]
    projects = [admin.create("project", name=name) for name in NAMES]
    admin.call("POST", "users", {"user": {"name": NAMES[0]}}, status=409)
    for user, project in zip(users, projects):
        admin.call("PUT", f"projects/{project}/users/{user}/roles/{teller}")
        admin.call("PUT", f"projects/{project}/groups/{group}/roles/{auditor}")
    # Keystone ignores the duplicate key of a repeated grant.
    admin.call("PUT", f"projects/{projects[0]}/users/{users[0]}/roles/{teller}")
    admin.call("PUT", f"groups/{group}/users/{users[0]}")
    assert admin.assignments(f"role.id={teller}&include_names") == len(NAMES)
    assert admin.assignments(f"user.id={users[0]}&effective") == len(NAMES) + 1
    assert len(admin.call("GET", f"users/{users[0]}/projects")["projects"]) == len(NAMES)

    for name in NAMES:
        session = Session(name)
        session.call("DELETE", "auth/tokens", subject=session)
    admin.call("GET", "auth/tokens", subject=session, status=404)
    assert len(admin.call("GET", "OS-REVOKE/events")["events"]) >= len(NAMES)

    session = Session(NAMES[1])
    admin.call("PATCH", f"users/{users[1]}", {"user": {"password": SECRET + "2"}})
    admin.call("GET", "auth/tokens", subject=session, status=404)
    Session(NAMES[1], status=401)
    admin.call("PATCH", f"projects/{projects[1]}", {"project": {"name": "renamed"}})
    assert admin.call("GET", "projects?name=renamed")["projects"][0]["id"] == projects[1]

    admin.call("DELETE", f"projects/{projects[2]}/users/{users[2]}/roles/{teller}")
    Session(NAMES[2], status=401)
    for path in [f"users/{users[3]}", f"projects/{projects[4]}", f"roles/{auditor}"]:
        admin.call("DELETE", path)
    assert admin.assignments(f"role.id={teller}") == len(NAMES) - 3
    assert admin.assignments(f"group.id={group}") == 0
    names = {user["name"] for user in admin.call("GET", "users")["users"]}
    assert names == {"admin", *NAMES} - {NAMES[3]}, names


(WORK / "keystone.conf").write_text(CONFIGURATION)
os.environ["OS_KEYSTONE_CONFIG_DIR"] = str(WORK)
manage("db_sync")
if not INSTALL_ONLY:
    manage("fernet_setup", "--keystone-user", str(os.getuid()), "--keystone-group", str(os.getgid()))
    manage("bootstrap", "--bootstrap-password", SECRET, "--bootstrap-public-url", f"{URL}/v3")
    with web_server(PROGRAMS / "python", "-c", SERVER):
        use()
print("all fine")
