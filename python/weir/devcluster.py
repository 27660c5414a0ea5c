"""Local clusters that stop when this process exits for any reason. Start with `dev`."""

from __future__ import annotations

import atexit
import contextlib
import fcntl
import json
import os
import subprocess
import sys
import threading
import time
from collections import deque
from functools import cache
from pathlib import Path
from urllib.parse import quote

from weir import frames
from weir._client import context
from weir._client.binary import find_binary
from weir._workflow import source
from weir.cluster import Cluster
from weir.errors import Unreachable

STOP_TIMEOUT = 20  # seconds
# The variables that select the default cluster, for this package and for the CLI.
SELECTORS = ("WEIR_CONTEXT", "WEIR_ADDR", "WEIR_TOKEN", "WEIR_TEAM")


class DevCluster(Cluster):
    """The local cluster that `dev` returns. A `with` statement stops it on exit."""

    def __init__(self, directory: Path | None = None) -> None:
        source.check_not_imported()
        program, private = find_binary(), frames.temp_directory()
        self._directory = directory or private / "dev"
        self._context = private / "context.json"
        self._replaced: dict[str, str | None] = {}  # the selectors before this cluster became the default
        self._lock = (private / "lock").open("w")
        fcntl.flock(self._lock, fcntl.LOCK_EX)  # The cluster exits when the lock is released, at the latest with this process.
        environment = {name: value for name, value in os.environ.items() if name not in SELECTORS} | {
            "WEIR_CONTEXT": str(self._context),
            "WEIR_WHILE_LOCKED": self._lock.name,
            # Steps get the packages and programs of this interpreter, even if its virtual environment is not activated.
            "WEIR_PYTHON": sys.executable,
            "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)]),
        }
        self._process = subprocess.Popen(
            [program, "dev", "--port", "0", "--serve-port", "0", "--dir", str(self._directory)],
            env=environment,
            cwd=private,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,  # Keep Ctrl-C from reaching the cluster.
        )
        atexit.register(self.stop)
        try:
            self._wait_until_ready(program)
            config = json.loads(self._context.read_text("utf-8"))
            super().__init__(*config["addresses"], token=config["token"])
        except BaseException:  # Includes Ctrl-C, after which a notebook keeps running.
            self.stop()
            raise

    def console(self) -> str:
        """Return a link that logs one browser in to the web console. Each link works once."""
        return f"{self.servers.addresses[0].geturl()}/login?code={quote(self.call('POST', '/logins')['code'], safe='')}"

    def stop(self) -> None:
        """Stop the cluster, and restore the previous default cluster. Stopping it again has no effect."""
        atexit.unregister(self.stop)
        if self._replaced:
            _set_variables(self._replaced)
            self._replaced, context.default_gateways = {}, None
        self._process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):  # Releasing the lock stops it anyway.
            self._process.wait(STOP_TIMEOUT)
        self._lock.close()

    def __enter__(self) -> DevCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _wait_until_ready(self, program: str) -> None:
        lines = self._process.stdout
        assert lines is not None
        output: deque[str] = deque(maxlen=20)
        for line in lines:
            output.append(line)
            if line.startswith("cluster ready"):
                break
        else:
            lines.close()
            raise Unreachable(f"{program}: failed to start a cluster:\n{''.join(output)}")

        def discard() -> None:  # The cluster must never block on a full pipe.
            with lines:
                deque(lines, maxlen=0)

        threading.Thread(target=discard, daemon=True).start()

    def _node_gateways(self) -> list[str]:
        """Return the address of the agent's gateway, which a new cluster records just after it is ready."""
        deadline = time.monotonic() + self.servers.timeout
        while not (found := [node["gateway"] for node in self.call("GET", "/nodes")["nodes"] if node["gateway"]]):
            if time.monotonic() > deadline:
                raise Unreachable(f"the local cluster has no gateway; see the logs in {self._directory / 'logs'}")
            time.sleep(0.05)
        return found

    def _make_default(self) -> None:
        """Select the cluster through the environment, so that `weir` commands in a notebook use it too."""
        self._replaced = self._replaced or {name: os.environ.get(name) for name in SELECTORS}
        _set_variables({**dict.fromkeys(SELECTORS), "WEIR_CONTEXT": str(self._context)})
        context.default_gateways = self._node_gateways


_default: DevCluster | None = None
_starting = threading.Lock()  # guards _default


def dev(directory: str | os.PathLike[str] | None = None, *, quiet: bool = False) -> DevCluster:
    """Start a cluster on this machine, and make it the default for `train`, `predict` and the other functions.

    The cluster runs steps with this interpreter and its packages, and stops when the interpreter exits. While it is
    running, another call returns the same cluster, so a notebook cell can run again.

    Example:
        weir.dev()
        weir.train("flats.csv", label="price", deploy="flats").wait()

    Args:
        directory: The directory that keeps runs, models and deployments for the next start. By default they are deleted
            when the interpreter exits.
        quiet: Whether to suppress the link to the web console.

    Returns:
        The cluster.

    Raises:
        Unreachable: The `weir` binary is not installed, or the cluster did not start.
        ValueError: The cluster is already running with another directory.
    """
    global _default
    source.check_not_imported()
    path = None if directory is None else Path(directory).expanduser().resolve()
    with _starting:
        if _default and _default._process.poll() is not None:
            _default.stop()  # If it was killed, it is still selected.
            _default = None
        if _default and path not in (None, _default._directory):
            raise ValueError(f"{path}: the local cluster is already running in {_default._directory}; call weir.dev().stop() first")
        _default = running = _default or DevCluster(path)
        running._make_default()
    if not quiet:
        print(f"local cluster ready; console: {running.console()}", flush=True)
    return running


@cache
def cluster() -> Cluster:
    """Return the private cluster on which local runs execute built-in operators. It is never the default."""
    return DevCluster()


def _set_variables(values: dict[str, str | None]) -> None:
    for name, value in values.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
