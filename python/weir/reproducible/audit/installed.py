"""Follow the global variables of the installed packages that the script uses. No checkpoint holds them."""

from __future__ import annotations

import re
import sys
import types
from collections.abc import Collection, Iterator
from typing import Any

from weir._shared import usercode
from weir.reproducible import introspection
from weir.reproducible.audit import ignored, summary, values

_BOOKKEEPING = re.compile(r"^__|cache|warn|logger", re.IGNORECASE)
_CODE = (type, types.FunctionType, types.BuiltinFunctionType, types.ModuleType)


def package_of(value: Any) -> str:
    """Return the top-level package that a module, a function, a class or the class of an object belongs to."""
    kind = type(value)
    if issubclass(kind, types.ModuleType):
        name = introspection.attributes(value).get("__name__")
    elif kind is types.FunctionType:
        name = introspection.module_of(value)
    else:
        name = vars(value).get("__module__") if issubclass(kind, type) else introspection.module_of(kind)
    return str(name).partition(".")[0]


def checksums(packages: Collection[str], reader: values.Reader) -> dict[str, int | None]:
    """Return the checksum of each variable, by a name such as `kit.history`."""
    variables = dict(_variables(packages))
    distinct = {id(value): value for value in variables.values()}  # Many modules import the same object.
    known = {key: summary.of(value, reader, is_lenient=True) for key, value in distinct.items()}
    return {name: known[id(value)] for name, value in variables.items()}


def _variables(packages: Collection[str]) -> Iterator[tuple[str, object]]:
    followed = {package for package in packages if not ignored.is_stateless_package(package)}
    for module_name, module in sorted(sys.modules.copy().items(), key=lambda item: item[0]) if followed else ():
        if module_name.partition(".")[0] in followed and not usercode.is_users(module_name):
            for name, value in introspection.attributes(module).items():
                if not _BOOKKEEPING.search(name) and not issubclass(type(value), _CODE):
                    yield f"{module_name}.{name}", value
