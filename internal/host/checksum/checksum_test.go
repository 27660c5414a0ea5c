package checksum

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSumIsCRC32C(t *testing.T) {
	if got := Of([]byte("123456789")); got != "e3069283-9" { // the check value of the algorithm
		t.Errorf("got %s", got)
	}
}

func TestSealTellsDamageFromAnEdit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	write := func(content string, modified int64) {
		if err := errors.Join(os.WriteFile(path, []byte(content), 0o600), os.Chtimes(path, time.Time{}, time.Unix(modified, 0))); err != nil {
			t.Fatal(err)
		}
	}
	write("a", 1)
	if err := unix.Setxattr(path, "user.probe", []byte("x"), 0); err != nil {
		t.Skipf("SKIPPED: the file system has no extended attributes: %v", err)
	}
	Seal(path)
	write("b", 2)
	if _, err := ReadFile(path); !errors.Is(err, ErrMismatch) {
		t.Errorf("a strict read after an edit: %v", err)
	}
	if err := CheckSeal(path); err != nil {
		t.Errorf("an edit: %v", err)
	}
	write("b", 1)
	if err := Unseal(path); !errors.Is(err, ErrMismatch) {
		t.Errorf("damage: %v", err)
	}
	write("a", 1)
	err := Unseal(path)
	write("b", 1)
	if err := errors.Join(err, CheckSeal(path)); err != nil {
		t.Errorf("a write of a database before a power failure: %v", err)
	}
}
