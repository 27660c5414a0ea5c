"""A command reports its globs, relative to its uploaded code."""

import subprocess
import sys
from pathlib import Path

import weir

SCRIPT = """
import glob, os, pathlib
glob.glob("data/*.csv")
glob.glob(os.path.abspath("data/*.csv"))
glob.glob("*.tsv", root_dir="days")
glob.glob("/elsewhere/*.csv")
list(pathlib.Path("images").rglob("*.png"))
os.chdir("src")
list(pathlib.Path("../data").glob("*.parquet"))
"""


def test_globs_below_the_code_are_reported(tmp_path):
    (tmp_path / "code/src").mkdir(parents=True)
    report = tmp_path / "report"
    startup = Path(weir.__file__).with_name("startup")
    environment = {"PYTHONPATH": str(startup), "WEIR_CODE": str(tmp_path / "code"), "WEIR_SEARCHES": str(report)}
    subprocess.run([sys.executable, "-B", "-c", SCRIPT], cwd=tmp_path / "code", env=environment, check=True)
    assert report.read_text().split() == ["data/*.csv", "days/*.tsv", "images/**/*.png", "data/*.parquet"]
