from weir._client import codefiles


def test_bytecode_is_excluded_from_code(tmp_path):
    """Running the code creates __pycache__. Uploading it would change the code's digest with every submission."""
    for name in "flats.py", "lib/sizes.py", "__pycache__/flats.cpython-311.pyc", "lib/__pycache__/sizes.cpython-311.pyc":
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch()
    assert sorted(codefiles.list_files(tmp_path)) == ["flats.py", "lib/sizes.py"]
