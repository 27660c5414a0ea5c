package python_test

import (
	"os/exec"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

func TestPythonFindsTheAuthorityInAPrintedToken(t *testing.T) {
	program := exec.Command(python.With(t, "numpy"), "-c", `
from weir import tls
digest = "a" * tls.DIGEST_LENGTH
assert tls.authority(digest + ".id.secret@10.0.0.1:7070") == digest`)
	program.Env = append(program.Environ(), "PYTHONPATH=.", "PYTHONDONTWRITEBYTECODE=1")
	if out, err := program.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
