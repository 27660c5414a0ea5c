"""Download the TensorBoard event files that the cluster generates for runs."""

from __future__ import annotations

import base64
import os
import threading
import time
import warnings
from pathlib import Path
from typing import Any

from weir._client.transport import API

POLL_INTERVAL = 1.0  # seconds


def write(cluster: API, run: str, directory: str | os.PathLike[str]) -> None:
    """Write a run's event files, and keep updating them in the background until the run finishes."""
    follower = _Follower(cluster, run, Path(directory))
    if not follower.read():
        threading.Thread(target=follower.follow, name=f"tensorboard {run}", daemon=True).start()


class _Follower:
    def __init__(self, cluster: API, run: str, directory: Path) -> None:
        self._cluster, self._run, self._directory, self._next = cluster, run, directory, ""

    def read(self) -> bool:
        """Write all new events and report whether the run has finished."""
        while True:
            response = self._cluster.call("GET", f"/runs/{self._run}/tensorboard", next=self._next)
            for file in response["files"]:
                self._write(file)
            self._next = response["next"]
            if response["over"] or not response["files"]:
                return bool(response["over"])

    def follow(self) -> None:
        try:
            while not self.read():
                time.sleep(POLL_INTERVAL)
        except Exception as error:  # No caller joins this thread, so warn instead of raising.
            warnings.warn(f"run {self._run}: stopped updating the TensorBoard event files: {error}", stacklevel=1)

    def _write(self, file: dict[str, Any]) -> None:
        path, offset = self._directory / file["path"], int(file["offset"])
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("r+b" if path.exists() else "wb") as content:
            content.seek(offset)
            content.write(base64.b64decode(file["content"]))
            content.truncate()
