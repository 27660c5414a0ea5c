"""Derive the package version from git, so that it matches the version of the binary."""

import os
import re
import subprocess
from pathlib import Path

from setuptools import setup


def version() -> str:
    about = Path(__file__).parent / "PKG-INFO"
    if about.exists():  # a source distribution
        return next(line.partition(" ")[2] for line in about.read_text("utf-8").splitlines() if line.startswith("Version: "))
    text = os.environ.get("WEIR_VERSION", "")
    if not text:
        command = ["git", "describe", "--tags", "--always", "--dirty"]
        result = subprocess.run(command, cwd=Path(__file__).parent, capture_output=True, text=True, check=False)
        text = result.stdout.strip()
    # The formats are v1.2.0, v1.2.0-3-gfb8299c (three commits after the tag), and fb8299c (before the first tag).
    found = re.fullmatch(r"(?:v(\d+(?:\.\d+)*)(?:-(\d+)-g)?)?([0-9a-f]{7,})?(-dirty)?", text)
    tag, since, commit, dirty = found.groups() if found else (None,) * 4
    local = ".".join(filter(None, [commit and f"g{commit}", dirty and "dirty"]))
    return f"{tag or '0.1.dev0'}{f'.post{since}' if since else ''}{f'+{local}' if local else ''}"


setup(version=version())
