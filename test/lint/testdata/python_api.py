"""Print the public API of the weir package in a directory, one feature per line.

The package is parsed, not imported, so this needs only the standard library. The API consists of the names that `weir`
exports, those in DOCUMENTED, their members, and the classes that their functions return. A class that is only returned
is listed without its module, which is free to move.
"""

import ast
import functools
import sys
from collections.abc import Iterator
from pathlib import Path

PACKAGE = Path(sys.argv[1])
# Names that the documentation gives with their module. A release may lack some of them.
DOCUMENTED = [
    "weir.devcluster.DevCluster",
    "weir.errors.NoOutput",
    "weir.frames.Rows",
    "weir.keys.KeyValue",
    "weir.local.Results",
    "weir.notifications.Notifications",
    "weir.runtime.Model",
    "weir.runtime.Refusal",
    "weir.runtime.serve",
    "weir.saving.Checkpoint",
    "weir.schedules.Backfill",
    "weir.schedules.Interval",
    "weir.workflows.Best",
    "weir.workflows.Each",
    "weir.workflows.Workflow",
]
# Undocumented names that public ones lead to, but that only the package itself uses, mostly to trace workflows.
INTERNAL = {"Expression.value", "Graph", "Kind", "Reference.value", "Spec", "Step", "weir.errors.NoOutput.__init__"}
Function = ast.FunctionDef | ast.AsyncFunctionDef
Definition = tuple[str, ast.AST]  # A module, and a statement in it or the module itself.


@functools.cache
def parse(module: str) -> ast.Module | None:
    path = PACKAGE.joinpath(*module.split(".")[1:])
    files = [file for file in (path / "__init__.py", path.with_suffix(".py")) if file.is_file()]
    return ast.parse(files[0].read_text("utf-8")) if files and module.split(".")[0] == "weir" else None


def bindings(body: list[ast.stmt]) -> Iterator[tuple[str, ast.stmt]]:
    """Yield the names that a module or class defines or imports, in order."""
    for node in body:
        if isinstance(node, Function | ast.ClassDef):
            yield node.name, node
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            for target in node.targets if isinstance(node, ast.Assign) else [node.target]:
                yield from ((name.id, node) for name in ast.walk(target) if isinstance(name, ast.Name))
        elif isinstance(node, ast.ImportFrom):
            yield from ((alias.asname or alias.name, node) for alias in node.names)
        elif isinstance(node, ast.If | ast.Try):
            yield from bindings(node.body + node.orelse)


def resolve(module: str, name: str) -> Definition | None:
    """Return the definition of a name in a module, following imports and aliases within the package."""
    tree = parse(module)
    node = dict(bindings(tree.body)).get(name) if tree else None
    if isinstance(node, ast.ImportFrom):
        original = next(alias.name for alias in node.names if (alias.asname or alias.name) == name)
        if submodule := parse(f"{node.module}.{original}"):
            return f"{node.module}.{original}", submodule
        return resolve(str(node.module), original)
    if isinstance(node, ast.Assign) and isinstance(node.value, ast.Name):
        return resolve(module, node.value.id) or (module, node)
    return (module, node) if node else None


def classes(module: str, annotation: ast.AST | None) -> Iterator[tuple[str, ast.ClassDef]]:
    """Yield the package's classes that an annotation mentions."""
    for node in ast.walk(annotation) if annotation else ():
        found = None
        if isinstance(node, ast.Name):
            found = resolve(module, node.id)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            found = resolve(module, node.value)
        elif isinstance(node, ast.Attribute) and (owner := resolve(module, ast.unparse(node.value))):
            found = resolve(owner[0], node.attr)
        if found and isinstance(found[1], ast.ClassDef):
            yield found[0], found[1]


def exports(module: str, tree: ast.Module) -> Iterator[tuple[str, Definition]]:
    """Yield what a module imports in the form `name as name`, and its public definitions unless `__all__` hides them."""
    body = dict(bindings(tree.body))
    for name, node in body.items():
        exported = any(a.asname == a.name == name for a in node.names) if isinstance(node, ast.ImportFrom) else "__all__" not in body
        if exported and not name.startswith("_") and (found := resolve(module, name)):
            yield name, found


def describe(name: str, module: str, node: ast.AST) -> Iterator[str]:
    if name in INTERNAL:
        return
    yield f"{name}: exists"
    if isinstance(node, ast.Module):
        for member, definition in exports(module, node):
            yield from describe(f"{name}.{member}", *definition)
    elif isinstance(node, ast.ClassDef):
        for member, (owner, child) in members(module, node).items():
            if not member.startswith("_") or (member.endswith("__") and isinstance(child, Function)):
                yield from describe(f"{name}.{member}", owner, child)
    elif isinstance(node, Function):
        yield from parameters(name, node)
        for owner, returned in classes(module, node.returns):
            if returned not in described and not returned.name.startswith("_"):
                described.add(returned)
                yield from describe(returned.name, owner, returned)


def parameters(name: str, function: Function) -> Iterator[str]:
    args = function.args
    positional = [*args.posonlyargs, *args.args]
    defaults = [*[None] * (len(positional) - len(args.defaults)), *args.defaults, *args.kw_defaults]
    required = [arg for arg, default in zip([*positional, *args.kwonlyargs], defaults, strict=True) if default is None]
    positional = [arg for arg in positional if arg.arg not in ("self", "cls")]
    # Python passes the arguments of special methods by position.
    special = function.name.startswith("__") and function.name not in ("__init__", "__call__")
    for arg in [*positional, *args.kwonlyargs]:
        by_name = not special and arg not in args.posonlyargs
        label = arg.arg if by_name else f"#{positional.index(arg)}"
        yield f"{name}({label}): exists"
        if arg in positional:
            yield f"{name}({label}): position {positional.index(arg)}"
        if arg not in required:
            yield f"{name}({label}): optional"
    yield from (f"{name}({stars}): exists" for stars, arg in (("*", args.vararg), ("**", args.kwarg)) if arg)


def members(module: str, definition: ast.ClassDef) -> dict[str, Definition]:
    """Return the methods, fields and instance attributes of a class, including those that it inherits within the package."""
    found: dict[str, Definition] = {}
    for base in reversed(definition.bases):
        for parent in classes(module, base.value if isinstance(base, ast.Subscript) else base):
            found |= members(*parent)
    for node in ast.walk(definition):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            found.setdefault(node.attr, (module, node))
    for name, node in bindings(definition.body):
        found[name] = found.get(ast.unparse(node.value), (module, node)) if isinstance(node, ast.Assign) else (module, node)
    return found


root = parse("weir")
assert root, f"{PACKAGE} is not the weir package"
public = {f"weir.{name}": definition for name, definition in exports("weir", root)}
public |= {name: found for name in DOCUMENTED if (found := resolve(*name.rsplit(".", 1)))}
described = {node for _, node in public.values()}
print(*sorted({line for name, definition in public.items() for line in describe(name, *definition)}), sep="\n")
