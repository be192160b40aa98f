"""Installs Gitea, and uses it through its API and its pages."""
import base64
import json
import os
import re

from application import APPLICATIONS, HOST, HTTP_PORT, NAMES, PASSWORD, PORT, SECRET, URL, USER, WORK
from application import Browser, run, web_server

GITEA = (APPLICATIONS / "gitea/bin/gitea", "--work-path", WORK, "--config", WORK / "app.ini")
CONFIGURATION = f"""
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {HTTP_PORT}
ROOT_URL = {URL}/
DISABLE_SSH = true
[database]
DB_TYPE = mysql
HOST = {HOST}:{PORT}
NAME = gitea
USER = {USER}
PASSWD = {PASSWORD}
DB_RETRIES = 1
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""
browser = Browser()


def api(method, path, body=None, user="boss", status=None):
    login = base64.b64encode(f"{user}:{SECRET}".encode()).decode()
    headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}
    text = browser.request(method, "/api/v1" + path, body and json.dumps(body).encode(), headers, status)
    return json.loads(text) if text else None


def install():
    os.environ["PATH"] += f":{APPLICATIONS}/gitea/bin"
    (WORK / "app.ini").write_text(CONFIGURATION)
    # Every start compares the tables with the models again.
    run(*GITEA, "migrate")
    account = ("--username", "boss", "--password", SECRET, "--email", "boss@example.com")
    run(*GITEA, "admin", "user", "create", "--admin", *account)


def create_user(name, email, status=None):
    account = {"username": name, "email": email, "password": SECRET, "must_change_password": False}
    return api("POST", "/admin/users", account, status=status)


def create():
    ids = [create_user(name, f"{name}@example.com")["id"] for name in NAMES]
    assert ids == sorted(set(ids)), ids
    create_user(NAMES[0].upper(), "other@example.com", status=422)
    for name in NAMES:
        api("POST", "/user/repos", {"name": "notes", "auto_init": name == NAMES[0]}, name)
        for n in 1, 2:
            issue = api("POST", f"/repos/{name}/notes/issues", {"title": f"task {n} of {name}"}, name)
            assert issue["number"] == n, issue
        for text in "first", f"second, for @{NAMES[1]}":
            api("POST", f"/repos/{name}/notes/issues/1/comments", {"body": text})
    api("POST", "/user/repos", {"name": "Notes"}, NAMES[0], status=409)


def edit():
    repo = f"/repos/{NAMES[0]}/notes"
    label = api("POST", f"{repo}/labels", {"name": "bug", "color": "#ff0000"})["id"]
    milestone = api("POST", f"{repo}/milestones", {"title": "one"})["id"]
    api("POST", f"{repo}/issues/1/labels", {"labels": [label]})
    change = {"title": "done", "body": "see #2", "milestone": milestone, "assignees": [NAMES[0]]}
    assert api("PATCH", f"{repo}/issues/1", {**change, "state": "closed"})["state"] == "closed"
    assert api("GET", f"{repo}/milestones/{milestone}")["closed_issues"] == 1
    first, second = (c["id"] for c in api("GET", f"{repo}/issues/1/comments"))
    api("PATCH", f"{repo}/issues/comments/{first}", {"body": "edited"})
    api("POST", f"{repo}/issues/comments/{first}/reactions", {"content": "+1"})
    api("DELETE", f"{repo}/issues/comments/{second}")
    assert [c["body"] for c in api("GET", f"{repo}/issues/comments")] == ["edited"]
    api("PUT", f"/user/starred/{NAMES[0]}/notes")
    api("PUT", f"/user/following/{NAMES[0]}")
    api("POST", f"{repo}/forks", {"name": "fork"})
    counts = api("GET", repo)
    assert [counts[f"{n}_count"] for n in ("stars", "forks", "open_issues")] == [1, 1, 1], counts
    file = {"content": base64.b64encode(b"text").decode(), "new_branch": "topic"}
    api("POST", f"{repo}/contents/file.txt", file)
    pull = api("POST", f"{repo}/pulls", {"title": "a file", "head": "topic", "base": "main"})["number"]
    api("POST", f"{repo}/pulls/{pull}/reviews", {"event": "COMMENT", "body": "fine"})
    # A rename changes a unique key, and a transfer changes a sharding key.
    api("POST", f"/admin/users/{NAMES[2]}/rename", {"new_username": NAMES[3]}, status=422)
    api("POST", f"/admin/users/{NAMES[2]}/rename", {"new_username": "renamed"})
    assert api("GET", "/user", user="renamed")["login"] == "renamed"
    create_user(NAMES[2], "again@example.com")
    api("POST", "/orgs", {"username": "team"})
    for name in NAMES[4:8]:
        api("PATCH", f"/repos/{name}/notes", {"name": f"from-{name}"})
        api("POST", f"/repos/{name}/from-{name}/transfer", {"new_owner": "team"})
    assert sorted(r["name"] for r in api("GET", "/orgs/team/repos")) == [f"from-{n}" for n in NAMES[4:8]]


def browse():
    users = [u["login"] for u in api("GET", "/admin/users?limit=5&page=2")]
    assert users == NAMES[4:9], users
    assert len(api("GET", "/repos/search?q=notes&limit=50")["data"]) == len(NAMES) - 4
    found = [i["title"] for i in api("GET", "/repos/issues/search?q=task&type=issues&limit=50")]
    assert len(set(found)) == len(found) == 2 * len(NAMES) - 1, found
    token = re.search(r'name="_csrf" value="(.*?)"', browser.get("/user/login"))[1]
    browser.submit("/user/login", {"_csrf": token, "user_name": "boss", "password": SECRET})
    repo = f"/{NAMES[0]}/notes"
    pages = {
        "/": "boss",
        "/issues": "boss",
        "/pulls?type=created_by": "a file",
        "/milestones": "boss",
        "/notifications": "boss",
        "/explore/repos": "notes",
        "/explore/users": "renamed",
        "/explore/organizations": "team",
        "/team": f"from-{NAMES[4]}",
        "/org/team/dashboard": "team",
        "/org/team/issues": f"task 1 of {NAMES[4]}",
        "/boss?tab=activity": "boss",
        "/boss?tab=stars": "notes",
        repo: "README",
        f"{repo}/issues?state=closed&sort=mostcomment": "done",
        f"{repo}/issues/1": "edited",
        f"{repo}/pulls/3": "fine",
        f"{repo}/activity": "a file",
        "/-/admin/users": "renamed",
        "/-/admin/repos": "notes",
        "/-/admin/emails": "again@example.com",
        "/-/admin/monitor/stats": "boss",
        "/-/admin/self_check": "boss",
    }
    for path, text in pages.items():
        assert text in browser.get(path), path


def delete():
    api("DELETE", f"/repos/{NAMES[1]}/notes/issues/1")
    assert [i["number"] for i in api("GET", f"/repos/{NAMES[1]}/notes/issues")] == [2]
    api("DELETE", f"/repos/{NAMES[0]}/notes")
    api("GET", f"/repos/{NAMES[0]}/notes", status=404)
    api("DELETE", f"/admin/users/{NAMES[1]}?purge=true")
    api("GET", f"/users/{NAMES[1]}", status=404)
    create_user(NAMES[1], f"{NAMES[1]}@example.com")
    # Recounts issues, comments and stars with correlated subqueries.
    api("POST", "/admin/cron/check_repo_stats")


install()
with web_server(*GITEA, "web"):
    create()
    edit()
    browse()
    delete()
print(run(*GITEA, "doctor", "check", "--run", "check-db-consistency"))
# Background tasks only log their errors.
failed = re.findall(r".*Error \d{4}.*", (WORK / "server.log").read_text())
assert not failed, failed
print("all fine")
