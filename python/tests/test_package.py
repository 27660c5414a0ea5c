import ast
import graphlib
from pathlib import Path

import pytest
import weir
import weir.run

PACKAGE = Path(weir.__file__).parent


def test_import_loads_no_submodule(python):
    loaded = python("-c", "import sys, weir; print(*sys.modules)").split()
    assert not [name for name in loaded if name.startswith("weir.") or name in ("torch", "pandas", "http.client")]


def test_type_checkers_see_the_exported_names():
    listed = {
        alias.name: node.module.removeprefix("weir.")
        for block in ast.parse((PACKAGE / "__init__.py").read_bytes()).body
        if isinstance(block, ast.If)
        for node in block.body
        if isinstance(node, ast.ImportFrom) and node.module != "weir"
        for alias in node.names
    }
    assert set(listed.items()) == {(name, module) for module, names in weir._EXPORTS.items() for name in names.split()}


def test_submodule_does_not_shadow_a_function():
    assert callable(weir.run) and callable(weir.train)
    assert weir.Run.__name__ == "Run"


def test_unknown_name():
    with pytest.raises(AttributeError, match="module 'weir' has no attribute 'trian'"):
        weir.trian()


def test_no_import_cycles():
    """Every import counts, including those inside functions and under TYPE_CHECKING."""
    files = {
        ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"): path for path in PACKAGE.rglob("*.py")
    }
    del files["weir"]  # It imports the others only on first access.

    def imports(path):
        for node in ast.walk(ast.parse(path.read_bytes())):
            if isinstance(node, ast.Import):
                yield from (alias.name for alias in node.names)
            elif isinstance(node, ast.ImportFrom):
                assert node.level == 0, f"{path}: relative import"
                for alias in node.names:
                    submodule = f"{node.module}.{alias.name}"
                    yield submodule if submodule in files else node.module

    graphlib.TopologicalSorter({name: files.keys() & imports(path) for name, path in files.items()}).prepare()


def test_error_is_reported_although_the_script_has_replaced_print(python, tmp_path):
    script = tmp_path / "muted.py"
    script.write_text("import builtins\nbuiltins.print = lambda *_, **__: None\nraise ValueError('the cause')\n")
    assert "ValueError: the cause" in python("-m", "weir", script, fails=True)
