package blob

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"
)

func openWithFreeBytes(t *testing.T, free uint64) *directory {
	d, err := openDirectory(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	d.freeBytes = func(string) (uint64, bool) { return free, true }
	return d
}

func TestBlockCacheLeavesHeadroom(t *testing.T) {
	store := &Watched{Store: openWithFreeBytes(t, 35<<20)}
	if err := store.PutUnsynced(t.Context(), "decoded/default/file/0", []byte("x")); !errors.Is(err, errNoHeadroom) || store.BlockedReason() != "" {
		t.Errorf("a block got the error %v, and the store reports %q", err, store.BlockedReason())
	}
	if err := store.Put(t.Context(), "checkpoints/a", []byte("x")); err != nil {
		t.Error(err)
	}
}

func TestBlockCacheGivesWay(t *testing.T) {
	keys := []string{"decoded/README", "decoded/b/old/0", "decoded/b/old/1", "decoded/a/new/0", "decoded/a/new/1", "models/a/b/c"}
	for name, c := range map[string]struct {
		key      string
		failures int
		want     []string
	}{
		"the least recently used file goes first": {"checkpoints/a", 1, []string{"decoded/README", "decoded/a/new/0", "decoded/a/new/1", "models/a/b/c"}},
		"only blocks go":         {"checkpoints/a", 100, []string{"decoded/README", "models/a/b/c"}},
		"a block evicts nothing": {"decoded/a/next/0", 100, slices.Sorted(slices.Values(keys))},
	} {
		t.Run(name, func(t *testing.T) {
			d := openWithFreeBytes(t, 1<<40)
			for i, key := range keys {
				err := d.PutUnsynced(t.Context(), key, []byte("x"))
				if err := errors.Join(err, os.Chtimes(filepath.Join(d.root.Name(), key), time.Time{}, time.Unix(int64(i), 0))); err != nil {
					t.Fatal(err)
				}
			}
			attempts := 0
			err := d.withRoom(t.Context(), c.key, 1, func() error {
				attempts++
				if attempts <= c.failures {
					return syscall.ENOSPC
				}
				return nil
			})
			if (err == nil) != (c.failures == 1) {
				t.Errorf("got the error %v after %d attempts", err, attempts)
			}
			objects, err := d.List(t.Context(), "")
			var got []string
			for _, o := range objects {
				got = append(got, o.Key)
			}
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("the store has %v, %v; want %v", got, err, c.want)
			}
		})
	}
}
