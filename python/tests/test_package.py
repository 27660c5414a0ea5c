import ast
import graphlib
from pathlib import Path

import pytest
import weir
import weir.run

PACKAGE = Path(weir.__file__).parent
FILES = {".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"): path for path in PACKAGE.rglob("*.py")}
del FILES["weir"]  # It imports the others only on first access.

# The modules that the manual names, although the package exports nothing from them.
DOCUMENTED = ["frames", "local", "notifications", "requirements"]
# The top-level names by where they run. An area imports only itself and the earlier ones.
AREAS = [
    "_shared errors frames requirements",
    "_workflow declare kinds logical operators steps workflows",
    "_task __main__ callbacks causal embedding fitted gpu keys loop pretrained reduction replica reproducible runtime saving startup task "
    "training",
    "_client approval client cluster devcluster local notifications run schedules",
]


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


def imports(module):
    """Return the modules of the package that a module imports, also inside functions and under TYPE_CHECKING."""
    found = set()
    for node in ast.walk(ast.parse(FILES[module].read_bytes())):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{module}: relative import"
            for alias in node.names:
                submodule = f"{node.module}.{alias.name}"
                found.add(submodule if submodule in FILES else node.module)
    return found & FILES.keys()


def test_no_import_cycles():
    graphlib.TopologicalSorter({module: imports(module) for module in FILES}).prepare()


def test_top_level_has_only_public_modules():
    """Any other module belongs in the private package of its area."""
    public = {*weir._EXPORTS, *DOCUMENTED, "__init__", "__main__"}
    assert {path.stem for path in PACKAGE.glob("*.py")} == public - {"callbacks"}


def test_imports_go_down():
    level = {name: index for index, area in enumerate(AREAS) for name in area.split()}

    def level_of(module):
        return level[module.split(".")[1]]

    upward = {(module, imported) for module in FILES for imported in imports(module) if level_of(imported) > level_of(module)}
    # A workflow's methods submit it or run it locally. They import the client only when they are called.
    assert upward == {("weir.workflows", imported) for imported in ("weir.cluster", "weir.local", "weir.run")}


def test_a_step_does_not_load_the_client(python):
    loaded = python("-c", "import sys, weir.__main__, weir.saving, weir.steps; print(*sys.modules)").split()
    assert "weir._task.call" in loaded
    assert not [name for name in loaded if name.startswith("weir.") and name.split(".")[1] in AREAS[-1].split()]


def test_error_is_reported_although_the_script_has_replaced_print(python, tmp_path):
    script = tmp_path / "muted.py"
    script.write_text("import builtins\nbuiltins.print = lambda *_, **__: None\nraise ValueError('the cause')\n")
    assert "ValueError: the cause" in python("-m", "weir", script, fails=True)
