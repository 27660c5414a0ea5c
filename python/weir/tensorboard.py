"""Download the TensorBoard event files that the cluster generates for runs."""

from __future__ import annotations

import base64
import os
import threading
import time
import warnings
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from weir.cluster import Cluster

PAUSE = 1.0  # seconds


def write(cluster: Cluster, run: str, folder: str | os.PathLike[str]) -> None:
    """Write a run's event files, and keep updating them in the background until the run finishes."""
    following = _Following(cluster, run, Path(folder))
    if not following.read():
        threading.Thread(target=following.go_on, name=f"tensorboard {run}", daemon=True).start()


class _Following:
    def __init__(self, cluster: Cluster, run: str, folder: Path) -> None:
        self._cluster, self._run, self._folder, self._next = cluster, run, folder, ""

    def read(self) -> bool:
        """Write all new events and report whether the run has finished."""
        while True:
            answer = self._cluster.call("GET", f"/runs/{self._run}/tensorboard", next=self._next)
            for file in answer["files"]:
                self._write(file)
            self._next = answer["next"]
            if answer["over"] or not answer["files"]:
                return bool(answer["over"])

    def go_on(self) -> None:
        try:
            while not self.read():
                time.sleep(PAUSE)
        except Exception as error:  # No caller joins this thread, so warn instead of raising.
            warnings.warn(f"run {self._run}: stopped updating the TensorBoard event files: {error}", stacklevel=1)

    def _write(self, file: dict[str, Any]) -> None:
        path, offset = self._folder / file["path"], int(file["offset"])
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("r+b" if path.exists() else "wb") as content:
            content.seek(offset)
            content.write(base64.b64decode(file["content"]))
            content.truncate()
