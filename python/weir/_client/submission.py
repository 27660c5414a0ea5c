"""Prepare a submission: the workflow text, its input files and the code for its commands."""

from __future__ import annotations

import glob
import hashlib
import io
import json
import os
import shutil
import tarfile
import tempfile
import warnings
from collections.abc import Callable, Collection, Container, Iterable, Mapping
from pathlib import Path
from typing import IO, Any
from urllib.parse import quote

from weir import frames, requirements
from weir._client import codefiles, folders, origin, private
from weir._client.transport import API
from weir._shared import directories
from weir._shared.values import encode
from weir._workflow.spec import Spec, Workflow
from weir.errors import Invalid

MAX_REQUEST_BYTES = 16 << 20  # size limit of the HTTP API
FILE_ENTRY_BYTES = 160  # the least that a request needs for an input file, besides its path
PROFILE_BYTES = 64 << 20  # how much of a table is uploaded for profiling
ALWAYS_UPLOAD_BYTES = 1 << 20  # Files up to this size are uploaded without checking whether the nodes can read them.
# The modification time of all archive entries (1980, as in the CLI), so that equal directories produce equal archives.
ARCHIVE_MTIME = 315532800


def prepare(cluster: API, spec: Spec, inputs: Mapping[str, Any], overrides: Mapping[str, Any] | None = None) -> dict[str, Any]:
    """Upload the files that the nodes need with the overrides of settings, and return the request that starts the run."""
    file_inputs, changes = split_file_inputs(cluster, spec.text, settings(overrides or {}))
    text = _draft(cluster, spec.text, changes)["spec"] if changes else spec.text
    try:
        request = _prepare(cluster, spec, text, {**inputs, **file_inputs})
    except Invalid as error:
        if text.count("\n") != spec.text.count("\n"):  # The lines of text no longer correspond to the lines of the Python source.
            raise
        raise Invalid(error.code, spec.explain(str(error))) from None
    # A draft also has new defaults for inputs, so the run gets the original text.
    return request | {"spec": spec.text, "settings": changes}


def split_file_inputs(cluster: API, text: str, changes: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the file inputs to which settings give local files, and the other settings."""
    inputs, others = {}, {}
    for name, value in changes.items():
        if isinstance(value, str) and value and (target := _file_input_of(cluster, text, name)) and _exists(value):
            inputs[target] = value
        else:
            others[name] = value
    return inputs, others


def _exists(path: str) -> bool:
    try:
        return bool(find(Path(path), directories.all_files))
    except OSError:  # The nodes may be able to read it.
        return False


def _file_input_of(cluster: API, text: str, setting: str) -> str:
    """Return the file input that receives the value of a setting, or an empty string."""
    marker = f"/value-of/{setting}"
    try:
        inputs = _draft(cluster, text, {setting: marker})["inputs"]
    except Invalid:  # The setting takes no path. If it is wrong, the submission reports that.
        return ""
    return next((each["name"] for each in inputs if each["type"] == "file" and each.get("value") == marker), "")


def _draft(cluster: API, text: str, changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `spec` and the `inputs` of a workflow with changed settings."""
    return dict(cluster.call("POST", "/workflows/check", {"spec": text, "settings": changes}))


def _prepare(cluster: API, spec: Spec, text: str, inputs: Mapping[str, Any]) -> dict[str, Any]:
    directory = spec.directory or Path()
    tables, values = _values(cluster, inputs)
    request: dict[str, Any] = {"spec_name": spec.name, "spec": text, "inputs": values, "workflows": {}}
    while (needs := cluster.call("POST", "/workflows/needs", request))["workflows"]:
        for path in needs["workflows"]:
            request["workflows"][path] = (directory / path).read_text("utf-8")
    locks = [_upload_lock(cluster, environment, directory) for environment in needs.get("python", [])]
    files = _upload_inputs(cluster, needs["files"], directory, tables, values)
    excluded = {(directory / path).resolve() for path in [spec.name, *request["workflows"]]}
    paths = codefiles.input_paths(values.values())
    code = [_upload_code(cluster, spec, path, excluded, paths) for path in needs["code"]]
    if not needs.get("accepts_origin"):
        code = [{"name": folder["name"], "content": folder["content"]} for folder in code]
    is_complete = _complete_directories(cluster, needs["files"], values, files)  # These files also remain in the code.
    return request | {"files": files, "code": code + locks, "own_folders": True} | ({} if is_complete else {"fresh": True})


def changed_code(cluster: API, run: Mapping[str, Any], source: str | os.PathLike[str] | Workflow) -> list[dict[str, Any]]:
    """Upload the code directories of a run again, from the directory of its workflow file or from a workflow function."""
    spec = Spec("", run["spec"], Path(source)) if isinstance(source, (str, os.PathLike)) else read(source)
    directory = spec.directory or Path()
    if not directory.is_dir():
        raise NotADirectoryError(f"code: {directory} is not a directory; specify the directory of the submitted file")
    request = {"spec_name": f"spec of run {run['number']}", "spec": run["spec"], "inputs": run["inputs"], "workflows": run["workflows"]}
    paths = cluster.call("POST", "/workflows/needs", request)["code"]
    if not paths:
        raise Invalid(400, f"code: run {run['number']} has no uploaded code to replace; fork it without new code")
    excluded = {(directory / path).resolve() for path in run["workflows"]}
    return [_upload_code(cluster, spec, path, excluded, codefiles.input_paths(run["inputs"].values())) for path in paths]


def changed_inputs(cluster: API, run: Mapping[str, Any], inputs: Mapping[str, Any]) -> dict[str, Any]:
    """Upload the files of new inputs for a run, and return the fields of the request that retries it."""
    tables, values = _values(cluster, inputs)
    request = {
        "spec_name": f"spec of run {run['number']}",
        "spec": run["spec"],
        "inputs": run["inputs"] | values,
        "workflows": run["workflows"],
    }
    needs = [needed for needed in cluster.call("POST", "/workflows/needs", request)["files"] if needed["input"] in values]
    files = _upload_inputs(cluster, needs, Path(), tables, values)
    _complete_directories(cluster, needs, values, files)
    return {"files": files, "inputs": values}


def _values(cluster: API, inputs: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Upload the data frames among inputs. Return their files, and the values of all inputs."""
    tables = {key: _upload_frame(cluster, value) for key, value in inputs.items() if frames.is_frame(value)}
    return tables, {key: tables[key]["path"] if key in tables else _value(key, value) for key, value in inputs.items()}


def _upload_inputs(
    cluster: API, needs: Iterable[Mapping[str, Any]], directory: Path, tables: Mapping[str, Any], values: dict[str, Any]
) -> list[dict[str, Any]]:
    """Upload the needed input files that the nodes lack, make their paths in `values` absolute, and return all of them."""
    files: list[dict[str, Any]] = []
    for needed in needs:
        if "://" in needed["path"]:  # The nodes read URLs directly.
            continue
        if needed["input"] in tables:
            files.append(tables[needed["input"]])
            continue
        base = directory / needed["folder"] if needed["default"] else Path()
        path = (base / needed["path"]).absolute()
        values[needed["input"]] = os.path.normpath(path)
        with warnings.catch_warnings():
            if needed.get("whole") and path.is_dir():  # No file is skipped. A step that reads the table adds its own notes.
                warnings.simplefilter("ignore")
            required = _find_required(Path(values[needed["input"]]), is_table=not needed.get("whole"))
            files += [_describe(found) for found in required]
    _upload(cluster, [file for file in files if not file.get("stored")])
    return files


def _complete_directories(cluster: API, needs: Iterable[Mapping[str, Any]], values: Mapping[str, Any], files: list[dict[str, Any]]) -> bool:
    """Add and upload the remaining files of the directories that commands read. Report whether all are recorded."""
    is_complete = True
    for needed in needs:
        if not needed.get("whole") or "://" in needed["path"]:
            continue
        path = Path(values[needed["input"]])
        try:
            remaining = _describe_remaining(private.check_data(path, find(path, folders.files_of)), files)
        except OSError as error:
            advice = "pass a smaller, readable directory, or a dataset from add_data(whole=True)"
            table = [file for file in files if Path(file["path"]).is_relative_to(path) or Path(file["path"]).match(str(path))]
            if cluster.call("POST", "/files/locate", {"files": table})["absent"]:  # A command there would get only the table.
                raise Invalid(400, f"{path}: a node lacks this directory, and it cannot be uploaded whole: {error}; {advice}") from None
            warnings.warn(
                f"{path}: only its table is recorded ({error}), so every node must have the directory, and the run reuses no results; "
                f"{advice}",
                stacklevel=2,
            )
            is_complete = False
            continue
        _upload(cluster, remaining)
        files.extend(remaining)
    return is_complete


def _describe_remaining(paths: list[Path], files: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Describe the paths that are not among the files of a request."""
    recorded = {Path(file["path"]) for file in files}
    remaining = [path for path in paths if path not in recorded]
    size = sum(len(json.dumps(str(path))) + FILE_ENTRY_BYTES for path in [*recorded, *remaining])
    if remaining and size > MAX_REQUEST_BYTES * 3 // 4:  # The request also has the workflows.
        raise OSError(f"{len(remaining)} more files are too many for one request")
    return [_describe(path) for path in remaining]


def upload_directory(cluster: API, directory: Path) -> dict[str, Any]:
    """Upload a whole directory as the CLI does, and return the dataset version without its name."""
    if not directory.is_dir():
        raise NotADirectoryError(f"{directory}: not a directory on this machine; specify the directory to store")
    names = sorted(file.relative_to(directory).as_posix() for file in private.check_data(directory, folders.files_of(directory)))
    if not names:
        raise FileNotFoundError(f"{directory}: the directory is empty; specify another one")
    with tempfile.NamedTemporaryFile(suffix=".tar") as tar:  # It may not fit in memory.
        for name in names:
            _append_file(tar, directory / name, name)
        tar.write(bytes(2 * tarfile.BLOCKSIZE))
        tar.flush()
        stored = _describe(Path(tar.name))
        _upload(cluster, [stored], always=True)
    value = {
        "$file": Path(os.path.normpath(directory.absolute())).name,
        "bytes": stored["bytes"],
        "folder": True,
        "object": stored["sha256"],
    }
    encoded = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    return {"kind": "data", "value": encoded, "digest": stored["sha256"], "bytes": stored["bytes"]}


def _append_file(tar: IO[bytes], path: Path, name: str) -> None:
    status = path.stat()
    entry = tarfile.TarInfo(name)
    entry.mode, entry.mtime, entry.size = status.st_mode & 0o777, ARCHIVE_MTIME, status.st_size
    tar.write(_header(entry))
    with path.open("rb") as content:
        shutil.copyfileobj(content, tar)
        if content.tell() != entry.size:
            raise OSError(f"{path}: the file changed during upload; add it again when no process is writing to it")
    tar.write(bytes(-entry.size % tarfile.BLOCKSIZE))


def settings(values: Mapping[str, Any]) -> dict[str, Any]:
    """Validate and convert settings with names such as "train.epochs" for the API."""
    for name in values:
        if "." not in name:
            raise ValueError(f"setting {name!r}: missing step name; use the form 'train.epochs'")
    return {name: _value(name, value) for name, value in values.items()}


def read(workflow: str | os.PathLike[str] | Workflow | Spec) -> Spec:
    """Return the spec of a workflow that is given as a function, YAML text or a path."""
    if isinstance(workflow, Spec):
        return workflow
    if isinstance(workflow, str) and "\n" in workflow:
        return Spec("workflow", workflow, Path())
    if isinstance(workflow, (str, os.PathLike)):
        path = Path(workflow)
        return Spec(path.name, path.read_text("utf-8"), path.parent)
    if not hasattr(workflow, "spec"):
        advice = "; to generate a workflow for a table, use weir.train(frame, label=…)" if frames.is_frame(workflow) else ""
        raise TypeError(f"workflow: expected a @weir.workflow function, a path or YAML text, got {type(workflow).__name__}{advice}")
    return workflow.spec()


def _value(name: str, value: Any) -> Any:
    if hasattr(value, "item") and not getattr(value, "ndim", 0):  # a NumPy scalar
        return value.item()
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    value = encode(list(value) if isinstance(value, range) else value)
    if value is None or isinstance(value, (str, int, float, list, tuple, dict)):
        return value
    raise TypeError(
        f"input {name}: expected a number, string, date, list, path, or pandas or polars data frame, got {type(value).__name__}"
    )


def _upload_frame(cluster: API, frame: Any) -> dict[str, Any]:
    """Upload a data frame under a content-addressed path, so that equal frames are equal inputs.

    It is always uploaded, because the run may outlive this process and its temporary file.
    """
    path = frames.as_file(frame)
    file = _describe(path)
    _upload(cluster, [file], always=True)
    return file | {"path": f"/dataframe/{file['sha256'][:12]}/{path.name}"}


def upload_sample(cluster: API, table: Any) -> str:
    """Upload a table for profiling and return its stored path. Only the first file, or the start of a large file, is sent."""
    files = [frames.as_file(table)] if frames.is_frame(table) else private.check_data(Path(table), find(Path(table)))
    path = files[0]
    if not frames.is_frame(table):
        root = next(parent for parent in (Path(table), *Path(table).parents) if parent in path.parents)
        if any(file.parent != root for file in files):
            return _upload_tree(cluster, root, files)
    # The nodes may be able to read the full file in place.
    if path.stat().st_size > PROFILE_BYTES and path.suffix in (".csv", ".tsv", ".jsonl"):
        head = frames.temp_directory() / path.name
        with path.open("rb") as content:
            head.write_bytes(content.read(PROFILE_BYTES).rpartition(b"\n")[0] + b"\n")
        path = head
    file = _describe(path)
    _upload(cluster, [file], always=True)
    return f"/stored/{file['sha256']}/{path.name.lstrip('.')}"


def upload_names(cluster: API, root: Path, files: list[Path]) -> str:
    """Upload an archive of empty files with the same relative paths, and return its stored path."""
    _check_list_size(root, files)
    tar = io.BytesIO()
    with tarfile.open(fileobj=tar, mode="w") as archive:
        for file in files:
            archive.addfile(tarfile.TarInfo(file.relative_to(root).as_posix()))
    digest = hashlib.sha256(tar.getvalue()).hexdigest()
    if _missing(cluster, [digest]):
        tar.seek(0)
        _put(cluster, "names.tar", tar, digest)
    return f"/stored/{digest}/files/"


def _upload_tree(cluster: API, root: Path, files: list[Path]) -> str:
    """Upload a table with subdirectories as an archive. Large tables are sampled by file, unless they have a transaction log."""
    if not directories.table_format(root):
        stride = 1 + sum(file.stat().st_size for file in files) // PROFILE_BYTES
        if stride > 1:  # A partition of which the sample has only other files would look lost.
            files = ([file for file in files if directories.is_data(file)] or files)[::stride]
    tar = frames.temp_directory() / "table.tar"
    with tarfile.open(tar, "w", dereference=True) as archive:
        for file in files:
            archive.add(file, file.relative_to(root).as_posix())
    stored = _describe(tar)
    _upload(cluster, [stored], always=True)
    tar.unlink()
    return f"/stored/{stored['sha256']}/table/"


def find(path: Path, files_of: Callable[[Path], list[Path]] = directories.files_of) -> list[Path]:
    """Return the files that a path selects: the file itself, a directory's files, or the matches of a glob."""
    if path.is_dir():
        return files_of(path)
    for literal in (path, *path.parents):  # The longest prefix that exists literally is not treated as a pattern.
        pattern = Path(glob.escape(str(literal)), path.relative_to(literal))
        if found := glob.glob(str(pattern)):  # noqa: PTH207 - the pattern may be absolute
            matches = [match for match in sorted(map(Path, found)) if not (match.is_dir() and directories.is_hidden(match))]
            return [file for match in matches for file in (files_of(match) if match.is_dir() else [match])]
    return []


def _find_required(path: Path, is_table: bool = True) -> list[Path]:
    if not (found := private.check_data(path, find(path, directories.all_files))):
        raise FileNotFoundError(f"{path}: no such file")
    _check_list_size(path, found)
    directories.check_enclosing(found, is_selection=is_table and not path.is_file())
    return directories.without_uncommitted(path, found)


def _check_list_size(path: Path, files: list[Path]) -> None:
    """Refuse files that cannot be listed in one request, before the long work of hashing and uploading them."""
    size = sum(len(str(file)) + FILE_ENTRY_BYTES for file in files)
    if size > MAX_REQUEST_BYTES:
        limit = len(files) * MAX_REQUEST_BYTES // size
        raise Invalid(
            400, f"{path} has {len(files)} files, but one request can list only about {limit}; use a subset, or register them as a dataset"
        )


def _describe(path: Path) -> dict[str, Any]:
    status = path.stat()
    with path.open("rb") as content:
        digest = _digest(content)
    return {
        "path": str(path),
        "sha256": digest,
        "bytes": status.st_size,
        "modified": status.st_mtime_ns,
        "executable": bool(status.st_mode & 0o111),
    }


def _digest(content: IO[bytes]) -> str:
    digest = hashlib.sha256()
    while part := content.read(1 << 20):
        digest.update(part)
    return digest.hexdigest()


def _upload(cluster: API, files: list[dict[str, Any]], *, always: bool = False) -> None:
    """Upload small files, and large files that some node cannot read in place."""
    large = [file for file in files if file["bytes"] > ALWAYS_UPLOAD_BYTES and not always]
    absent = cluster.call("POST", "/files/locate", {"files": large})["absent"] if large else []
    wanted = [file for file in files if file["bytes"] <= ALWAYS_UPLOAD_BYTES or always] + [large[index] for index in absent]
    missing = _missing(cluster, (file["sha256"] for file in wanted))
    for file in wanted:
        if file["sha256"] in missing:
            with Path(file["path"]).open("rb") as content:
                _put(cluster, Path(file["path"]).name, content, file["sha256"])
            missing.discard(file["sha256"])
        file["stored"] = True


def _missing(cluster: API, digests: Iterable[str]) -> set[str]:
    return set(cluster.call("POST", "/files/find", {"digests": sorted(set(digests))})["missing"])


def _put(cluster: API, name: str, content: IO[bytes], digest: str) -> None:
    stored = json.loads(cluster.send("PUT", f"/files/{quote(name.lstrip('.') or 'file', safe='')}", content))
    if stored["sha256"] != digest:
        raise OSError(f"{name}: the file changed during upload; submit again when no process is writing to it")


def _upload_code(cluster: API, spec: Spec, path: str, excluded: set[Path], inputs: Collection[Path]) -> dict[str, Any]:
    """Upload a code directory, and return its entry in the run's code. `path` is relative to the workflow's directory."""
    content, omitted = archive_code(spec, path, excluded, inputs)
    digest = hashlib.sha256(content).hexdigest()
    if _missing(cluster, [digest]):
        _put(cluster, "code.tar", io.BytesIO(content), digest)
    folder: dict[str, Any] = {"name": path, "content": {"digest": digest, "bytes": len(content)}}
    if spec.directory:
        folder["origin"] = origin.describe(spec.directory / path, omitted)
    return folder


def _upload_lock(cluster: API, environment: Mapping[str, Any], directory: Path) -> dict[str, Any]:
    """Resolve a Python environment and upload its lock. It returns the lock's entry in the run's code."""
    try:
        lock, problems = requirements.resolve(environment, directory)
    except requirements.RequirementsError as error:
        subject = environment["file"] or f"[{', '.join(environment['requirements'])}]"
        raise Invalid(400, f"python: resolve {subject}: {error}") from None
    for problem in problems:
        warnings.warn(problem, stacklevel=2)
    content = lock.encode()
    digest = hashlib.sha256(content).hexdigest()
    if _missing(cluster, [digest]):
        _put(cluster, "python.lock", io.BytesIO(content), digest)
    return {"name": environment["name"], "content": {"digest": digest, "bytes": len(content)}}


def archive_code(spec: Spec, path: str, excluded: set[Path], inputs: Collection[Path] = ()) -> tuple[bytes, dict[str, str]]:
    """Return the archive of a code directory, and why it lacks some paths."""
    directory = (spec.directory or Path()) / path
    in_memory = {} if path else spec.files
    code = codefiles.select(directory, excluded, inputs) if path or spec.directory else codefiles.Code(directory)
    return _archive(directory, set(code.names) - in_memory.keys(), in_memory, code.links), code.omitted


def _archive(directory: Path, names: Iterable[str], sources: Mapping[str, str], followed: Container[str] = ()) -> bytes:
    """Archive files and in-memory sources byte for byte as the CLI does, so that equal code has the same digest."""
    tar = io.BytesIO()
    for name in sorted([*names, *sources]):
        path, entry, content = directory / name, tarfile.TarInfo(name), b""
        if name in followed:
            path = path.resolve()
        entry.mode, entry.mtime = 0o644 if name in sources else path.lstat().st_mode & 0o777, ARCHIVE_MTIME
        if name in sources:
            content = sources[name].encode()
            entry.size = len(content)
        elif path.is_symlink():
            entry.type, entry.linkname = tarfile.SYMTYPE, str(path.readlink())
        elif path.is_dir():
            entry.type = tarfile.DIRTYPE
        else:
            content = path.read_bytes()
            entry.size = len(content)
        tar.write(_header(entry) + content + bytes(-len(content) % tarfile.BLOCKSIZE))
    return tar.getvalue() + bytes(2 * tarfile.BLOCKSIZE)


def _header(entry: tarfile.TarInfo) -> bytes:
    """Return a tar header with device numbers set to 0, which Python leaves empty."""
    header = bytearray(entry.tobuf(tarfile.PAX_FORMAT))
    last = memoryview(header)[-tarfile.BLOCKSIZE :]
    last[329:345] = b"0000000\0" * 2
    last[148:156] = b" " * 8
    last[148:156] = b"%06o\0 " % sum(last)
    return bytes(header)
