package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// __init__.py lists the public names twice, for type checkers and for run time. The lists must match, and importing the
// package must not load any submodule.
func TestExportsAreConsistentAndLazy(t *testing.T) {
	interpreter := python.System(t)
	command := exec.CommandContext(t.Context(), interpreter, "-c", `
import ast, sys
import weir

print(sorted(name for name in sys.modules if name.startswith("weir.") or name in ("torch", "pandas", "http.client")))
listed = {
    alias.name: node.module.removeprefix("weir.")
    for block in ast.parse(open("weir/__init__.py").read()).body if isinstance(block, ast.If)
    for node in block.body if isinstance(node, ast.ImportFrom) and node.module != "weir"
    for alias in node.names
}
print(sorted(set(listed.items()) ^ {(name, module) for module, names in weir._EXPORTS.items() for name in names.split()}))
import weir.run
print(callable(weir.run), callable(weir.train), weir.Run.__name__)
try:
    weir.trian
except AttributeError as error:
    print(error)
`)
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	out, err := command.CombinedOutput()
	if want := "[]\n[]\nTrue True Run\nmodule 'weir' has no attribute 'trian'\n"; err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
}

// TestPackageHasNoImportCycles counts every import, including those inside functions and under TYPE_CHECKING. The root
// module is exempt, because it imports the others only on first access.
func TestPackageHasNoImportCycles(t *testing.T) {
	out, ok := interpret(t, ".", "-c", `
import ast, graphlib
from pathlib import Path

files = {".".join(path.with_suffix("").parts).removesuffix(".__init__"): path for path in Path("weir").rglob("*.py")}
del files["weir"]

def imports(path):
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, f"{path}: relative import"
            yield node.module
            yield from (f"{node.module}.{alias.name}" for alias in node.names)

graphlib.TopologicalSorter({name: files.keys() & imports(path) for name, path in files.items()}).prepare()`)
	if !ok {
		t.Error(out)
	}
}

// The package loads its modules lazily, so a name that an older Python lacks fails only when its module is first used.
func TestPythonEveryModuleImports(t *testing.T) {
	command := exec.CommandContext(t.Context(), python.With(t, "numpy", "torch"), "-B", "-c", `
import importlib, pkgutil
import weir

for name in weir.__all__:
    getattr(weir, name)
for module in pkgutil.walk_packages(weir.__path__, "weir."):
    needs_framework = module.name in ("weir.callbacks.lightning", "weir.callbacks.trainer")
    if not needs_framework and not module.name.endswith("__main__"):
        importlib.import_module(module.name)`)
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The export uses private parts of PyTorch, which differ between its releases.
func TestPythonLinearModuleGetsAGraph(t *testing.T) {
	command := exec.CommandContext(t.Context(), python.With(t, "torch", "onnxruntime"), "-B", "-m", "testdata.linear_graph")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
