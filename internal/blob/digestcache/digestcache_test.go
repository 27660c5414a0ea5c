package digestcache

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

type localFile struct{ *os.File }

func (localFile) Size() int64 { return MinBytes }

func TestEntryAppliesOnlyToTheUnchangedFile(t *testing.T) {
	path, digest, modified := filepath.Join(t.TempDir(), "day.csv"), cas.Digest(nil), time.Unix(1e9, 0)
	write := func() {
		time.Sleep(20 * time.Millisecond) // longer than a tick of the file system's clock
		if err := os.WriteFile(path, make([]byte, MinBytes), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, modified, modified); err != nil {
			t.Fatal(err)
		}
	}
	write()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	// visit checks the entry at some time after the last write, and saves it.
	visit := func(when string, delay time.Duration, want string) {
		at := time.Now().Add(delay)
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(at))
			e := Find(t.Context(), store, path, localFile{file})
			if e.Digest != want {
				t.Errorf("%s: got the digest %q, want %q", when, e.Digest, want)
			}
			e.Save(t.Context(), digest)
		})
	}
	visit("at first", 0, "")
	visit("after it was hashed while it was new", time.Hour, "")
	visit("after it was hashed again", time.Hour, digest)
	write()
	visit("after a change that kept its size and modification time", time.Hour, "")
}
