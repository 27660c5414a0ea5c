"""The life cycle of weir.dev(). The environment selects another cluster and team."""

import fcntl
import os
import subprocess
import sys
import urllib.request
from pathlib import Path

import weir

HELLO = """apiVersion: weir/v1
kind: Workflow
name: hello
steps:
  hello: {operator: command, with: {command: [python3, -c, "import sys; print(sys.prefix)"], code: none}}
"""

before = dict(os.environ)
with weir.dev("kept") as cluster:
    assert weir.dev() is cluster and weir.dev("kept", quiet=True) is cluster
    try:
        weir.dev("other")
        sys.exit("a second directory was accepted")
    except ValueError as error:
        assert "already running" in str(error), error
    assert urllib.request.urlopen(cluster.console()).status == 200
    weir.submit(HELLO).wait(quiet=True)
    # The CLI uses the same cluster, and commands use this virtual environment.
    assert sys.prefix in subprocess.check_output([Path(sys.executable).with_name("weir"), "run", "logs", "1"], text=True)
    assert weir.Client()._servers.addresses[0].port != 8000
assert dict(os.environ) == before
cluster.stop()

# The directory keeps the run, and the cluster stops even if the interpreter is killed.
again = "import os, weir; weir.dev('kept'); assert weir.run(1).workflow == 'hello'; os.kill(os.getpid(), 9)"
assert subprocess.run([sys.executable, "-c", again], check=False).returncode == -9
with next(Path("kept").glob("*lock")).open() as lock:
    fcntl.flock(lock, fcntl.LOCK_EX)
