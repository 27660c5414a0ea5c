"""Print a file's workflow as YAML, or call a `@weir.operator` function: `python3 -m weir FILE[:NAME]`."""

from __future__ import annotations

import ast
import contextlib
import json
import os
import runpy
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from weir._task import call
from weir._workflow import source, spec
from weir.operators import Operator
from weir.workflows import Workflow

USAGE = """usage: python3 -m weir FILE.py[:WORKFLOW]                print a workflow as YAML
       python3 -m weir FILE.py:FUNCTION [--NAME VALUE …]   call a function with @weir.operator
       python3 -m weir FILE.py [ARGUMENT …]                run a script that has no workflow
       python3 -m weir --repository FILE.py|-m MODULE …    run it with the packages in . and src"""


def main(argv: Sequence[str]) -> int:
    if not argv or argv[0] in ("-h", "--help"):
        print(USAGE)
        return 0 if argv else 2
    if argv[0] == "--json":
        return _print_json(argv[1])
    reference, *rest = argv
    found: Any = None
    try:
        if reference == "--repository":
            return _run_in_repository(rest)
        file, _, name = reference.partition(":")
        if not name and not _has_workflow(Path(file)):
            return _run_script(file, rest)
        found = source.load(reference) if name else _only_workflow(source.load_module(Path(file).name, Path(file).parent), file)
        if isinstance(found, Operator):
            call.call(found, rest)
        elif not isinstance(found, Workflow):
            raise call.UsageError(f"{reference}: not a @weir.operator or @weir.workflow function")
        elif rest:
            raise call.UsageError(f"workflow inputs are set at submission; use 'weir submit {reference} -p NAME=VALUE'")
        else:
            print(found.yaml(), end="")
    except (call.UsageError, spec.DefinitionError) as error:
        print(error, file=sys.stderr)
        return 2
    except Exception as error:
        return call.report_error(error, found)
    return 0


def _print_json(reference: str) -> int:
    """Print a file's workflow as JSON for the CLI. A plain script becomes a single-step workflow."""
    file, _, name = reference.partition(":")
    path = Path(file)
    found: Any = None
    redirect = contextlib.redirect_stdout(sys.stderr)  # Keep the file's own output out of the JSON.
    try:
        if name or _has_workflow(path):
            with redirect:
                found = (
                    source.load(f"{path.name}:{name}", path.parent)
                    if name
                    else _only_workflow(source.load_module(path.name, path.parent), file)
                )
                if not isinstance(found, Workflow):
                    raise call.UsageError(f"{reference}: not a @weir.workflow function")
                content = found.spec()
        else:
            content = spec.for_script(path)
    except (call.UsageError, spec.DefinitionError) as error:
        print(error, file=sys.stderr)
        return 2
    except Exception as error:
        return call.report_error(error, found)
    lines = [location and {"file": location.file, "line": location.line} for location in content.locations]
    print(json.dumps({"name": content.name, "text": content.text, "lines": lines}))
    return 0


def _has_workflow(path: Path) -> bool:
    """Report whether a file defines a workflow, without running the file."""
    if not path.is_file():
        raise call.UsageError(f"{path}: no such file")
    names = (getattr(node, "attr", getattr(node, "id", "")) for node in ast.walk(ast.parse(path.read_bytes(), str(path))))
    return "workflow" in names


def _run_script(path: str, arguments: Sequence[str]) -> int:
    """Run a script as `__main__`."""
    sys.argv[:] = [path, *arguments]
    sys.path[0] = str(Path(path).resolve().parent)
    runpy.run_path(path, run_name="__main__")
    return 0


def _run_in_repository(arguments: Sequence[str]) -> int:
    """Run a script or module as Python does, as if the repository in the current directory were installed."""
    root = Path.cwd()
    sources = root / "src"
    if sources.is_dir():
        # If src is a package itself, its modules must not hide installed packages.
        is_package = (sources / "__init__.py").exists()
        sys.path.insert(len(sys.path) if is_package else 1, str(sources))
        if not is_package:  # for subprocesses
            os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(sources)]))
    match arguments:
        case ["-m", module, *rest]:
            sys.argv[1:] = rest
            runpy.run_module(module, run_name="__main__", alter_sys=True)
            return 0
        case [script, *rest] if script != "-m":
            sys.path.append(str(root))
            return _run_script(str(root / script), rest)
    raise call.UsageError(USAGE)


def _only_workflow(module: Any, reference: str) -> Any:
    """Return the only workflow that a module defines."""
    found = {
        name: value for name, value in vars(module).items() if isinstance(value, Workflow) and value.function.__module__ == module.__name__
    }
    if len(found) == 1:
        return next(iter(found.values()))
    if not found:
        raise call.UsageError(f"{reference}: no @weir.workflow function found")
    raise call.UsageError(
        f"{reference}: defines several workflows ({', '.join(found)}); select one, such as {reference}:{next(iter(found))}"
    )


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
