package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonTableDirectoryIsReadCompletelyOrRejected(t *testing.T) {
	interpreter := python.With(t, "deltalake", "pandas", "pyarrow")
	command := exec.CommandContext(t.Context(), interpreter, "testdata/table_directories.py", t.TempDir())
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPythonImagesAreHiddenOnlyByATable(t *testing.T) {
	const script = `
import pathlib, sys, warnings
from weir import directories
root = pathlib.Path(sys.argv[1])
(root / "cat").mkdir()
(root / "cat/1.jpg").touch()
(root / "LICENSE.txt").touch()
assert root / "cat/1.jpg" in directories.record_files(root)
(root / "labels.csv").touch()
with warnings.catch_warnings(record=True) as caught:
    directories.files_of(root)
assert "read as the table labels.csv, so images such as cat/1.jpg" in str(caught[0].message)
`
	command := exec.CommandContext(t.Context(), python.With(t), "-c", script, t.TempDir())
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestPythonUploadsParquetWithoutAnExtension(t *testing.T) {
	const script = `
import pathlib, sys
from weir import directories
root = pathlib.Path(sys.argv[1])
for name, content in {"k=a/000_0": b"PAR1", "k=b/001_0": b"PAR1", "k=b/NOTES": b"text"}.items():
    (root / name).parent.mkdir(exist_ok=True)
    (root / name).write_bytes(content)
assert not directories.record_files(root)
(root / "k=b/part.parquet").touch()
assert [path.name for path in directories.all_files(root)] == ["000_0", "001_0", "part.parquet"]
`
	command := exec.CommandContext(t.Context(), python.With(t), "-c", script, t.TempDir())
	command.Env = append(command.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
