import importlib
import pkgutil

import weir


def test_every_module_imports():
    """The package loads its modules lazily, so a name that an older Python lacks fails only when its module is first used."""
    for name in weir.__all__:
        getattr(weir, name)
    for module in pkgutil.walk_packages(weir.__path__, "weir."):
        needs_framework = module.name in ("weir.callbacks.lightning", "weir.callbacks.trainer", "weir.reproducible.trainer")
        if not needs_framework and not module.name.endswith(("__main__", "sitecustomize")):
            importlib.import_module(module.name)
