"""Installs MediaWiki, and uses it through its API and its pages."""
import json
import os

from application import APPLICATIONS, HOST, HTTP_PORT, NAMES, PASSWORD, PORT, SECRET, URL, USER, WORK
from application import Browser, run, web_server

ROOT = APPLICATIONS / "mediawiki/usr/share/mediawiki"
SETTINGS = WORK / "LocalSettings.php"
ERRORS = WORK / "errors.log"
TITLES = [f"Article {n:02}" for n in range(len(NAMES))]
MEMBERS = [name.capitalize() for name in NAMES]


def maintenance(script, *arguments):
    return run("php", ROOT / "maintenance" / script, *arguments)


class Client(Browser):
    def call(self, action, **parameters):
        return json.loads(self.submit("/api.php", {"action": action, "format": "json", **parameters}))

    def query(self, **parameters):
        result = self.call("query", formatversion=2, **parameters)
        assert "query" in result, result
        return result["query"]

    def token(self, kind):
        return self.query(meta="tokens", type=kind)["tokens"][f"{kind}token"]

    def change(self, action, error=None, token="csrf", **parameters):
        result = self.call(action, token=self.token(token), **parameters)
        assert result.get("error", {}).get("code") == error, result
        return result.get(action)

    def log_in(self, name):
        form = {"username": name, "password": SECRET, "loginreturnurl": URL}
        result = self.call("clientlogin", logintoken=self.token("login"), **form)
        assert result["clientlogin"]["status"] == "PASS", result
        return self

    def create_account(self, name):
        form = {"username": name, "password": SECRET, "retype": SECRET, "createreturnurl": URL}
        result = self.call("createaccount", createtoken=self.token("createaccount"), **form)
        assert "createaccount" in result, result
        return result["createaccount"].get("messagecode", "created")

    def history(self, title):
        return self.query(prop="revisions", titles=title, rvlimit=50)["pages"][0].get("revisions", [])

    def titles(self):
        return [page["title"] for page in self.query(list="allpages", aplimit=50)["allpages"]]


def install():
    os.environ["MW_CONFIG_FILE"] = str(SETTINGS)
    database = ("--dbserver", f"{HOST}:{PORT}", "--dbname", "mediawiki")
    login = ("--dbuser", USER, "--dbpass", PASSWORD)
    site = ("--server", URL, "--scriptpath", "", "--confpath", WORK, "--pass", SECRET)
    maintenance("install.php", *database, *login, *site, "Wiki", "Boss")
    with SETTINGS.open("a") as settings:
        settings.write(
            f"""
            $wgShowExceptionDetails = true;
            $wgDBerrorLog = $wgDebugLogGroups['exception'] = '{ERRORS}';
            $wgCacheDirectory = $wgUploadDirectory = '{WORK}';
            $wgRateLimits = [];
            $wgPasswordConfig['pbkdf2']['cost'] = '10';
            """
        )
    # The updater inspects every table, as it does after each upgrade.
    maintenance("update.php", "--quick")


def create(boss):
    assert {boss.create_account(name) for name in MEMBERS} == {"created"}
    assert boss.create_account(MEMBERS[0]) == "userexists"
    for title in TITLES:
        boss.change("edit", title=title, text=f"About zebras. [[{TITLES[0]}]] [[Missing]] [[Category:All]]")
    boss.change("edit", title=TITLES[0], text="again", createonly=1, error="articleexists")


def edit(boss):
    member = Client().log_in(MEMBERS[0])
    for title in TITLES:
        member.change("edit", title=title, appendtext=" More.", watchlist="watch")
    member.change("options", change="gender=female")
    assert [r["user"] for r in boss.history(TITLES[0])] == [MEMBERS[0], "Boss"]
    boss.change("rollback", token="rollback", title=TITLES[0], user=MEMBERS[0])
    ids = [r["revid"] for r in boss.history(TITLES[0])]
    assert len(ids) == 3 and ids == sorted(ids, reverse=True), ids
    # A move changes a unique key, and the redirect takes the old value in the same transaction.
    boss.change("move", to=TITLES[2], error="articleexists", **{"from": TITLES[1]})
    boss.change("move", to="Moved", **{"from": TITLES[1]})
    assert [len(boss.history(title)) for title in ("Moved", TITLES[1])] == [3, 1]
    boss.change("protect", title=TITLES[2], protections="edit=sysop")
    member.change("edit", title=TITLES[2], text="mine", error="protectedpage")
    boss.change("userrights", token="userrights", user=MEMBERS[1], add="sysop")
    boss.change("block", user=MEMBERS[2], expiry="1 day")
    assert "Article" in member.get("/index.php?title=Special:Watchlist")


def browse(boss):
    maintenance("runJobs.php")
    assert boss.titles() == TITLES + ["Main Page", "Moved"]
    users = boss.query(list="allusers", auprefix="Member", aulimit=50, auprop="editcount|groups")["allusers"]
    assert [(u["name"], u["editcount"]) for u in users] == [(MEMBERS[0], 12)] + [(m, 0) for m in MEMBERS[1:]]
    edits = boss.query(list="usercontribs", ucuser=MEMBERS[0], uclimit=5)["usercontribs"]
    assert [e["title"] for e in edits] == TITLES[:-6:-1], edits
    members = boss.query(list="categorymembers", cmtitle="Category:All", cmlimit=50)["categorymembers"]
    assert len(members) == len(TITLES), members
    pages = {
        "Article_00": "zebras",
        "Article_00&action=history": MEMBERS[0],
        "Article_00&action=info": "Boss",
        "Article_00&diff=cur&oldid=prev": "More.",
        "Category:All": "Moved",
        "Special:AllPages": "Moved",
        "Special:BlockList": MEMBERS[2],
        "Special:Contributions/Boss": "Moved",
        "Special:ListRedirects": "Moved",
        "Special:ListUsers": MEMBERS[-1],
        "Special:Log": "Moved",
        "Special:LonelyPages": TITLES[-1],
        "Special:LongPages": TITLES[-1],
        "Special:MostRevisions": TITLES[0],
        "Special:NewPages": TITLES[-1],
        "Special:Random": "Wiki",
        "Special:RecentChanges": TITLES[-1],
        "Special:Search&search=zebras&fulltext=1": TITLES[-1],
        "Special:Statistics": "Wiki",
        "Special:WantedPages": "Missing",
        "Special:WhatLinksHere/Article_00": TITLES[-1],
    }
    for title, text in pages.items():
        assert text in boss.get(f"/index.php?title={title}"), title


def delete(boss):
    before = boss.history(TITLES[3])
    for title in TITLES[3:5]:
        boss.change("delete", title=title)
    assert not set(TITLES[3:5]) & set(boss.titles())
    # Restores the page and its revisions with their former ids.
    boss.change("undelete", title=TITLES[3])
    assert boss.history(TITLES[3]) == before
    boss.change("edit", title=TITLES[4], text="new", createonly=1)
    maintenance("runJobs.php")
    assert maintenance("dumpBackup.php", "--full", "--quiet").count("<page>") == len(TITLES) + 2


install()
with web_server("php", "-d", "opcache.enable_cli=1", "-S", f"127.0.0.1:{HTTP_PORT}", "-t", ROOT):
    administrator = Client().log_in("Boss")
    for step in create, edit, browse, delete:
        step(administrator)
# Deferred updates only log their errors.
assert not ERRORS.exists(), ERRORS.read_text()[:6000]
print("all fine")
