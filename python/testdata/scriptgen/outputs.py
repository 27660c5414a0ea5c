"""Compare the files of two starts by content, apart from times and the paths of work directories."""

import hashlib
import io
import json
import pickle
import re
import struct
import zipfile
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import torch
from tensorboard.compat.proto.event_pb2 import Event

_DURATION = re.compile(r"runtime|per_second|seconds")
_ARCHIVE = re.compile(rb"PK\x03\x04.*?PK\x05\x06.{18}", re.DOTALL)  # A shard is a series of zip files.
_VARYING = re.compile(
    r"""/[^\s'"]*/work-\d             # a work directory
    | \d{4}-\d\d-\d\d\ [\d:,]{12}     # the time of a log record
    | [A-Z][a-z]{2}\d\d_\d\d-\d\d-\d\d  # the time in the name of Trainer's log directory
    | (?<=tfevents)\..*               # the time and the process in the name of an event file
    """,
    re.VERBOSE,
)


def differences(expected: Path, actual: Path) -> dict[str, str]:
    """Return the first difference of each file that differs between the directories of two starts."""
    want, got = _read_all(expected), _read_all(actual)
    found = dict.fromkeys(want.keys() - got.keys(), "missing") | dict.fromkeys(got.keys() - want.keys(), "unexpected")
    for name in want.keys() & got.keys():
        if want[name] != got[name]:
            pairs = zip([*got[name], "the end"], [*want[name], "the end"], strict=False)
            found[name] = next(f"got {a[:160]}, want {b[:160]}" for a, b in pairs if a != b)
    return dict(sorted(found.items()))


def _read_all(directory: Path) -> dict[str, list[str]]:
    # Only the latest dated folder of a directory counts as the output, so the files of an earlier one are unexpected.
    latest = {path.parent: path.name for path in sorted(directory.glob("work-*/**/run-2*"))}
    files: dict[str, list[str]] = {}
    for path in sorted(directory.glob("work-*/**/*")):
        if path.is_file() and "__pycache__" not in path.parts:
            name = _VARYING.sub("*", str(path.relative_to(directory)))
            for dated in latest.values():
                name = name.replace(dated, "run-*")
            files.setdefault(name, []).extend(_read(path))
            if "tfevents" in name:  # TensorBoard merges the files of a directory.
                files[name].sort()
    return files


def _read(path: Path) -> list[str]:
    try:
        if "tfevents" in path.name:
            return list(_scalars(path.read_bytes()))
        if path.name == ".metadata":  # The rest of a sharded checkpoint's index has a random identifier.
            return [repr(entry) for entry in pickle.loads(path.read_bytes()).state_dict_metadata.items()]
        if path.suffix == ".distcp":
            return list(_flatten("", [torch.load(io.BytesIO(part), weights_only=False) for part in _ARCHIVE.findall(path.read_bytes())]))
        if zipfile.is_zipfile(path):
            return list(_flatten("", torch.load(path, weights_only=False)))
        if path.suffix == ".json":
            return list(_flatten("", json.loads(path.read_bytes())))
        if path.suffix in (".txt", ".log", ".csv", ".yaml"):
            return _VARYING.sub("*", path.read_text()).splitlines()
    except (ValueError, RuntimeError, pickle.UnpicklingError, struct.error) as error:
        return [f"unreadable {path}: {error}"]  # It has the path, and so equals no other file.
    return [_digest(path.read_bytes())]


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]


def _flatten(path: str, value: object) -> Iterator[str]:
    """Yield one line for each leaf of a value."""
    if isinstance(value, torch.Tensor):
        value = str(value.tolist()) if value.dtype == torch.bfloat16 else value.detach().numpy()
    if hasattr(value, "to_dict"):  # TrainingArguments
        value = value.to_dict()
    if isinstance(value, np.ndarray):
        yield f"{path} = {value.dtype}{list(value.shape)} {_digest(value.tobytes())}"
    elif isinstance(value, dict):
        for key in sorted(value, key=lambda key: _VARYING.sub("*", str(key))):
            if not _DURATION.search(str(key)):
                yield from _flatten(f"{path}[{_VARYING.sub('*', repr(key))}]", value[key])
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from _flatten(f"{path}[{index}]", item)
    else:
        yield f"{path} = {_VARYING.sub('*', repr(value))}"


def _scalars(content: bytes) -> Iterator[str]:
    """Yield the scalars of an event file. A record has a length of 8 bytes, a checksum of 4, the event, and another checksum."""
    while content:
        (length,) = struct.unpack_from("<Q", content)
        event = Event.FromString(content[12 : 12 + length])
        content = content[16 + length :]
        for value in event.summary.value:
            if value.HasField("simple_value") and not _DURATION.search(value.tag):
                yield f"{value.tag} at step {event.step:02} = {value.simple_value}"
