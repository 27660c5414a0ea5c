"""Prints the version of this interpreter and of every installed package. Package software runs it before each step.

With the argument "code" it also prints a digest of the importable code, which can change while the versions stay.
It reads the metadata itself, because importing importlib.metadata takes longer than all of this.
"""

from __future__ import annotations

import os
import sys

# Importing pathlib would double the time.
# ruff: noqa: PTH112, PTH113, PTH116, PTH118, PTH123, PTH204, PTH208

MAX_ENTRIES = 50_000  # below the directories on the PYTHONPATH
MAX_HASHED_BYTES = 1 << 20  # A larger module is identified by its size and modification time.


def read(path: str, limit: int = 1 << 16) -> str:
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read(limit)
    except OSError:
        return ""


def describe(path: str) -> tuple[str, str]:
    """Returns the name and the version in a .dist-info or .egg-info entry; empty strings if it has none."""
    fields: dict[str, str] = {}
    for line in (read(path + "/METADATA") or read(path + "/PKG-INFO") or read(path)).split("\n"):
        if not line:
            break
        key, _, value = line.partition(":")
        fields.setdefault(key.lower(), value.strip())
    return fields.get("name", ""), fields.get("version", "")


def installed(path: str) -> list[str]:
    """Returns a distribution's files with their digests.

    Scripts, bytecode and metadata are omitted, because they differ between identical installations.
    """
    if os.path.isfile(path + "/installed-files.txt"):  # setup.py install records no digests.
        return [str(os.stat(path + "/installed-files.txt").st_mtime_ns)]
    lines = read(path + "/RECORD", -1).splitlines()
    return sorted(line for line in lines if not (line.startswith(("../", "/")) or ".dist-info/" in line or ".pyc," in line))


def modules(roots: list[str], covered: set[str]) -> list[str]:
    """Returns the names and contents of the modules under `roots`, except for the paths in `covered`."""
    found, visited, count = [], set(), 0
    pending = [(root, "") for root in reversed(roots)]
    while pending:
        path, name = pending.pop()
        try:
            if not os.path.isdir(path):
                status = os.stat(path)
                large = status.st_size > MAX_HASHED_BYTES or not os.path.isfile(path)
                found += [name, f"{status.st_size} {status.st_mtime_ns}" if large else content(path)]
            elif os.path.realpath(path) not in visited:
                visited.add(os.path.realpath(path))
                with os.scandir(path) as entries:
                    inner = []
                    for entry in entries:
                        count += 1
                        if count > MAX_ENTRIES:
                            sys.exit(f"PYTHONPATH: more than {MAX_ENTRIES} files, the last in {path}; name directories that hold only code")
                        is_package = entry.name.isidentifier() and entry.name != "__pycache__" and entry.is_dir()
                        if (is_package or entry.name.endswith((".py", ".so"))) and entry.path not in covered:
                            inner.append((entry.path, f"{name}/{entry.name}"))
                pending += sorted(inner)
        except OSError:  # Python cannot import it either.
            continue
    return found


def content(path: str) -> str:
    with open(path, encoding="latin-1", newline="") as file:
        return file.read()


def code_digest(distributions: list[str]) -> str:
    """Returns a digest of the files of distributions, and of the other modules on the PYTHONPATH."""
    roots = [os.path.normpath(root) for root in os.environ.get("PYTHONPATH", "").split(os.pathsep) if root]
    roots = [os.path.abspath(root) for root in roots]  # noqa: PTH100
    sys.path[:] = [entry for entry in sys.path if entry and entry not in roots]  # The user may have a hashlib.py.
    import hashlib

    digest = hashlib.sha256()
    covered = {os.path.join(root, "weir") for root in roots}  # Skip the agent's copy of weir; editions version its behavior.
    for path in distributions:
        files, directory = installed(path), os.path.split(path)[0]
        digest.update("".join(line + "\n" for line in files).encode("utf-8", "replace"))
        if directory in roots:  # pip install --target
            covered.update(os.path.join(directory, line.rsplit(",", 2)[0]) for line in files)
    for part in modules(roots, covered):
        digest.update(f"{len(part)} {part}".encode("utf-8", "replace"))
    return digest.hexdigest()


def main() -> None:
    distributions = []
    lines = [["python", sys.implementation.name, sys.version.split()[0], sys.executable]]
    for directory in filter(None, sys.path):  # The empty entry is the work directory, which is part of the code.
        try:
            entries = sorted(os.listdir(directory))
        except OSError:
            continue
        for entry in entries:
            path = os.path.join(directory, entry)
            if entry.endswith((".dist-info", ".egg-info")):
                distributions.append(path)
                lines.append(["package", *describe(path), " ".join(read(path + "/direct_url.json").split())])
            elif entry == "EGG-INFO":
                lines.append(["package", *describe(path), ""])
    if sys.argv[1:] == ["code"]:
        lines.append(["code", code_digest(distributions)])
    lines.append(["end"])
    text = "".join("\nweir-software\t" + "\t".join(line) for line in lines) + "\n"
    sys.stdout.buffer.write(text.encode("utf-8", "replace"))


main()
