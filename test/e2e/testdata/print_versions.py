"""Prints the versions of Python and of the packages that the tutorials use."""

import platform
from importlib.metadata import version

print(f"Python {platform.python_version()}", *(f"{name} {version(name)}" for name in ("torch", "numpy", "pandas")), sep=", ")
