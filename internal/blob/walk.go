package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
)

// Walker is a Store that can list objects without holding the listing in memory. It is separate from Store so that
// existing implementations keep compiling. A type that wraps a Store should forward to the function Walk.
type Walker interface {
	// Walk implements the function Walk.
	Walk(ctx context.Context, prefix string, visit func(Object) error) error
}

// Walk calls visit for each object whose key begins with prefix, and stops at the first error, which it returns. The
// objects below any one directory are visited consecutively; the order is otherwise unspecified. visit may use the
// store and delete objects. An object that is written or deleted during the walk may or may not be visited; every
// other one is visited exactly once.
//
// Memory use is independent of the number of objects if store is a Walker. Otherwise Walk falls back to List.
func Walk(ctx context.Context, store Store, prefix string, visit func(Object) error) error {
	if walker, ok := store.(Walker); ok {
		return walker.Walk(ctx, prefix, visit)
	}
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := visit(object); err != nil {
			return err
		}
	}
	return nil
}

// WalkBatches is like Walk, but visits 1 to BatchKeys objects at a time. visit may modify the batch, but not retain it.
func WalkBatches(ctx context.Context, store Store, prefix string, visit func(batch []Object) error) error {
	var batch []Object
	err := Walk(ctx, store, prefix, func(o Object) error {
		batch = append(batch, o)
		if len(batch) < BatchKeys {
			return nil
		}
		full := batch
		batch = batch[:0]
		return visit(full)
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return visit(batch)
}

// Walk implements Walker.
func (w *Watched) Walk(ctx context.Context, prefix string, visit func(Object) error) error {
	return Walk(ctx, w.Store, prefix, visit)
}

func (s prefixStore) Walk(ctx context.Context, prefix string, visit func(Object) error) error {
	return Walk(ctx, s.store, s.prefix+prefix, func(o Object) error {
		o.Key = strings.TrimPrefix(o.Key, s.prefix)
		return visit(o)
	})
}

// entriesPerRead is how many entries of a directory are in memory at a time.
const entriesPerRead = 512

func (d *directory) Walk(ctx context.Context, prefix string, visit func(Object) error) error {
	if err := CheckPrefix(prefix); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	root := "."
	if end := strings.LastIndexByte(prefix, '/'); end > 0 {
		root = prefix[:end]
	}
	return d.walk(ctx, root, prefix, visit)
}

// walk visits a directory in file system order, because sorting would need all of its entries in memory.
func (d *directory) walk(ctx context.Context, dir, prefix string, visit func(Object) error) error {
	// listError wraps err, ignoring io.EOF and files that were deleted during the walk.
	listError := func(err error) error {
		if err == io.EOF || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return fmt.Errorf("blob: list %q: %w", prefix, err)
	}
	file, err := d.root.Open(dir)
	if err != nil {
		return listError(err)
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil {
		return listError(err)
	} else if !info.IsDir() {
		return nil // The prefix treats an object as a directory, so nothing matches.
	}
	for {
		entries, readErr := file.ReadDir(entriesPerRead)
		for _, entry := range entries {
			if err := ctx.Err(); err != nil {
				return err
			}
			key := path.Join(dir, entry.Name())
			if !strings.HasPrefix(key, prefix) || CheckKey(key) != nil {
				continue
			}
			switch info, statErr := entry.Info(); {
			case statErr != nil:
				err = listError(statErr)
			case info.IsDir():
				err = d.walk(ctx, key, prefix, visit)
			case info.Mode().IsRegular():
				err = visit(Object{Key: key, Bytes: info.Size(), Modified: info.ModTime()})
			}
			if err != nil {
				return err
			}
		}
		if readErr != nil {
			return listError(readErr)
		}
	}
}

// Stater is a Store that can look up one object faster than by listing.
type Stater interface {
	// Stat implements the function Stat.
	Stat(ctx context.Context, key string) (Object, error)
}

// Stat returns the size and modification time of an object, or ErrNotFound.
func Stat(ctx context.Context, store Store, key string) (Object, error) {
	if err := check(ctx, key); err != nil {
		return Object{}, err
	}
	if stater, ok := store.(Stater); ok {
		return stater.Stat(ctx, key)
	}
	objects, err := store.List(ctx, key)
	if err != nil {
		return Object{}, err
	}
	if len(objects) == 0 || objects[0].Key != key {
		return Object{}, fmt.Errorf("blob: stat %s: %w", key, ErrNotFound)
	}
	return objects[0], nil
}

// Stat implements Stater.
func (w *Watched) Stat(ctx context.Context, key string) (Object, error) {
	return Stat(ctx, w.Store, key)
}

func (d *directory) Stat(_ context.Context, key string) (Object, error) {
	info, err := d.root.Lstat(key)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
		err = ErrNotFound
	}
	if err != nil {
		return Object{}, fmt.Errorf("blob: stat %s: %w", key, err)
	}
	return Object{Key: key, Bytes: info.Size(), Modified: info.ModTime()}, nil
}

func (m *memory) Stat(_ context.Context, key string) (Object, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	object, exists := m.objects[key]
	if !exists {
		return Object{}, fmt.Errorf("blob: stat %s: %w", key, ErrNotFound)
	}
	return Object{Key: key, Bytes: int64(len(object.content)), Modified: object.modified}, nil
}
