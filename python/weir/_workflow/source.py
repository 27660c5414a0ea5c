"""Locate the source of a function or class, in a file or in notebook cells, so that other machines can run it."""

from __future__ import annotations

import ast
import builtins
import importlib
import importlib.util
import keyword
import math
import re
import symtable
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import Any

from weir._shared.usercode import is_installed


@dataclass(frozen=True)
class Source:
    """The source of a function or class. Other machines receive the files and pass the reference to `load`."""

    # The file's path relative to the directory, and the name in that file, such as "flats.py:clean".
    reference: str
    # The code directory, or None if the code comes from a notebook.
    directory: Path | None
    # In-memory source files by path. For a notebook, these are the required cell definitions and the local modules that
    # they import.
    files: Mapping[str, str] = field(default_factory=dict)


def locate(definition: Any, directory: Path | None = None) -> Source:
    """Return the source of a function or class. If its file is under `folder`, the reference is relative to `folder`."""
    name, module = definition.__qualname__, sys.modules.get(definition.__module__)
    if "<locals>" in name:
        raise TypeError(f"{name.replace('.<locals>', '')}: defined inside a function; define it at module level")
    if (path := file_of(module)) and not (script := _script(definition)):
        if directory is None or not path.is_relative_to(directory.resolve()):
            if is_installed(path):
                return Source(f"{definition.__module__}:{name}", directory)
            directory = path.parent
        return Source(f"{path.relative_to(directory.resolve()).as_posix()}:{name}", directory)
    cells = [script] if path else _cells()
    if not cells:
        raise TypeError(f"{name}: source code not found; define it in a file or a notebook cell")
    text = _Cells(cells, vars(module) if module else {}).extract(name)
    return Source(f"{name}.py:{name}", None, {f"{name}.py": text, **_local_modules(text, path.parent if path else Path.cwd())})


def _script(definition: Any) -> str:
    """Return the source of the running script that defines `thing`, if importing that script would run it again."""
    if definition.__module__ != "__main__" or not (path := file_of(sys.modules["__main__"])):
        return ""
    text = path.read_text("utf-8")
    return "" if re.search(r"^if __name__ *== *[\"']__main__[\"']", text, re.MULTILINE) else text


def file_of(module: ModuleType | None) -> Path | None:
    """Return a module's file, or None for a notebook."""
    path = getattr(module, "__file__", None)
    return Path(path).resolve() if path and Path(path).is_file() else None


def load(reference: str, directory: Path | None = None) -> Any:
    """Return the object that a reference such as "flats.py:clean" names, from a file under `folder` or an installed module."""
    path, _, name = reference.rpartition(":")
    if not path or not name:
        raise ValueError(f"{reference!r}: invalid function reference; use FILE.py:NAME")
    found: Any = load_module(path, directory)
    for part in name.split("."):
        if not hasattr(found, part):
            raise AttributeError(f"{path}: {name} is not defined")
        found = getattr(found, part)
    return found


def load_module(path: str, directory: Path | None = None) -> ModuleType:
    """Import a file under `folder`, or an installed module by name."""
    directory = (directory or Path()).resolve()
    if str(directory) not in sys.path:
        sys.path.insert(0, str(directory))
    token = _imported.set(path)
    try:
        if not path.endswith(".py"):
            return importlib.import_module(path)
        if not (directory / path).is_file():
            raise FileNotFoundError(f"{path}: no such file in {directory}")
        return _import_file(directory, path)
    finally:
        _imported.reset(token)


_imported: ContextVar[str] = ContextVar("weir-imported", default="")


def check_not_imported() -> None:
    """Reject cluster requests while a workflow file is being imported, which happens for each of its steps."""
    if path := _imported.get():
        raise RuntimeError(
            f"{path}: this file connects to a cluster when it is imported, and every step imports it; "
            'move that code under if __name__ == "__main__":'
        )


def _import_file(directory: Path, path: str) -> ModuleType:
    """Import a file as a module of its directory, so that its imports resolve as they do when it is run."""
    parts = path.removesuffix(".py").split("/")
    dotted = ".".join(parts)
    if all(part.isidentifier() and not keyword.iskeyword(part) for part in parts):
        module = importlib.import_module(dotted)
        if file_of(module) == directory / path:
            return module
        dotted = f"_{dotted}"  # The name is taken by another module, such as one in the standard library.
    specification = importlib.util.spec_from_file_location(re.sub(r"\W", "_", dotted), directory / path)
    if specification is None or specification.loader is None:
        raise ImportError(f"{path} cannot be imported")
    module = importlib.util.module_from_spec(specification)
    sys.modules[module.__name__] = module
    specification.loader.exec_module(module)
    return module


def _cells() -> list[str]:
    """Return the notebook cells that have run so far, as plain Python."""
    interpreter = sys.modules.get("IPython")
    shell = interpreter.get_ipython() if interpreter else None
    return [shell.transform_cell(cell) for cell in shell.user_ns.get("In", [])] if shell else []


class _Cells:
    """The definitions in a notebook, from which the dependencies of a function or class are extracted."""

    def __init__(self, cells: Iterable[str], values: Mapping[str, Any]) -> None:
        self._values = values  # the current values of the notebook's globals
        self._statements: list[tuple[ast.stmt, str]] = []
        self._bindings: dict[str, list[int]] = {}
        for cell in cells:
            try:
                body = ast.parse(cell).body
            except SyntaxError:  # The cell failed to run, so it defined nothing.
                continue
            for statement in body:
                for name in _bound_names(statement):
                    if name not in self._bindings or not _extends_binding(statement):
                        self._bindings[name] = []  # A new binding supersedes the earlier ones.
                    self._bindings[name].append(len(self._statements))
                self._statements.append((statement, _statement_source(cell, statement)))

    def extract(self, name: str) -> str:
        """Return the source of a module that defines `name` and its dependencies, in notebook order."""
        needed: dict[int, str] = {}
        constants: dict[str, str] = {}
        pending = [name]
        while pending:
            used = pending.pop()
            if used in constants:
                continue
            for index in self._bindings.get(used, ()):
                if index in needed:
                    continue
                statement, text = self._statements[index]
                if isinstance(statement, ast.Assign | ast.AnnAssign | ast.AugAssign) and used in self._values:
                    value = self._values[used]
                    if _is_literal(value):
                        constants[used] = f"{used} = {value!r}"
                        break
                    if hasattr(value, "to_csv") or hasattr(value, "__array__"):
                        raise TypeError(f"{name}: uses the notebook global {used}, which is a data frame or array; pass it as an argument")
                needed[index] = text
                pending += _used_names(statement)
        definitions = [needed[index] for index in sorted(needed) if not _is_import(self._statements[index][0])]
        imports = [needed[index] for index in sorted(needed) if _is_import(self._statements[index][0])]
        first = ["from __future__ import annotations"] if "annotations" in self._bindings else []
        blocks = ["\n".join(first + list(dict.fromkeys(imports))), "\n".join(constants[key] for key in sorted(constants)), *definitions]
        return "\n\n".join(block for block in blocks if block) + "\n"


def _statement_source(cell: str, statement: ast.stmt) -> str:
    """Return the lines of a statement, with its decorators."""
    first = min([statement.lineno, *(decorator.lineno for decorator in getattr(statement, "decorator_list", []))])
    lines = cell.splitlines()[first - 1 : statement.end_lineno]
    if (first == statement.lineno and statement.col_offset) or ";" in lines[-1]:
        return ast.unparse(statement)  # The statement shares a line with other statements.
    return "\n".join(lines)


def _bound_names(statement: ast.stmt) -> Iterator[str]:
    """Yield the names that a top-level statement binds."""
    if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        yield statement.name
    elif isinstance(statement, ast.Import | ast.ImportFrom):
        for alias in statement.names:
            yield alias.asname or alias.name.partition(".")[0]
    else:
        for node in ast.walk(statement):
            if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
                yield node.id


def _extends_binding(statement: ast.stmt) -> bool:
    """Report whether a statement extends an existing binding, as `import a.b` extends `import a`."""
    return isinstance(statement, ast.AugAssign | ast.Import)


def _used_names(statement: ast.stmt) -> set[str]:
    """Return the global names that a statement uses."""
    names: set[str] = set()
    tables = [symtable.symtable(ast.unparse(statement), "cell", "exec")]
    while tables:
        table = tables.pop()
        names |= {s.get_name() for s in table.get_symbols() if s.is_referenced() and (s.is_global() or table.get_type() == "module")}
        tables += table.get_children()
    for node in ast.walk(statement):  # Annotations may be strings.
        for annotation in (getattr(node, "annotation", None), getattr(node, "returns", None)):
            if isinstance(annotation, ast.Constant) and isinstance(annotation.value, str):
                names |= {name.id for name in ast.walk(ast.parse(annotation.value, mode="eval")) if isinstance(name, ast.Name)}
    return names - set(dir(builtins))


def _is_import(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.Import | ast.ImportFrom)


def _is_literal(value: Any) -> bool:
    """Report whether a value's repr is a literal that evaluates to the same value."""
    if isinstance(value, float) and not math.isfinite(value):
        return False
    if isinstance(value, (list, tuple, set)):
        return all(map(_is_literal, value))
    if isinstance(value, dict):
        return all(_is_literal(key) and _is_literal(item) for key, item in value.items())
    return value is None or type(value) in (bool, int, float, str, bytes)


def _local_modules(text: str, directory: Path) -> dict[str, str]:
    """Return the modules in `folder` that the source imports, transitively."""
    found: dict[str, str] = {}
    pending = [text]
    while pending:
        for module in _imports(pending.pop()):
            for path in (f"{module}.py", f"{module}/__init__.py"):
                if path not in found and (directory / path).is_file():
                    found[path] = (directory / path).read_text("utf-8")
                    pending.append(found[path])
                    if path.endswith("__init__.py"):
                        for other in sorted((directory / module).rglob("*.py")):
                            found[other.relative_to(directory).as_posix()] = other.read_text("utf-8")
                            pending.append(found[other.relative_to(directory).as_posix()])
    return found


def _imports(text: str) -> Iterator[str]:
    """Yield the top-level names of the modules that the source may import."""
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Import):
            yield from (alias.name.partition(".")[0] for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield node.module.partition(".")[0]
