package operator

import (
	"context"
	"fmt"
	"os"
	"path"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/rowfile"
	"github.com/weir-ml/weir/model/rowfile/rowdisk"
)

// rowUpload writes row files to a directory before their digest is verified. It replaces no file until then, because a
// registered version may be served from it. Such files are staged: on the disk of a single process, and otherwise beside the
// workers' parts, where they outlive their writer (RW3). It is safe for concurrent use.
type rowUpload struct {
	store   blob.Store
	workers *workers
	dir     string
	// holdsAll stages new files too, so that a wrong guess leaves nothing in the directory.
	holdsAll bool

	mu      sync.Mutex // guards the following fields
	scratch *os.File   // nil until a file is staged on the disk
	offsets map[rowfile.Stored]int64
	size    int64
}

// heldFile is a staged file that waits for the commit.
type heldFile struct {
	Name    string
	Content rowfile.Stored
}

// put writes a file, or stages it and returns it.
func (u *rowUpload) put(ctx context.Context, file heldFile, content []byte) (*heldFile, error) {
	if !u.holdsAll {
		created, err := u.store.Create(ctx, path.Join(u.dir, file.Name), content)
		if created || err != nil {
			return nil, err
		}
	}
	return &file, u.stage(ctx, file.Content, content)
}

// stage keeps content under its hash, so that no attempt overwrites what another has staged.
func (u *rowUpload) stage(ctx context.Context, id rowfile.Stored, content []byte) error {
	if u.workers != nil {
		_, err := u.store.Create(ctx, u.stagedKey(id), content)
		return err
	}
	scratch, offset, err := u.locate(id)
	if err == nil {
		_, err = scratch.WriteAt(content, offset)
	}
	if err != nil {
		return fmt.Errorf("copy the embedding rows to disk: %w", err)
	}
	return nil
}

func (u *rowUpload) stagedKey(id rowfile.Stored) string {
	return path.Join(u.workers.dir, "rows", id.SHA256)
}

// locate returns the place of a staged file on the disk, which the first call reserves.
func (u *rowUpload) locate(id rowfile.Stored) (scratch *os.File, offset int64, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.scratch == nil {
		if u.scratch, err = rowdisk.Scratch(""); err != nil {
			return nil, 0, err
		}
		u.offsets = make(map[rowfile.Stored]int64)
	}
	if _, ok := u.offsets[id]; !ok {
		u.offsets[id] = u.size
		u.size += id.Bytes
	}
	return u.scratch, u.offsets[id], nil
}

// readStaged passes staged files to use, concurrently.
func (u *rowUpload) readStaged(ctx context.Context, ids []rowfile.Stored, use func(ctx context.Context, i int, content []byte) error) error {
	return readahead.Each(ctx, len(ids), func(i int) int64 { return ids[i].Bytes }, func(ctx context.Context, i int) error {
		content, err := u.getStaged(ctx, ids[i])
		if err != nil {
			return err
		}
		return use(ctx, i, content)
	})
}

func (u *rowUpload) getStaged(ctx context.Context, id rowfile.Stored) ([]byte, error) {
	if u.workers != nil {
		return u.store.Get(ctx, u.stagedKey(id), id.Bytes)
	}
	scratch, offset, err := u.locate(id)
	if err != nil {
		return nil, err
	}
	content := make([]byte, id.Bytes)
	_, err = scratch.ReadAt(content, offset)
	return content, err
}

// commit writes the files that have waited. They depend only on the rows, so replacing existing ones is safe. It is the last pass
// of the workers, which has no results.
func (u *rowUpload) commit(ctx context.Context, held []heldFile) error {
	p := pass[bool]{segments: u.workers.size(), partBatches: 1}
	p.compute = func(ctx context.Context, segment int, _ func(int) bool, _ func(bool) error) (int, error) {
		share := held[segment*len(held)/p.segments : (segment+1)*len(held)/p.segments]
		var ids []rowfile.Stored
		for _, file := range share {
			ids = append(ids, file.Content)
		}
		return 0, u.readStaged(ctx, ids, func(ctx context.Context, i int, content []byte) error {
			return u.store.Put(ctx, path.Join(u.dir, share[i].Name), content)
		})
	}
	return p.run(ctx, u.workers)
}

func (u *rowUpload) close() {
	if u.scratch != nil {
		_ = u.scratch.Close() // Its content is no longer needed.
	}
}
