"""Locate the `weir` binary."""

import contextlib
import shutil
from importlib import metadata
from pathlib import Path

from weir.errors import Unreachable


def find_binary() -> str:
    """Return the binary that was installed with this package, or else the one on PATH."""
    candidates = [Path(__file__).parents[2] / "bin" / "weir"]  # pip install --target
    with contextlib.suppress(metadata.PackageNotFoundError):
        candidates += [Path(file.locate()) for file in metadata.files("weir-ml") or [] if file.parts[-2:] == ("bin", "weir")]
    program = next((str(path.resolve()) for path in candidates if path.is_file()), None) or shutil.which("weir")
    if program is None:
        raise Unreachable(
            "weir: the binary is needed for a local cluster, but it is neither part of this installation nor on PATH; "
            "install the wheel for this platform, or use a remote cluster"
        )
    return program
