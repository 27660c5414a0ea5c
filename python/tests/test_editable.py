"""Editable installs, as setuptools writes them, are imported from the uploaded code."""

import shutil
import subprocess
import sysconfig
import venv
from pathlib import Path

import pytest
import weir

STARTUP = Path(weir.__file__).with_name("startup")


def write(directory, files):
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


class Project:
    """A working copy of the package lab, its upload, and an environment in which it is installed."""

    def __init__(self, root, mechanism):
        self.root, self.copy, self.upload = root, root / "project", root / "upload"
        write(self.copy, {"pyproject.toml": '[project]\nname = "lab"', "src/lab/__init__.py": "", "src/lab/net.py": "print('uploaded')"})
        shutil.copytree(self.copy, self.upload)
        write(self.copy, {"src/lab/net.py": "print('edited')"})
        venv.create(root / "venv", symlinks=True)
        site = Path(sysconfig.get_path("purelib", "posix_prefix", {"base": str(root / "venv")}))
        if mechanism == "path":
            write(site, {"lab.pth": str(self.copy / "src")})
        else:
            template = pytest.importorskip("setuptools.command.editable_wheel")._finder_template
            finder = template("lab", {"lab": str(self.copy / "src/lab")}, {})
            write(site, {"__editable___lab_finder.py": finder, "lab.pth": "import __editable___lab_finder as f; f.install()"})

    def run(self, *arguments):
        """Return the output of a step, and the modules that it reported."""
        report = self.root / "report"
        report.write_text("")
        environment = {"PYTHONPATH": str(STARTUP), "WEIR_CODE": str(self.upload), "WEIR_WORKING_COPIES": str(report)}
        output = subprocess.check_output([self.root / "venv/bin/python", "-B", *arguments], cwd=self.upload, env=environment, text=True)
        return output.strip(), [line.split("\t")[0] for line in report.read_text().splitlines()]


@pytest.fixture(params=["path", "finder"])
def project(request, tmp_path):
    return Project(tmp_path, request.param)


@pytest.mark.parametrize("is_namespace", [False, True])
def test_the_working_copy_may_be_edited_and_deleted(project, is_namespace):
    if is_namespace:
        (project.copy / "src/lab/__init__.py").unlink()
        (project.upload / "src/lab/__init__.py").unlink()
    write(project.copy, {"src/lab/added.py": ""})
    assert project.run("-m", "lab.net") == ("uploaded", [])
    shutil.rmtree(project.copy)
    assert project.run("-m", "lab.net") == ("uploaded", [])


def test_an_omitted_module_comes_from_the_working_copy(project):
    write(project.copy, {"src/lab/_version.py": ""})
    assert project.run("-c", "from lab import _version, net") == ("uploaded", ["lab._version"])


def test_a_package_with_omitted_native_code_is_not_split(project):
    write(project.copy, {"src/lab/kernels.so": ""})
    assert project.run("-m", "lab.net") == ("edited", ["lab"])


def test_a_package_outside_the_upload_is_reported_only_if_it_is_imported(project):
    shutil.rmtree(project.upload / "src")
    assert project.run("-c", "import json") == ("", [])
    assert project.run("-m", "lab.net") == ("edited", ["lab"])


def test_another_project_with_the_same_layout_is_not_a_copy(project):
    write(project.upload, {"pyproject.toml": '[project]\nname = "other"'})
    assert project.run("-m", "lab.net") == ("edited", ["lab"])


@pytest.mark.parametrize("entry", [["-m", "lab.train"], ["scripts/train.py"]])
def test_a_repository_runs_without_an_install(entry, python, tmp_path):
    script = "import sys, lab, flat; print(__name__, sys.argv[1:])"
    write(tmp_path, {"src/lab/__init__.py": "", "flat.py": "", "src/lab/train.py": script, "scripts/train.py": script})
    assert python("-m", "weir", "--repository", *entry, "-m", "a=1") == "__main__ ['-m', 'a=1']\n"
