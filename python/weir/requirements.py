"""Resolve requirements into a lock, and build a virtual environment from a lock. Both use uv.

The Go package internal/host/pyenv runs this file as a script under any Python 3, so it imports only the standard library.
That package also documents the format of a lock.
"""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import site
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import unquote

FORMAT, FORMAT_WITH_WHEELS = 1, 2
OLDEST_PYTHON = (3, 10)  # the oldest version that can import weir
MAX_FILE_BYTES = 8 << 20  # the size limit of a requirements file, and of all local wheels together

# The user name of an SSH address, as in git+ssh://git@host, is not a secret. An @ in a query does not end credentials.
CREDENTIALS = re.compile(r"(?<=://)(?!(?<=ssh://)[\w.-]+@)[^/?#\s\"]+@")
OPTION = re.compile(r"(--[a-z-]+|-[a-z])[=\s]*(.*)")
LONG_NAMES = {"-r": "--requirement", "-c": "--constraint", "-e": "--editable", "-f": "--find-links", "-i": "--index-url"}
INCLUDES = ("--requirement", "--constraint")
# The options of a requirements file that nodes need in order to find the same files.
INDEX_OPTIONS = ("--index-url", "--extra-index-url", "--find-links", "--no-index", "--no-binary", "--only-binary")
LOCAL_REQUIREMENT = re.compile(r"(-e|--editable)\b|([\w.\[\],-]+\s*@\s*)?(file:|[./~])")
WHEEL_REQUIREMENT = re.compile(r"^(?:[\w.\[\],-]+\s*@\s*)?(?!\w+://(?!/))(?:file://)?([^-\s#][^;\n@]*?\.whl)(?=$|[\s;\[])", re.MULTILINE)
LOCAL_IN_PYLOCK = re.compile(r"\bpath *= *[\"']([^\n]*?)[\"'](?= *[,}\n])")
UV_SETTINGS = re.compile(r"^\s*(\[+\s*)?tool\.uv\b", re.MULTILINE)
# Variables that would make uv install packages that differ from the lock, or install them elsewhere.
OVERRIDING = ("UV_PYTHON", "UV_SYSTEM_PYTHON", "UV_CONSTRAINT", "UV_OVERRIDE", "UV_EXCLUDE", "UV_TORCH_BACKEND", "VIRTUAL_ENV")


class RequirementsError(Exception):
    """The requirements cannot be resolved or installed. The message is meant for the user."""


def resolve(environment: Mapping[str, Any], directory: Path, programs: Sequence[str] = ()) -> tuple[str, list[str]]:
    """Return the lock of a step's `python` setting, which is valid for all platforms, and warnings.

    Paths are relative to `directory`. `programs` are directories in which to look for uv first.
    """
    directory = directory.absolute()
    preinstalled = sorted(environment.get("preinstalled") or [])
    version = environment.get("version") or "{}.{}".format(*max(sys.version_info[:2], OLDEST_PYTHON))
    provided = ["weir", "weir-ml", *preinstalled]  # Agents provide the weir package of their release.
    lock: dict[str, Any] = {"format": FORMAT}
    if environment.get("version") or not preinstalled:  # Preinstalled packages work only with the node's interpreter.
        lock["python"] = version
    if preinstalled:
        lock["preinstalled"] = preinstalled
    warnings = []
    with tempfile.TemporaryDirectory(prefix="weir-lock-") as temporary:
        scratch = Path(temporary).resolve()
        if environment.get("file"):
            path = directory / environment["file"]
            folder = path.parent
        else:
            path = scratch / "requirements.txt"
            folder = directory / Path(environment.get("name") or "").parent  # the directory of the workflow file that has the list
            path.write_text("".join(_absolute(line, folder) + "\n" for line in environment.get("requirements") or []), "utf-8")
        text, origin = _read(path), folder  # The paths in a pylock file are relative to its origin.
        (scratch / "excludes.txt").write_text("\n".join(provided), "utf-8")
        command = ["pip", "compile", str(path), "--universal", "--no-header", "--excludes", str(scratch / "excludes.txt")]
        command += ["--python", sys.executable, "--python-version", version]
        if re.fullmatch(r"pylock(\.[^.]+)?\.toml", path.name):
            if preinstalled:
                raise RequirementsError(f"{path.name}: 'preinstalled' cannot remove packages from this file; name a requirements file")
            key = "pylock"
        elif path.name == "uv.lock":
            command = ["export", "--project", str(folder), "--frozen", "--no-header", "--no-default-groups", "--no-emit-project"]
            command += ["--format", "pylock.toml", *(f"--prune={name}" for name in provided)]
            key, text = "pylock", _capture(command, folder, programs, [])
            warnings += _check_current(path, scratch, programs)
        else:
            settings = _uv_settings(folder)
            options = [] if path.name == "pyproject.toml" else list(dict.fromkeys(_index_options(path, set())))
            # Only a pylock file records which package comes from which index.
            if path.name == "pyproject.toml" or any(re.search("index|find-links", found) for found in settings.values()):
                key, origin, header = "pylock", scratch, ""
                command += ["--format", "pylock.toml", "--output-file", str(scratch / "pylock.toml")]
            else:
                key, header = "requirements", "".join(option + "\n" for option in options)
                command += ["--generate-hashes", "--no-annotate", "--output-file", str(scratch / "pins.txt")]
            projects = _projects(folder, settings, scratch, lock.get("python", ""))
            try:
                text = header + _compile(command, projects, folder, programs, options)
            except RequirementsError as error:
                raise error if environment.get("file") else RequirementsError(_blame_list(str(error), path)) from None
        text, wheels = _take_wheels(text, key, origin)
    if wheels:
        lock.update(format=FORMAT_WITH_WHEELS, wheels=wheels)
    lock[key] = CREDENTIALS.sub("", text)
    if any("${" not in found for found in CREDENTIALS.findall(text)):
        warnings.append(
            f"{path.name}: the credentials in its URLs are left out of the lock; "
            "move them to ~/.netrc or UV_INDEX, on this machine and on the nodes"
        )
    return json.dumps(lock, indent=1, sort_keys=True) + "\n", warnings


def _uv_settings(folder: Path) -> dict[Path, str]:
    """Return the files in and above a folder from which uv may take settings, with their text from the settings on."""
    settings = {}
    for parent in (folder, *folder.parents):
        if (path := parent / "uv.toml").is_file():
            settings[path] = _read(path)
        if (path := parent / "pyproject.toml").is_file() and (found := UV_SETTINGS.search(_read(path))):
            settings[path] = found.string[found.start() :]
    return settings


def _projects(folder: Path, settings: Mapping[Path, str], scratch: Path, version: str) -> list[Path]:
    """Return the directories whose settings uv should try, in order.

    A folder with settings comes first. But there, a lock for all platforms also covers all later versions of Python, which
    may need other packages, and only a setting prevents that. `scratch` therefore gets a copy of the settings with that one.
    """
    if len(settings) > 1 or any(path.name == "uv.toml" or re.search(r"^\s*environments\b", text, re.M) for path, text in settings.items()):
        return [folder]
    if version:
        table = "[tool.uv]\nenvironments = [\"python_version == '{}.{}'\"]\n".format(*version.split("."))
        copy, count = re.subn(r"(?m)^\s*\[tool\.uv\].*$", table, "".join(settings.values()), count=1)
        (scratch / "pyproject.toml").write_text(copy if count else table + copy, "utf-8")
    elif settings:
        return [folder]
    return [folder, scratch] if settings else [scratch]


def _compile(command: Sequence[str], projects: Sequence[Path], folder: Path, programs: Sequence[str], options: Sequence[str]) -> str:
    """Return the output of a command with the settings of the first project that lets it succeed, or raise the first error."""
    errors = []
    for project in projects:
        try:
            _capture([*command, "--project", str(project)], folder, programs, options)
            return _read(Path(command[-1]))
        except RequirementsError as error:
            errors.append(error)
    raise errors[0]


def _take_wheels(text: str, key: str, origin: Path) -> tuple[str, dict[str, str]]:
    """Return the text of a lock with each local wheel beside it, and those wheels in Base64. Refuse other local packages."""
    wheels: dict[str, bytes] = {}

    def take(found: re.Match[str]) -> str:
        path = Path(os.path.normpath(origin / (unquote(found[1]) if "file://" in found[0] else found[1])))
        if path.suffix != ".whl":
            raise _local_error(found[0])
        if not path.is_file():
            raise RequirementsError(f"{path}: no such wheel; the path is relative to the file that names it")
        if path.name not in wheels and sum(map(len, wheels.values())) + path.stat().st_size > MAX_FILE_BYTES:
            raise RequirementsError(
                f"{path}: local wheels can have {MAX_FILE_BYTES >> 20} MiB in all; put this one in a package index, "
                "or in a --find-links directory that the nodes have too"
            )
        wheels[path.name] = path.read_bytes()
        return f'path = "{path.name}"' if key == "pylock" else f"./{path.name}"

    if key == "requirements":
        for line in text.splitlines():
            _reject_local(line)
    text = (LOCAL_IN_PYLOCK if key == "pylock" else WHEEL_REQUIREMENT).sub(take, text)
    return text, {name: base64.b64encode(content).decode() for name, content in wheels.items()}


def _check_current(path: Path, scratch: Path, programs: Sequence[str]) -> list[str]:
    """Return a warning unless a uv.lock matches its project. It is not an error, because a mirror also fails the check."""
    try:
        _capture(["lock", "--check", "--no-python-downloads", "--project", str(path.parent)], scratch, programs, [])
    except RequirementsError as error:
        cause = " ".join(str(error).partition("hint:")[0].rpartition("cause:")[2].split())
        return [f"{path.name}: it may not match pyproject.toml, but is used as it is ({cause}); run 'uv lock' in {path.parent}"]
    return []


def _blame_list(message: str, path: Path) -> str:
    """Replace the temporary file of an inline list in an error, but not a file of the same name that the list includes."""
    names = "|".join(re.escape(str(name)) for name in (path, path.resolve(), path.name))
    return re.sub(rf"`(?:{names})`(?: at position \d+)?|(?<= )(?:{names}):\d+:\d+", "the list", message)


def _read(path: Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(MAX_FILE_BYTES + 1)
    except OSError as error:
        raise RequirementsError(f"{path}: {error.strerror}; the path is relative to the file that names it") from None
    except ValueError:
        raise RequirementsError(f"{str(path)!r}: not a valid path; check the encoding of the file that names it") from None
    if len(content) > MAX_FILE_BYTES:
        raise RequirementsError(f"{path}: larger than {MAX_FILE_BYTES >> 20} MiB; check that it is a requirements file")
    return content.decode("utf-16" if content[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")


def _split_option(line: str) -> tuple[str, str]:
    """Return the long name and the value of an option, or two empty strings for any other line."""
    found = OPTION.fullmatch(line.strip())
    return (LONG_NAMES.get(found[1], found[1]), found[2].strip("\"'")) if found else ("", "")


def _absolute(line: str, directory: Path) -> str:
    """Make the path of an option absolute."""
    name, value = _split_option(line)
    if name in (*INCLUDES, "--find-links") and "://" not in value and not value.startswith("$"):
        return f"{name} {os.path.normpath(directory / value)}"
    return line


def _index_options(path: Path, seen: set[Path]) -> Iterator[str]:
    """Yield the index options of a requirements file and of the files that it includes.

    uv could print them, but would add the mirror of this machine, which the nodes may be unable to reach.
    """
    text = _read(path)
    if path.resolve() in seen:
        return
    seen.add(path.resolve())
    # As in uv, only CR and LF end a line, and a backslash does not continue a comment.
    text = re.sub(r"(?<!\S)#.*", "", re.sub(r"\r\n?", "\n", text))
    for line in map(str.strip, text.replace("\\\n", " ").split("\n")):
        _reject_local(line)
        name, value = _split_option(_absolute(line, path.parent))
        if name in INCLUDES and "://" not in value:
            yield from _index_options(Path(os.path.expandvars(value)), seen)
        elif name in INDEX_OPTIONS:
            yield f"{name} {value}".strip()


def _reject_local(line: str) -> None:
    if LOCAL_REQUIREMENT.match(line) and not WHEEL_REQUIREMENT.match(line):
        raise _local_error(line.rstrip(" \\"))


def _local_error(requirement: str) -> RequirementsError:
    return RequirementsError(
        f"{CREDENTIALS.sub('', requirement)}: local and editable packages cannot be locked; put the code beside the workflow file, "
        "which uploads it, or name its wheel (uv build --wheel), a Git URL or a package index"
    )


def build(lock: Mapping[str, Any], target: Path, programs: Sequence[str] = ()) -> None:
    """Create the virtual environment of a lock in `target`, and print the progress. It must run under the node's interpreter."""
    if lock.get("format") not in (FORMAT, FORMAT_WITH_WHEELS):
        raise RequirementsError(f"the lock has format {lock.get('format')}, which this release does not support; upgrade the node")
    version, preinstalled = lock.get("python", ""), lock.get("preinstalled", [])
    own = ".".join(map(str, sys.version_info[:3]))
    is_own = not version or f"{own}.".startswith(f"{version}.")
    if preinstalled and not is_own:
        raise RequirementsError(f"preinstalled packages need the node's Python {own}, but the step sets {version}; remove python.version")
    _require_installed(preinstalled)
    text = lock.get("pylock") or lock.get("requirements", "")
    variables = _variables(text.splitlines())
    with tempfile.TemporaryDirectory(prefix="weir-lock-") as temporary:
        path = Path(temporary, "pylock.toml" if "pylock" in lock else "requirements.txt")
        path.write_text(text, "utf-8")
        for name, content in lock.get("wheels", {}).items():
            path.with_name(Path(name).stem + ".whl").write_bytes(base64.b64decode(content))
        uv = _find_uv(programs)
        try:
            _stream([uv, "venv", "--no-project", "--python", sys.executable if is_own else version, str(target)], path.parent, variables)
        except RequirementsError as error:
            if is_own:
                raise
            raise RequirementsError(f"{error}; install Python {version} on the node, or set python.version to the node's {own}") from None
        # Steps may be unable to write bytecode, and would then compile every module at each start.
        command = [uv, "pip", "sync", "--python", str(target / "bin/python"), "--compile-bytecode", "--allow-empty-requirements", path.name]
        _stream(command + _flags(), path.parent, variables)
    if preinstalled:  # --system-site-packages would miss the packages of a node whose interpreter is itself a virtual environment.
        directories = [entry for entry in sys.path if entry in (*site.getsitepackages(), site.getusersitepackages())]
        lines = "".join(f"import site; site.addsitedir({entry!a})\n" for entry in directories)
        (next(target.glob("lib/*/site-packages")) / "weir-preinstalled.pth").write_text(lines, "utf-8")


def _require_installed(names: Sequence[str]) -> None:
    from importlib import metadata

    for name in names:
        if not any(metadata.distributions(name=name)):
            raise RequirementsError(
                f"{name} is not installed for {sys.executable}; install it on the node, or move it from 'preinstalled' to 'requirements'"
            )


def _find_uv(programs: Sequence[str]) -> str:
    """Return the path of uv. The one that was installed with Weir comes first, even if its directory is not on the PATH."""
    directories = [*programs, str(Path(sys.executable).parent), sysconfig.get_path("scripts"), os.environ.get("PATH", "")]
    if found := shutil.which("uv", path=os.pathsep.join(filter(None, directories))):
        return found
    raise RequirementsError(f"uv: not found beside {sys.executable} or on the PATH; install it with '{sys.executable} -m pip install uv'")


def _variables(options: Sequence[str]) -> dict[str, str]:
    """Return the environment for uv, which by itself ignores the variables of pip."""
    variables = {name: value for name, value in os.environ.items() if name not in OVERRIDING}
    links = [link for link in variables.get("PIP_FIND_LINKS", "").split() if "://" in link or Path(link).exists()]
    for name, value in (
        ("UV_INDEX_URL", variables.get("PIP_INDEX_URL")),
        ("UV_EXTRA_INDEX_URL", variables.get("PIP_EXTRA_INDEX_URL")),
        ("UV_FIND_LINKS", ",".join(links)),
        ("SSL_CERT_FILE", variables.get("PIP_CERT") or variables.get("REQUESTS_CA_BUNDLE")),
    ):
        if value:
            variables.setdefault(name, value)
    # As in pip, an index that a file specifies replaces the machine's index. If both are the same, the environment
    # variable may add credentials.
    for option, index in map(_split_option, options):
        for name in ("UV_INDEX_URL", "UV_DEFAULT_INDEX") if option == "--index-url" else ():
            if CREDENTIALS.sub("", variables.get(name, "")).rstrip("/") != index.rstrip("/"):
                variables.pop(name, None)
    return variables | {"NO_COLOR": "1", "UV_NO_WRAP": "1"}


def _flags() -> list[str]:
    return ["--no-index"] if os.environ.get("PIP_NO_INDEX", "").lower() in ("1", "true", "yes", "on") else []


def _capture(arguments: list[str], directory: Path, programs: Sequence[str], options: Sequence[str]) -> str:
    """Run uv and return its output."""
    command = [_find_uv(programs), *arguments, *_flags()]
    done = subprocess.run(command, cwd=directory, env=_variables(options), stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise RequirementsError(CREDENTIALS.sub("", _last_error(done.stderr.decode("utf-8", "replace"))))
    return done.stdout.decode("utf-8")


def _stream(command: list[str], directory: Path, variables: Mapping[str, str]) -> None:
    """Run uv and print its output. The error has a single line, because it becomes the reason why a task failed."""
    lines = []
    with subprocess.Popen(
        command, cwd=directory, env=variables, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as process:
        for line in process.stdout or ():
            lines.append(CREDENTIALS.sub("", line.decode("utf-8", "replace")))
            if not lines[-1].startswith("Activate with"):
                sys.stderr.write(lines[-1])
                sys.stderr.flush()
    if process.returncode:
        raise RequirementsError(" ".join(_last_error("".join(lines)).split())[:1000] or f"uv exited with code {process.returncode}")


def _last_error(output: str) -> str:
    """Return the error of uv without the progress and warnings that precede it."""
    found = re.search(r"^(error: | *\u00d7 )", output, re.MULTILINE)
    return output[found.end() if found else 0 :].strip()


def main() -> None:
    """Handle one JSON request on stdin, and write the response to stdout."""
    request = json.load(sys.stdin.buffer)
    response: dict[str, Any] = {}
    try:
        if "lock" in request:
            build(request["lock"], Path(request["directory"]), request["programs"])
        else:
            response["lock"], response["warnings"] = resolve(request["environment"], Path(request["directory"]), request["programs"])
    except (RequirementsError, OSError) as error:
        response["error"] = str(error)
    json.dump(response, sys.stdout)


if __name__ == "__main__":
    main()
