"""Build the stand-in for this interpreter's PyTorch, unless it is cached, and print the directory to put on PYTHONPATH."""

import fcntl
import hashlib
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

SOURCE = Path(__file__).resolve().parent / "device"
CACHE = SOURCE.parents[2] / ".tools" / "cuda"


def compiler_command(torch: Path) -> list[str]:
    command = ["g++", "-std=c++20", "-w", "-shared", "-fPIC", str(SOURCE / "fakecuda.cpp")]
    for root in (torch, sys.prefix):  # A wheel contains its headers and libraries. Conda installs them in the prefix.
        command += [f"-I{root}/include", f"-L{root}/lib", f"-Wl,-rpath,{root}/lib"]
    return [*command, "-lc10", "-ltorch_cpu"]


def build() -> Path:
    torch = Path(find_spec("torch").origin).parent  # Importing it would take seconds.
    command = compiler_command(torch)
    contents = [path.read_bytes() for path in (torch / "version.py", SOURCE / "fakecuda.cpp", SOURCE / "sitecustomize.py")]
    directory = CACHE / hashlib.sha256(repr((command, contents)).encode()).hexdigest()[:16]
    directory.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Parallel tests wait for one build.
        if not (directory / "fakecuda.so").exists():
            shutil.copy(SOURCE / "sitecustomize.py", directory)
            subprocess.run([*command, "-o", directory / "unfinished"], check=True)
            (directory / "unfinished").rename(directory / "fakecuda.so")
    return directory


if __name__ == "__main__":
    print(build())
