"""Refuse a save for which Kubernetes would evict the pod. The kubelet does so long before a write fails."""

from __future__ import annotations

import contextlib
import shutil
from pathlib import Path

from weir.reproducible import agent

_USABLE_SHARE = 0.9  # The limit also covers the container's log, and the unused parts of packs.
_NODE_RESERVE = 0.1  # the kubelet's default for nodefs.available
_REMEDY = "mount a volume at /var/tmp in the pod template"


def check(shares: Path, rank: int, nbytes: int) -> None:
    """Raise OSError if the pod has no space for a rank's next share, which replaces its files below `shares`."""
    limit = agent.plan().get("storage_bytes")
    if not limit:
        return
    needed = agent.reserve_storage(rank, nbytes)
    if needed > _USABLE_SHARE * limit:
        raise OSError(
            f"it needs {_format(needed)}, and Kubernetes evicts the pod at {_format(limit)} of ephemeral storage, including its log; "
            f"raise the limit 'ephemeral-storage', or {_REMEDY}"
        )
    disk = shutil.disk_usage(shares.parent)
    # A node that is already below the default reserve has a lower one, which is unknown.
    if 0 < disk.free - _NODE_RESERVE * disk.total < needed - _size(shares):
        raise OSError(
            f"it needs {_format(needed)}, which would leave less than {_NODE_RESERVE:.0%} of the node's disk free, "
            f"so Kubernetes would evict pods; use nodes with larger disks, or {_REMEDY}"
        )


def _size(directory: Path) -> int:
    total = 0
    for path in directory.glob("*/*"):
        with contextlib.suppress(FileNotFoundError):  # Another rank is replacing its share.
            total += path.stat().st_size
    return total


def _format(nbytes: int) -> str:
    return f"{nbytes / 2**20:,.0f} MiB"
