"""What the drivers share: their environment, child processes and an HTTP client.

A driver installs its application in the empty database named after it, and uses it. It knows nothing of
sharding, so it also runs against a plain server:

    PORT=3306 HTTP_PORT=3000 APPLICATIONS=target/applications WORK=$(mktemp -d) \\
        PYTHONPATH=tests/applications python3 tests/applications/gitea/driver.py
"""
import contextlib
import http.cookiejar
import os
import pathlib
import socket
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request

HOST, PORT = os.environ.get("DBHOST", "127.0.0.1"), int(os.environ["PORT"])
USER, PASSWORD = os.environ.get("DBUSER", "root"), os.environ.get("PASSWORD", "")
HTTP_PORT = int(os.environ["HTTP_PORT"])
URL = f"http://127.0.0.1:{HTTP_PORT}"
# Where install.sh put the applications, and an empty directory for their files.
APPLICATIONS = pathlib.Path(os.environ["APPLICATIONS"]).resolve()
WORK = pathlib.Path(os.environ["WORK"]).resolve()
# Set to only install the application, so that `shardctl advise` can see its schema.
INSTALL_ONLY = "INSTALL_ONLY" in os.environ
# Hashing distributes consecutive ids evenly, so that this many reach each of three shards.
NAMES = [f"member{n:02}" for n in range(12)]
SECRET = "a-long-Passw0rd"


def run(*command, **options):
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run(
        command, cwd=WORK, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900, **options
    )
    assert done.returncode == 0, f"{command}:\n{done.stdout[-6000:]}"
    return done.stdout


def eventually(what, condition):
    """Polls until the condition holds."""
    deadline = time.monotonic() + 180
    while not condition():
        assert time.monotonic() < deadline, f"timed out: {what}"
        time.sleep(0.2)


@contextlib.contextmanager
def web_server(*command):
    """Runs a server that listens on HTTP_PORT, with its output in WORK/server.log."""
    log = WORK / "server.log"

    def is_listening():
        assert server.poll() is None, log.read_text()[-6000:]
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", HTTP_PORT)) == 0

    with log.open("w") as output:
        server = subprocess.Popen(command, cwd=WORK, stdout=output, stderr=output)
    try:
        eventually("the web server listens", is_listening)
        yield
    finally:
        server.kill()
        server.wait()


class Browser:
    """An HTTP client with cookies."""

    def __init__(self):
        self.response_headers = {}
        self.opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        )

    def request(self, method, path, body=None, headers=None, status=None):
        """Returns the response's text. Its status must be `status`, or by default a success."""
        request = urllib.request.Request(URL + path, body, headers or {}, method=method)
        try:
            response = self.opener.open(request, timeout=180)
        except urllib.error.HTTPError as error:
            response = error
        self.response_headers = response.headers
        text = response.read().decode()
        is_expected = response.status == status if status else response.status < 300
        assert is_expected, f"{method} {path}: {response.status} {text[:3000]}"
        return text

    def get(self, path):
        return self.request("GET", path)

    def submit(self, path, form):
        return self.request("POST", path, urllib.parse.urlencode(form).encode())
