"""Fixtures for all tests. The tests in this directory need only pytest, and those in subdirectories need more packages."""

import contextlib
import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from pathlib import Path
from unittest import mock

import pytest

ROOT = Path(__file__).parent.parent
PACKAGES = {
    "extras": ["numpy", "onnxruntime", "pandas", "safetensors", "torch"],
    "integrations": ["accelerate", "deltalake", "lightning", "pandas", "pyarrow", "sklearn", "torchdata", "transformers"],
}

# A subdirectory is skipped if it lacks a package. The Makefile sets WEIR_TEST_PYTHON, so that its tests fail instead.
collect_ignore = [] if os.environ.get("WEIR_TEST_PYTHON") else [name for name, needs in PACKAGES.items() if not all(map(find_spec, needs))]


def pytest_terminal_summary(terminalreporter):
    for name in collect_ignore:
        terminalreporter.write_line(f"skipped tests/{name}: it needs {', '.join(PACKAGES[name])}")


@pytest.fixture(autouse=True)
def isolation(tmp_path, monkeypatch):
    """Run each test in an empty directory, without the user's settings for Weir, and undo its changes to the environment."""
    monkeypatch.chdir(tmp_path)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("WEIR_")}
    with mock.patch.dict(os.environ, environment, clear=True):
        yield


@pytest.fixture
def python():
    """Return a function that runs a new interpreter, checks whether it fails, and returns its output."""

    def run(*arguments, fails=False, path=()):
        directories = [str(ROOT), str(ROOT / "testdata"), *path]
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(directories), "PYTHONDONTWRITEBYTECODE": "1"}
        result = subprocess.run([sys.executable, *arguments], env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert (result.returncode != 0) == fails, result.stdout
        return result.stdout

    return run


@pytest.fixture
def gateway():
    """Return a function that starts a stand-in for a gateway, and returns its URL.

    Its argument maps the path, headers and body of a request to a status and a JSON value, or to None to drop the connection.
    """
    with contextlib.ExitStack() as servers:

        def start(respond):
            server = servers.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), _Handler))
            server.respond = respond
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
            servers.callback(server.shutdown)
            return f"http://127.0.0.1:{server.server_port}"

        yield start


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        response = self.server.respond(self.path, self.headers, json.loads(body) if body else None)
        if response is None:
            self.close_connection = True
            return
        status, value = response
        content = json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Weir-Prediction", "EXq")
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST
