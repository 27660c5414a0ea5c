"""Choose the model of a generated workflow by a model comparison, which the `weir` binary runs on this machine."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from weir import frames
from weir._client.binary import find_binary
from weir._client.transport import API
from weir.errors import Unreachable

NEUTRAL_SETTINGS = ("train.workers", "train.servers")  # settings of the train step that suit every model


def applies(request: Mapping[str, Any]) -> bool:
    """Report whether a request for a workflow leaves the model and its training to Weir."""
    chosen = (name for name in request["settings"] if name.startswith("train.") and name not in NEUTRAL_SETTINGS)
    return not request["class"] and not any(chosen)


def choose(cluster: API, table: Any, request: Mapping[str, Any], proposed: dict[str, Any]) -> dict[str, Any]:
    """Return the proposal for the best model, and print the leaderboard. Without a comparison, return `proposed`.

    Args:
        cluster: The cluster that generates the workflow.
        table: A path or a data frame, or None for a dataset.
        request: The request that yielded `proposed`.
        proposed: The cluster's proposal, whose split step the comparison follows.
    """

    def skipped(reason: str) -> dict[str, Any]:
        print(f"no model comparison: {reason}; the model was chosen from the shape of the data", file=sys.stderr)
        return proposed

    if table is None:
        return skipped("the dataset is not on this machine")
    try:
        binary = find_binary()
    except Unreachable:
        return skipped("the weir binary is not installed")
    path = Path(frames.as_file(table) if frames.is_frame(table) else table).absolute()
    # The command and the API call the leaderboard a "trial".
    done = subprocess.run([binary, "trial", path], input=proposed["workflow"], capture_output=True, encoding="utf-8", check=False)
    if done.returncode:
        return skipped(done.stderr.strip().partition("\n")[0].removeprefix("weir: "))
    result = json.loads(done.stdout)
    response: dict[str, Any] = cluster.call("POST", "/workflows/propose", {**request, "trial": json.dumps(result["trial"])})
    print("\n".join(result["leaderboard"]), file=sys.stderr)
    return response
