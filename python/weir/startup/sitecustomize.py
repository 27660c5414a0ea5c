"""Makes a command import its uploaded code, lets an agent read its stacks and its globs, and makes a script reproducible.

The agent puts this directory first on PYTHONPATH.
Every interpreter that the command starts runs this file, so it imports little and also works on old versions of Python.
"""

import os
import sys


def _dump_stacks_on_signal() -> None:
    try:
        import faulthandler
        import signal

        # The handler is written in C, so it runs even while native code holds the GIL. Programs without a handler
        # ignore SIGURG.
        faulthandler.register(signal.SIGURG, os.open(os.environ["WEIR_STACKS"], os.O_WRONLY | os.O_APPEND), all_threads=True)
    except (ImportError, KeyError, OSError):
        pass  # The agent then reports the state of the process without a stack.


def _import_from_upload() -> None:
    if os.environ.get("WEIR_CODE") and sys.version_info >= (3, 8):
        __import__("weir_editable").install(os.environ["WEIR_CODE"])  # It is stored next to this file.


def _report_searches() -> None:
    if os.environ.get("WEIR_SEARCHES") and os.environ.get("WEIR_CODE") and sys.version_info >= (3, 8):
        __import__("weir_searches").install(os.environ["WEIR_CODE"], os.environ["WEIR_SEARCHES"])  # It is stored next to this file.


def _make_reproducible() -> None:
    if os.environ.get("WEIR_JOURNAL") and sys.version_info >= (3, 10):
        from weir.reproducible import startup

        startup.install()


def _import_shadowed_module() -> None:
    """Import the sitecustomize module that the interpreter would have found without this one."""
    here = os.path.dirname(os.path.abspath(__file__))  # noqa: PTH100, PTH120
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry) != here]  # noqa: PTH100
    this = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
        sys.modules[__name__] = this  # The import system expects an entry.


_dump_stacks_on_signal()
_import_from_upload()
_report_searches()
_import_shadowed_module()
_make_reproducible()
