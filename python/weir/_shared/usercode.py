"""Distinguish the user's code from the standard library, installed packages and Weir."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import sys
import types
from collections.abc import Mapping
from pathlib import Path

# These are libraries even if they are imported from a checkout.
_LIBRARIES = frozenset(
    {"accelerate", "lightning", "pytorch_lightning", "sitecustomize", "torch", "transformers", "weir", "weir_editable", "weir_searches"}
)
_STANDARD_LIBRARY = f"{Path(os.__file__).parent}/"


def is_installed(path: str | Path) -> bool:
    """Report whether a file belongs to an installed package."""
    return "/site-packages/" in f"/{path}/" or "/dist-packages/" in f"/{path}/"


def is_users_namespace(namespace: Mapping[str, object]) -> bool:
    """Report whether the globals of a module are those of the user's code."""
    name, file = str(namespace.get("__name__")), namespace.get("__file__")
    if name in ("__main__", "__mp_main__"):
        return True
    if name.partition(".")[0] in _LIBRARIES or not isinstance(file, str):
        return False
    return not is_installed(file) and not file.startswith(_STANDARD_LIBRARY)


@functools.cache
def is_users(name: object) -> bool:
    """Report whether the module with a name belongs to the user's code."""
    if not isinstance(name, str) or not name:
        return False
    namespace = _namespace_of(sys.modules.get(name))
    if namespace.get("__file__") or name == "__main__":
        return is_users_namespace(namespace)
    package = name.partition(".")[0]  # The module is built in, or was loaded without an import.
    return package not in _LIBRARIES and package not in sys.stdlib_module_names


def modules() -> dict[str, types.ModuleType]:
    """Return the user's Python modules that have been imported, by name."""
    return {name: module for name, module in sys.modules.copy().items() if _is_users_source(_namespace_of(module))}


def _is_users_source(namespace: Mapping[str, object]) -> bool:
    # Triton and PyTorch compile extensions into their caches while a script runs. A later process cannot import those by name.
    return is_users_namespace(namespace) and not str(namespace.get("__file__")).endswith(".so")


@functools.cache
def private_names() -> frozenset[str]:
    """Return the words with a leading underscore in the source of the user's modules that were imported before the first call."""
    names: set[bytes] = set()
    for module in modules().values():
        file = _namespace_of(module).get("__file__")
        if isinstance(file, str):
            with contextlib.suppress(OSError):  # The module came from an archive, or from standard input.
                names.update(re.findall(rb"\b_\w+", Path(file).read_bytes()))
    return frozenset(name.decode() for name in names)


def _namespace_of(module: object) -> dict[str, object]:
    """Return the globals of a module, without running the code of a lazy one."""
    return object.__getattribute__(module, "__dict__") if issubclass(type(module), types.ModuleType) else {}
