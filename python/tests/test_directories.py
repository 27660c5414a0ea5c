import pytest
from weir._client import submission
from weir._shared import directories
from weir.errors import NoTable


def test_images_are_hidden_only_by_a_table(tmp_path):
    (tmp_path / "cat").mkdir()
    (tmp_path / "cat/1.jpg").touch()
    (tmp_path / "LICENSE.txt").touch()
    assert tmp_path / "cat/1.jpg" in directories.record_files(tmp_path)
    (tmp_path / "labels.csv").touch()
    with pytest.warns(UserWarning, match="read as the table labels.csv, so images such as cat/1.jpg"):
        directories.files_of(tmp_path)


def test_parquet_without_an_extension_is_uploaded(tmp_path):
    for name, content in {"k=a/000_0": b"PAR1", "k=b/001_0": b"PAR1", "k=b/NOTES": b"text"}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(content)
    assert not directories.record_files(tmp_path)
    (tmp_path / "k=b/part.parquet").touch()
    assert [path.name for path in directories.all_files(tmp_path)] == ["000_0", "001_0", "NOTES", "part.parquet"]


def test_selection_from_a_delta_table_is_refused(tmp_path):
    for name in "_delta_log/0.json", "k=a/part-0.parquet":
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    assert len(submission._find_required(tmp_path)) == 2
    for name in "k=a", "*/*.parquet":
        with pytest.raises(NoTable, match="pass the whole table"):
            submission._find_required(tmp_path / name)
    for name, is_table in ("k=a/part-0.parquet", True), ("k=a", False):
        with pytest.warns(UserWarning, match="without its transaction log"):
            submission._find_required(tmp_path / name, is_table)
