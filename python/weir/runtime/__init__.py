"""The plugin side of the protocol between Weir and a model runtime. docs/reference/plugins.md describes the protocol."""

from __future__ import annotations

import contextlib
import ctypes
import json
import mmap
import os
import resource
import struct
import sys
import traceback
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol, cast

import numpy as np
from numpy.typing import NDArray

from weir._task import messages

Array = NDArray[Any]

# The inherited file descriptors. The protocol avoids standard output, because the model may print to it.
REQUESTS, RESPONSES, MEMORY = 3, 4, 5

DATATYPES = {
    "BOOL": np.bool_, "FP16": np.float16, "FP32": np.float32, "FP64": np.float64,
    "INT8": np.int8, "INT16": np.int16, "INT32": np.int32, "INT64": np.int64,
    "UINT8": np.uint8, "UINT16": np.uint16, "UINT32": np.uint32, "UINT64": np.uint64,
}  # fmt: skip
NAMES: dict[np.dtype[Any], str] = {np.dtype(kind): name for name, kind in DATATYPES.items()}


class Model(Protocol):
    """A loaded model."""

    def describe(self) -> Mapping[str, Any]:
        """Return the name, datatype and per-record shape of each input and output, with -1 for dynamic dimensions."""

    def run(self, inputs: list[Array]) -> list[Array]:
        """Compute the outputs for a batch of records."""


class Refusal(Exception):
    """The values of a request are invalid."""


def serve(load: Callable[[Path, dict[str, str]], Model]) -> None:
    """Serve requests until the input is closed."""
    model: Model | None = None
    files: set[int] = set()  # the inputs whose values are bytes instead of strings
    with os.fdopen(REQUESTS) as requests, os.fdopen(RESPONSES, "w", buffering=1) as responses:
        for line in requests:
            request: messages.RuntimeRequest = json.loads(line)
            response: Mapping[str, object] = {}
            try:
                match request["verb"]:
                    case "load":
                        model = load(Path(request["folder"]), request.get("settings") or {})
                        response = description = cast(messages.LoadResponse, model.describe())
                        files = {i for i, port in enumerate(description.get("inputs", [])) if port.get("kind") == "file"}
                    case "run" if model:
                        with mmap.mmap(MEMORY, 0) as memory, private() if request.get("private") else contextlib.nullcontext():
                            outputs = model.run([read(memory, tensor, decode=i not in files) for i, tensor in enumerate(request["inputs"])])
                        response = messages.RunResponse(outputs=write(outputs))
                    case "unload":
                        model = None
                    case "stats":
                        unit = 1 if sys.platform == "darwin" else 1024
                        response = messages.ByteCount(bytes=resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit)
                    case verb:
                        response = messages.Failure(
                            error=f"cannot handle the request {verb!r}: no model is loaded, or the request type is unknown"
                        )
            except Refusal as refusal:
                response = messages.Failure(error=str(refusal), refused=True)
            except Exception as error:  # An error in the model must not terminate the process.
                traceback.print_exc()
                response = messages.Failure(error=f"{type(error).__name__}: {error}")
            responses.write(json.dumps(response) + "\n")


@contextlib.contextmanager
def private() -> Iterator[None]:
    """Discard what the model prints and the message of its error, since both may quote its inputs."""

    def redirect(targets: list[int]) -> None:
        sys.stdout.flush()
        sys.stderr.flush()
        with contextlib.suppress(OSError, AttributeError):
            ctypes.CDLL(None).fflush(None)  # Native code has its own buffers.
        for descriptor, target in enumerate(targets, 1):
            os.dup2(target, descriptor)
            os.close(target)

    saved = [os.dup(1), os.dup(2)]
    redirect([os.open(os.devnull, os.O_WRONLY) for _ in saved])
    try:
        yield
    except Exception as error:
        raise Refusal(type(error).__name__) from None
    finally:
        redirect(saved)


def read(memory: mmap.mmap, tensor: messages.Tensor, *, decode: bool = True) -> Array:
    """Return a copy of a tensor, since models may keep their inputs."""
    data = memory[tensor["offset"] : tensor["offset"] + tensor["bytes"]]
    if tensor["datatype"] != "BYTES":
        numbers: Array = np.frombuffer(data, DATATYPES[tensor["datatype"]]).reshape(tensor["shape"])
        return numbers
    strings, offset = [], 0
    while offset < len(data):
        (length,) = struct.unpack_from("<I", data, offset)
        value = data[offset + 4 : offset + 4 + length]
        try:
            strings.append(value.decode() if decode else value)
        except UnicodeDecodeError:
            raise Refusal(f"value {len(strings) + 1} of a text input is not valid UTF-8") from None
        offset += 4 + length
    values: Array = np.array(strings, object).reshape(tensor["shape"])
    return values


def write(outputs: list[Array]) -> list[messages.Tensor]:
    """Write tensors to the start of the shared memory and return their locations."""
    locations: list[messages.Tensor] = []
    offset = 0
    for output in outputs:
        name = NAMES.get(output.dtype, "BYTES")
        if name == "BYTES":
            strings = [text if isinstance(text, bytes) else str(text).encode() for text in output.ravel()]
            data = b"".join(struct.pack("<I", len(text)) + text for text in strings)
        else:
            data = np.ascontiguousarray(output).tobytes()
        written = 0
        while written < len(data):
            written += os.pwrite(MEMORY, data[written:], offset + written)
        locations.append({"datatype": name, "shape": output.shape, "offset": offset, "bytes": len(data)})
        offset += len(data)
    return locations
