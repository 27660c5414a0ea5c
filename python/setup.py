"""Add the weir binary to the wheel.

WEIR_BINARY selects the binary: the path of one that is already built, or "none" for the client alone. By default it is
built with Go.
"""

import os
import shutil
import struct
import subprocess
import sys
import tempfile
from pathlib import Path

from setuptools import setup
from setuptools.command.bdist_wheel import bdist_wheel
from setuptools.command.install_scripts import install_scripts

HERE = Path(__file__).resolve().parent
CLIENT_ONLY = "to install only the Python client, set WEIR_BINARY=none"

# Platform tags by the machine type in the binary's header. The Linux binary is static, so it runs with glibc and musl.
# The macOS version is the oldest that Go supports.
ELF_TAGS = {
    machine: f"manylinux_2_17_{name}.manylinux2014_{name}.musllinux_1_1_{name}" for machine, name in {62: "x86_64", 183: "aarch64"}.items()
}
MACH_O_TAGS = {0x01000007: "macosx_12_0_x86_64", 0x0100000C: "macosx_12_0_arm64"}

# A build directory that is shared between builds could put one platform's files into another's wheel.
scratch = tempfile.TemporaryDirectory(prefix="weir-build-")


def find_binary() -> Path | None:
    """Return the binary for the wheel, or None for the client alone."""
    given = os.environ.get("WEIR_BINARY", "")
    if given == "none":
        return None
    if given:
        if not (Path(given).is_absolute() and Path(given).is_file()):  # pip changes the working directory.
            sys.exit(f"WEIR_BINARY: {given} is not the absolute path of a file")
        return Path(given)
    if sys.platform not in ("linux", "darwin") or not (HERE.parent / "cmd" / "weir").is_dir():
        return None  # The binary does not support this system, or this is a source distribution, which has no Go code.
    if not shutil.which("go"):
        sys.exit(f"weir: building the binary from source needs Go; install it from https://go.dev/dl/, or install a wheel; {CLIENT_ONLY}")
    binary = Path(scratch.name, "weir")
    command = ["go", "build", "-ldflags", "-s -w", "-o", str(binary), "./cmd/weir"]
    # With the flags of make, the build reuses the packages that `make quickstart` has compiled.
    flags = subprocess.check_output(["sh", "tools/goflags"], cwd=HERE.parent, text=True).strip()
    if subprocess.run(command, cwd=HERE.parent, env={**os.environ, "CGO_ENABLED": "0", "GOFLAGS": flags}, check=False).returncode != 0:
        sys.exit(f"weir: 'go build' failed; see its output above; {CLIENT_ONLY}")
    return binary


def platform_tag(binary: Path) -> str:
    """Return the wheel tag of the platform that a binary was built for, which need not be this one."""
    with binary.open("rb") as file:
        header = file.read(20).ljust(20, b"\0")
    if header.startswith(b"\x7fELF") and (tag := ELF_TAGS.get(struct.unpack_from("<H", header, 18)[0])):
        return tag
    if header.startswith(b"\xcf\xfa\xed\xfe") and (tag := MACH_O_TAGS.get(struct.unpack_from("<I", header, 4)[0])):
        return tag
    sys.exit(f"{binary}: not a binary for Linux or macOS on amd64 or arm64; {CLIENT_ONLY}")


class Wheel(bdist_wheel):
    binary: Path | None = None  # Set only by run, so that metadata and editable installations need no Go.

    def run(self) -> None:
        Wheel.binary = find_binary()
        super().run()

    def get_tag(self) -> tuple[str, str, str]:
        return "py3", "none", platform_tag(self.binary) if self.binary else "any"


class Scripts(install_scripts):
    """Install the binary as the script `weir`, so that no interpreter starts in front of it."""

    def run(self) -> None:
        super().run()
        if Wheel.binary:
            target = Path(self.install_dir, "weir")
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(Wheel.binary, target)
            target.chmod(0o755)


with scratch:
    setup(cmdclass={"bdist_wheel": Wheel, "install_scripts": Scripts}, options={"build": {"build_base": scratch.name}})
