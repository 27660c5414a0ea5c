"""Find the state that loading can change: all that a dataset and a collate function reach, also through global variables."""

from __future__ import annotations

import collections
import dis
import functools
import gc
import itertools
import sys
import types
from collections.abc import Mapping
from typing import Any

import torch

from weir._shared import usercode
from weir._task import randomness
from weir.reproducible import introspection
from weir.reproducible.audit import ignored, values
from weir.reproducible.introspection import derives_from
from weir.reproducible.saver import rules

_MAX_VALUES = 50_000
_MAX_ITEMS, _MAX_NESTED_ITEMS = 128, 16  # of a container, and of one within a sample
_MAX_ELEMENTS = 1 << 16  # of a tensor or an array
_MIN_ADDRESS = 1 << 32
# These keep no state that affects a batch in their global variables or their native objects, apart from the global generators.
_KNOWN_PACKAGES = frozenset(
    {"PIL", "h5py", "lmdb", "numpy", "pandas", "pyarrow", "scipy", "tiktoken", "tokenizers", "torch", "torchaudio", "torchvision"}
    | {"accelerate", "datasets", "lightning", "lightning_fabric", "pytorch_lightning", "transformers", "trl", "weir"}
    | sys.stdlib_module_names - {"__main__"}
)
_STATEFUL_NATIVES = ("_queue.", "_thread._local", "numpy.random.bit_generator.")  # the exceptions
# A dataset may refer to these, but loading does not change them.
_CONSUMERS = (
    *("accelerate.accelerator.", "lightning.pytorch.trainer.", "pytorch_lightning.trainer."),
    *("transformers.trainer.", "torch.utils.data.dataloader.DataLoader"),
)


class Survey:
    """The state at one moment, by path. The walk runs none of the user's code.

    Attributes:
        generators: The random generators.
        numbers: The namespace and the name of each attribute or global variable that is a number.
        digests: The digests of all other values. A sample counts here in full, because it stands for the items that it omits.
        unreadable: The path of a value whose changes cannot be seen, or "".
    """

    def __init__(self, roots: Mapping[str, object]) -> None:
        self.generators = {name: each for name, each in randomness.global_generators().items() if not isinstance(each, torch.device)}
        self.numbers: dict[str, tuple[dict[str, Any], str]] = {}
        self.digests: dict[str, object] = {}
        self.unreadable = ""
        self._reader = values.Reader((), {})
        self._seen: dict[int, object] = {}
        self._pending = collections.deque((path, value, False) for path, value in roots.items())
        while self._pending and not self.unreadable:
            path, value, is_sampled = self._pending.popleft()
            try:
                self._visit(path, value, is_sampled)
            except Exception:  # For example, another thread has changed the value.
                self.unreadable = path
            if len(self.digests) > _MAX_VALUES:
                self.unreadable = path
        self._seen.clear()

    def change_since(self, earlier: Survey) -> str:
        """Return the path of a change that the generators and numbers of an earlier survey do not cover, or ""."""
        return self.unreadable or first_difference(earlier.digests, self.digests) or first_difference(earlier._owners(), self._owners())

    def _owners(self) -> dict[str, int]:
        namespaces = {path: namespace for path, (namespace, _) in self.numbers.items()}
        return {path: id(owner) for path, owner in (self.generators | namespaces).items()}

    def _visit(self, path: str, value: Any, is_sampled: bool) -> None:
        kind = type(value)
        if kind in values.NUMBERS or kind is str:
            self.digests[path] = self._reader.read(value).digest
            return
        if id(value) in self._seen:
            return
        self._seen[id(value)] = value
        self._pending += ((path + label, inner, is_sampled) for label, inner in _wrapped(value).items())
        if ignored.is_ignored_class(kind) or derives_from(kind, _CONSUMERS):
            return
        if randomness.is_generator(value) and not is_sampled:
            self.generators[path] = value
        elif issubclass(kind, type):
            self._visit_class(value)
        elif introspection.container_of(kind):
            self._visit_items(path, value, is_sampled)
        else:
            self._visit_content(path, value, is_sampled)
        if kind is types.FunctionType and not _is_known(value.__globals__.get("__name__")):
            self._visit_globals(value.__globals__, *_names(value.__code__), set())
        if values.has_audited_attributes(kind) and not derives_from(kind, ("datasets.table.", "random.")):
            self._visit_attributes(path, value, is_sampled)

    def _visit_content(self, path: str, value: Any, is_sampled: bool) -> None:
        kind = type(value)
        digest, children, _ = self._reader.read(_readable_part(value))
        if digest == values.OPAQUE and _may_hide_state(kind):
            self.unreadable = path
        self.digests[path] = value.__qualname__ if kind is types.FunctionType else digest
        self._pending += ((path + label, child, is_sampled) for label, child in children.items())

    def _visit_items(self, path: str, container: Any, is_sampled: bool) -> None:
        base = introspection.container_of(type(container))
        size = self.digests[path] = base.__len__(container)
        limit = _MAX_NESTED_ITEMS if is_sampled else _MAX_ITEMS
        # Touching every item would copy the memory that a forked worker shares with its parent.
        if issubclass(base, dict):
            items = enumerate(itertools.islice(reversed(base.items(container)), limit))
            sample = {f"[{part} {size - 1 - i}]": each for i, item in items for part, each in zip(("key", "value"), item, strict=True)}
        elif base in (set, frozenset):
            sample = {f"[{i}]": item for i, item in enumerate(itertools.islice(base.__iter__(container), limit))}
        else:
            count = min(size, limit)
            sample = {f"[{i}]": base.__getitem__(container, i) for i in (n * size // count for n in range(count))}
        self._pending += ((path + label, item, is_sampled or size > limit) for label, item in sample.items())

    def _visit_attributes(self, path: str, value: object, is_sampled: bool) -> None:
        kind = type(value)
        can_set = not is_sampled and not _is_known(introspection.module_of(kind))
        for name, member in introspection.attributes(value).items():
            if can_set and _is_portable_number(name, member) and name not in introspection.slots_of(kind):
                self.numbers[f"{path}.{name}"] = object.__getattribute__(value, "__dict__"), name
            else:
                self._pending.append((f"{path}.{name}", member, is_sampled))
        self._pending.append((kind.__qualname__, kind, False))

    def _visit_class(self, kind: type) -> None:
        for base in kind.__mro__:
            if _is_known(introspection.module_of(base)) or introspection.native_base(base) is base:
                continue
            for name, member in vars(base).items():
                is_special = name.startswith(("__", "_abc_")) and type(member) is not types.FunctionType
                if not is_special:
                    self._pending.append((f"{introspection.name_of(base)}.{name}", member, False))

    def _visit_globals(self, namespace: dict[str, Any], names: set[str], attributes: set[str], visited: set[int]) -> None:
        """Visit the variables that a function names, in its own module and in the modules that it names."""
        visited.add(id(namespace))
        for name in sorted(namespace.keys() & names):
            path, value = f"{namespace.get('__name__')}.{name}", namespace[name]
            if _is_portable_number(name, value):
                self.numbers[path] = namespace, name
            elif type(value) is not types.ModuleType:
                self._pending.append((path, value, False))
            elif not _is_known(value.__name__) and id(vars(value)) not in visited:
                self._visit_globals(vars(value), attributes, attributes, visited)


def first_difference(old: Mapping[str, object], new: Mapping[str, object]) -> str:
    """Return the first path that only one side has, or whose values differ, or ""."""
    return next((path for path in (*old, *new) if path not in old or path not in new or old[path] != new[path]), "")


def _is_known(module: object) -> bool:
    name = str(module)
    if name.startswith("_cython_"):  # the class of compiled functions
        return True
    return name.partition(".")[0] in _KNOWN_PACKAGES and not _is_shadowed(name)


def _is_shadowed(name: str) -> bool:
    """Report whether the script has its own module of this name, as many have a datasets.py."""
    return getattr(sys.modules.get(name), "__file__", None) is not None and usercode.is_users(name)


def _may_hide_state(kind: type) -> bool:
    """Report whether a native object that cannot be read may affect later batches."""
    if derives_from(kind, ("_io.",)):  # It is written to.
        return False
    return (
        not _is_known(introspection.module_of(introspection.native_base(kind)))
        or hasattr(kind, "__next__")
        or derives_from(kind, _STATEFUL_NATIVES)
    )


def _wrapped(value: Any) -> dict[str, object]:
    """Return the code within a decorated function or a method, and any cached results."""
    kind = type(value)
    if kind is property:
        return {".fget": value.fget}
    if kind in (staticmethod, classmethod, types.MethodType):
        return {".__func__": value.__func__}
    if introspection.name_of(kind) == "functools._lru_cache_wrapper" and not _is_known(introspection.module_of(value)):
        return {".<cache>": gc.get_referents(value)}
    return {}


def _is_portable_number(name: str, value: object) -> bool:
    """Report whether a value is a number that means the same in another process."""
    if type(value) is int:
        return value < _MIN_ADDRESS and not name.endswith(("pid", "port")) and not rules.is_private_to_process(name, value)
    return type(value) in (bool, float)


@functools.cache
def _names(code: types.CodeType) -> tuple[set[str], set[str]]:
    """Return the global variables that some code uses, and all its names, which include those of attributes."""
    variables = {each.argval for each in dis.get_instructions(code) if each.opname.endswith("_GLOBAL")}
    names = set(code.co_names)
    for constant in code.co_consts:
        if type(constant) is types.CodeType:
            inner_variables, inner_names = _names(constant)
            variables |= inner_variables
            names |= inner_names
    return variables, names


def _readable_part(value: Any) -> object:
    """Return some rows of a large tensor or array, and any other value itself."""
    if issubclass(type(value), torch.Tensor):
        if not value.is_cpu or value.layout != torch.strided:  # A forked worker must not use a GPU.
            return value._version
        size = value.numel()
    elif introspection.name_of(type(value)) == "numpy.ndarray":
        size = value.size
    else:
        return value
    return value if size <= _MAX_ELEMENTS else value[:: max(size // _MAX_ELEMENTS, len(value) // _MAX_ITEMS)]
