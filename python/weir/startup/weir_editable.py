"""Import the packages of editable installs from the uploaded code, and report those that it lacks.

An editable install maps module names to a working copy. The upload holds the same module if it has the end of that path:
src/lab for /home/ada/project/src/lab. The install alone provides the path, so the working copy may be edited or deleted.

sitecustomize imports this file in every interpreter of a step. So it imports little, not even weir, and runs on Python 3.8.
"""

from __future__ import annotations

import os
import site
import sys
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec, PathFinder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from types import ModuleType

# Importing pathlib would double the startup time of the interpreter.
# ruff: noqa: PTH100, PTH110, PTH112, PTH113, PTH118, PTH120, PTH123, PTH206, PTH208

_BUILD_FILES = ("pyproject.toml", "setup.cfg", "setup.py")
_STANDARD_LIBRARY = os.path.dirname(os.__file__)


def install(upload: str) -> None:
    """Prefer the code in the directory `upload` to working copies. Without editable installs, this changes nothing."""
    installs = Installs()
    if installs.roots():
        sys.meta_path.insert(0, UploadFinder(os.path.abspath(upload), installs))


class Installs:
    """The editable installs of this interpreter. A location is the path of a module without its suffix."""

    def __init__(self) -> None:
        self.directories: list[str] = []  # that .pth files add to sys.path
        self.projects: list[str] = []  # the source directories, whichever build backend has installed them
        self.mapped = _mapped_locations()
        for path in _site_entries():
            if path.endswith(".pth"):
                self.directories += _added_directories(path)
            elif path.endswith(".dist-info"):
                self.projects += _editable_project(path)

    def roots(self) -> list[str]:
        return [*self.directories, *self.projects, *self.mapped.values()]

    def locations(self, name: str) -> Iterator[str]:
        """Yield the locations at which the installs would look for a module."""
        parts = name.split(".")
        for directory in self.directories:
            yield os.path.join(directory, *parts)
        for package, location in self.mapped.items():
            if name == package or name.startswith(package + "."):
                yield os.path.join(location, *parts[package.count(".") + 1 :])

    def is_working_copy(self, file: str) -> bool:
        return not _is_installed(file) and any(_is_below(_location_of(file), root) for root in self.roots())


class UploadFinder:
    """A meta path finder that corrects the results of the finders after it."""

    def __init__(self, upload: str, installs: Installs) -> None:
        self._upload = upload
        self._resolved_upload = os.path.realpath(upload)
        self._installs = installs

    def find_spec(self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        parent_file = getattr(sys.modules.get(name.rpartition(".")[0]), "__file__", None)
        if name == "weir" or (parent_file and not self._is_uploaded(parent_file)):
            return None  # The submodules of other packages come from where their package did.
        spec = self._find_as_usual(name, path, target)
        if spec is None or spec.origin is None:
            return self._find_missing(name, spec, is_parent_uploaded=bool(parent_file))
        if not spec.has_location or self._is_uploaded(spec.origin) or not self._installs.is_working_copy(spec.origin):
            return spec
        for file in spec.origin, os.path.realpath(spec.origin):  # The strict mode of setuptools installs a tree of links.
            for copy in self._copies(name, _location_of(file)):
                uploaded = _spec_at(name, copy)
                if uploaded and not _lacks_native_code(copy, _location_of(file)):
                    return uploaded
        _report(spec)
        return spec

    def _find_as_usual(self, name: str, path: Sequence[str] | None, target: ModuleType | None) -> ModuleSpec | None:
        # Another import hook may have wrapped or removed this finder.
        later = sys.meta_path[sys.meta_path.index(self) + 1 :] if self in sys.meta_path else [PathFinder]
        specs = (finder.find_spec(name, path, target) for finder in later if hasattr(finder, "find_spec"))
        return next(filter(None, specs), None)

    def _find_missing(self, name: str, namespace: ModuleSpec | None, is_parent_uploaded: bool) -> ModuleSpec | None:
        """Find a module that has no file on the usual path: it is deleted, ignored by Git, or a namespace package."""
        others = list(namespace.submodule_search_locations or []) if namespace else []
        if namespace and (is_parent_uploaded or all(map(_is_installed, others))):
            return namespace
        locations = list(self._installs.locations(name))
        copies = [copy for location in locations for copy in self._copies(name, location)]
        for copy in copies:
            if spec := _spec_at(name, copy):
                return spec
        if is_parent_uploaded:
            return _find_omitted(name, locations)
        directories = [copy for copy in copies if os.path.isdir(copy)]
        return _namespace(name, directories + others) if directories else namespace

    def _copies(self, name: str, location: str) -> Iterator[str]:
        """Yield the locations in the upload that correspond to one in a working copy, the longest match first."""
        parts = location.split(os.sep)
        depth = 1 if name in self._installs.mapped else name.count(".") + 1
        for start in range(1, len(parts) - depth + 1):
            copy = os.path.join(self._upload, *parts[start:])
            exists = os.path.isdir(copy) or _spec_at(name, copy)
            if exists and _may_be_copy(self._upload, os.sep.join(parts[:start])):
                yield copy

    def _is_uploaded(self, file: str) -> bool:
        return _is_below(file, self._upload) or _is_below(file, self._resolved_upload)


def _find_omitted(name: str, locations: list[str]) -> ModuleSpec | None:
    """Find a part of an uploaded package that only its working copy has, such as a generated _version.py."""
    for location in locations:
        if spec := _spec_at(name, location):
            _report(spec)
            return spec
    directories = [location for location in locations if os.path.isdir(location)]
    return _namespace(name, directories) if directories else None


def _report(spec: ModuleSpec) -> None:
    """Record that a module comes from a working copy. The Go package workingcopy reads the file."""
    path = os.path.dirname(str(spec.origin)) if spec.submodule_search_locations else spec.origin
    line = f"{spec.name}\t{path}\n"
    try:
        report = os.environ["WEIR_WORKING_COPIES"]
        if line not in _read(report):
            with open(report, "ab") as file:
                file.write(os.fsencode(line))
    except (KeyError, OSError):
        print(f"warning: {spec.name} is imported from the working copy {path}, which is not recorded", file=sys.stderr)


def _may_be_copy(upload: str, directory: str) -> bool:
    """Report whether the build files allow that `upload` is a copy of `directory`. Two projects may both have src/utils."""
    uploaded, original = _project_name(upload), _project_name(directory)
    if original is not None:
        return uploaded == original
    return uploaded is None or _project_name(os.path.dirname(directory)) is None  # A whole project is no copy of a src directory.


def _project_name(directory: str) -> str | None:
    """Return the name in the build files of a directory: "" if they compute it, and None if there are none."""
    import re

    text = "\n".join(_read(os.path.join(directory, name)) for name in _BUILD_FILES)
    if not text.strip():
        return None
    found = re.search(r"""(?:^|setup\()\s*name\s*=\s*["']?([\w.-]+)""", text, re.MULTILINE)
    return found[1] if found else ""


def _lacks_native_code(copy: str, package: str) -> bool:
    """Report whether a package has libraries that its copy lacks. It may load them by path, so it cannot be split."""
    for directory, _, files in os.walk(package):
        copied = os.path.join(copy, os.path.relpath(directory, package))
        if any(name.endswith((".so", ".dylib")) and not os.path.exists(os.path.join(copied, name)) for name in files):
            return True
    return False


def _spec_at(name: str, location: str) -> ModuleSpec | None:
    for suffix in ("/__init__.py", *EXTENSION_SUFFIXES, ".py"):
        if os.path.isfile(location + suffix):
            from importlib.util import spec_from_file_location

            return spec_from_file_location(name, location + suffix)
    return None


def _namespace(name: str, directories: list[str]) -> ModuleSpec:
    spec = ModuleSpec(name, None, is_package=True)
    spec.submodule_search_locations = list(dict.fromkeys(directories))
    return spec


def _location_of(file: str) -> str:
    directory, name = os.path.split(file)
    module = name.partition(".")[0]
    return directory if module == "__init__" else os.path.join(directory, module)


def _site_entries() -> Iterator[str]:
    for directory in site.getusersitepackages(), *site.getsitepackages():
        if directory in sys.path and os.access(directory, os.R_OK):
            yield from (os.path.join(directory, name) for name in sorted(os.listdir(directory)))


def _added_directories(pth: str) -> list[str]:
    """Return the source directories in a .pth file. Unlike sys.path, it still has those that were deleted."""
    lines = [line.rstrip() for line in _read(pth).splitlines() if not line.startswith(("#", "import ", "import\t"))]
    paths = [os.path.normpath(os.path.join(os.path.dirname(pth), line)) for line in lines if line]
    return [path for path in paths if not _is_installed(path)]


def _editable_project(metadata: str) -> list[str]:
    """Return the source directory of a distribution if it is editable (PEP 610)."""
    text = _read(os.path.join(metadata, "direct_url.json"))
    if '"editable"' not in text:
        return []
    import json
    from urllib.parse import unquote, urlsplit

    try:
        origin = json.loads(text)
        return [os.path.normpath(unquote(urlsplit(origin["url"]).path))] if origin["dir_info"]["editable"] else []
    except (ValueError, KeyError):
        return []


def _mapped_locations() -> dict[str, str]:
    """Return the locations that the import finders of setuptools provide, by module name."""
    mapped: dict[str, str] = {}
    for name, module in list(sys.modules.items()):
        if name.startswith("__editable___"):
            mapped.update(getattr(module, "MAPPING", {}))
    return mapped


def _is_installed(path: str) -> bool:
    """Report whether a path belongs to a Python environment, which may be stored inside a working copy."""
    return "/site-packages/" in path + "/" or "/dist-packages/" in path + "/" or _is_below(path, _STANDARD_LIBRARY)


def _is_below(path: str, directory: str) -> bool:
    return (path + os.sep).startswith(directory + os.sep)


def _read(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
