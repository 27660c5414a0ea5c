"""Prints the installed packages as importlib.metadata finds them, in the form of 'weir run show --packages'."""

import importlib.metadata
import os
import re
import sys

# A test that builds the wheel leaves metadata in the source tree, which is not on the path of a step.
sys.path.remove(os.environ["PYTHONPATH"])

versions: dict[str, str] = {}
for found in importlib.metadata.distributions():
    versions.setdefault(re.sub(r"[-_.]+", "-", found.metadata["Name"]).lower(), found.version)
for name, version in sorted(versions.items()):
    print(name, version)
