import importlib
import pkgutil

import weir

NEED_A_FRAMEWORK = ("weir.callbacks.lightning", "weir.callbacks.trainer", "weir.reproducible.trainer", "weir.runtime.pretrained.")


def test_every_module_imports():
    """The package loads its modules lazily, so a name that an older Python lacks fails only when its module is first used."""
    for name in weir.__all__:
        getattr(weir, name)
    for module in pkgutil.walk_packages(weir.__path__, "weir."):
        if not module.name.startswith(NEED_A_FRAMEWORK) and not module.name.endswith(("__main__", "sitecustomize")):
            importlib.import_module(module.name)
