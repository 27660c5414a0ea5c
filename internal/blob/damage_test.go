package blob

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/host/checksum"
)

// withChecksums runs a test on an object with each way to store its checksum.
func withChecksums(t *testing.T, test func(t *testing.T, d *directory, path string)) {
	for name, attach := range map[string]func(*os.File, checksum.Sum) error{
		"attribute": checksum.Attach, "sidecar": func(*os.File, checksum.Sum) error { return errors.ErrUnsupported },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			d, err := openDirectory(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			d.attach = attach
			_, err = d.Create(t.Context(), "key", []byte("offset: 20"))
			if _, touchErr := d.Touch(t.Context(), "key"); err != nil || touchErr != nil {
				t.Fatal(err, touchErr)
			}
			test(t, d, filepath.Join(dir, "key"))
		})
	}
}

func TestEveryReadNoticesDamage(t *testing.T) {
	withChecksums(t, func(t *testing.T, d *directory, path string) {
		before, _ := d.Stat(t.Context(), "key")
		for _, content := range []string{"offset: 60", "offset: 2", "offset: 200", ""} {
			if err := errors.Join(os.WriteFile(path, []byte(content), 0), os.Chtimes(path, time.Time{}, before.Modified)); err != nil {
				t.Fatal(err)
			}
			got, err := d.Get(t.Context(), "key", 100)
			if remains, _ := Salvage(got, err); got != nil || !IsOriginal(err, []byte("offset: 20")) || string(remains) != content {
				t.Errorf("Get of %q: %q, %v", content, got, err)
			}
			stream, size, err := d.Stream(t.Context(), "key", 100)
			if err == nil {
				_, err = io.ReadFull(stream, make([]byte, size))
				stream.Close()
			}
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("Stream of %q: %v", content, err)
			}
		}
	})
}

func TestObjectThatAnEarlierReleaseReplacedIsUnchecked(t *testing.T) {
	withChecksums(t, func(t *testing.T, d *directory, path string) {
		if isChecked, err := Verify(t.Context(), d, "key"); !isChecked || err != nil {
			t.Errorf("before: %v, %v", isChecked, err)
		}
		if err := errors.Join(os.WriteFile(path+"~", []byte("offset: 60"), 0o600), os.Rename(path+"~", path)); err != nil {
			t.Fatal(err)
		}
		if isChecked, err := Verify(t.Context(), d, "key"); isChecked || err != nil {
			t.Errorf("after: %v, %v", isChecked, err)
		}
	})
}
