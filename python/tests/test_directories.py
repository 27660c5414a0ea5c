import pytest
from weir._shared import directories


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
