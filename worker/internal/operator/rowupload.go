package operator

import (
	"context"
	"fmt"
	"os"
	"path"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// rowUpload writes row files to a directory before their digest is verified. It replaces no file until then, because a
// registered version may be served from it. Such files wait on the disk.
type rowUpload struct {
	store blob.Store
	dir   string
	// holdsAll makes new files wait too, so that a wrong guess leaves nothing in the store.
	holdsAll bool

	mu      sync.Mutex // guards the following fields
	scratch *os.File   // nil until a file is held
	held    []heldFile
	size    int64
}

type heldFile struct {
	key           string
	offset, bytes int64
}

// put is safe for concurrent use.
func (u *rowUpload) put(ctx context.Context, name string, content []byte) error {
	key := path.Join(u.dir, name)
	if !u.holdsAll {
		created, err := u.store.Create(ctx, key, content)
		if created || err != nil {
			return err
		}
	}
	scratch, offset, err := u.reserve(key, int64(len(content)))
	if err == nil {
		_, err = scratch.WriteAt(content, offset)
	}
	if err != nil {
		return fmt.Errorf("copy the embedding rows to disk: %w", err)
	}
	return nil
}

func (u *rowUpload) reserve(key string, bytes int64) (scratch *os.File, offset int64, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.scratch == nil {
		if u.scratch, err = rowdisk.Scratch(""); err != nil {
			return nil, 0, err
		}
	}
	offset = u.size
	u.held, u.size = append(u.held, heldFile{key, offset, bytes}), offset+bytes
	return u.scratch, offset, nil
}

// commit writes the files that have waited. They depend only on the rows, so replacing existing ones is safe.
func (u *rowUpload) commit(ctx context.Context) error {
	return readahead.Each(ctx, len(u.held), func(i int) int64 { return u.held[i].bytes }, func(ctx context.Context, i int) error {
		content := make([]byte, u.held[i].bytes)
		if _, err := u.scratch.ReadAt(content, u.held[i].offset); err != nil {
			return err
		}
		return u.store.Put(ctx, u.held[i].key, content)
	})
}

func (u *rowUpload) close() {
	if u.scratch != nil {
		_ = u.scratch.Close() // Its content is no longer needed.
	}
}
