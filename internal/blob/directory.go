package blob

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// scratch is the folder of files that are being written. No key can name it: '~' is not in the grammar.
const scratch = "~writing"

// directory keeps each object in a file of the same path below its root.
//
// A file gets its final name only when it is complete and flushed, and no reader or other writer ever sees another. All
// access goes through os.Root, so that not even a symbolic link leads out of the directory.
type directory struct {
	root *os.Root
	// settled holds the folders whose own entries are known to be on disk, so that they are flushed once and not for
	// every object. Whoever makes a folder anew takes it out: an empty one goes with its last object.
	settled sync.Map // path → struct{}
}

func openDirectory(ctx context.Context, dir string) (*directory, error) {
	if err := makeRoot(path.Clean(dir)); err != nil {
		return nil, fmt.Errorf("blob: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("blob: %w", err)
	}
	d := &directory{root: root}
	if err := d.sweep(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("blob: clean %s: %w", path.Join(dir, scratch), err), root.Close())
	}
	return d, nil
}

// makeRoot makes the root directory and what is missing above it, each entry flushed before anything is built on it.
func makeRoot(dir string) error {
	err := os.Mkdir(dir, 0o750)
	if errors.Is(err, fs.ErrNotExist) && dir != "/" {
		if err := makeRoot(path.Dir(dir)); err != nil {
			return err
		}
		err = os.Mkdir(dir, 0o750)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return atomicfile.SyncFolder(path.Dir(dir))
}

func (d *directory) Put(ctx context.Context, key string, content []byte) error {
	return d.replace(ctx, key, content, true)
}

func (d *directory) PutUnsynced(ctx context.Context, key string, content []byte) error {
	return d.replace(ctx, key, content, false)
}

func (d *directory) replace(ctx context.Context, key string, content []byte, sync bool) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	err := d.write(ctx, content, sync, func(temporary string) error {
		return d.inFolder(path.Dir(key), func() error { return d.root.Rename(temporary, key) })
	})
	if err == nil && sync {
		err = d.settle(path.Dir(key))
	}
	if err != nil {
		return fmt.Errorf("blob: write %s: %w", key, err)
	}
	return nil
}

func (d *directory) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if err := check(ctx, key); err != nil {
		return false, err
	}
	// A look first saves writing what is there already, as chunks of checkpoints often are.
	created := false
	_, err := d.root.Stat(key)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.write(ctx, content, true, func(temporary string) error {
			return d.inFolder(path.Dir(key), func() error { return d.root.Link(temporary, key) })
		})
		created = err == nil
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		// Also for an object that was there: whoever wrote it may not have flushed the folder yet.
		err = d.settle(path.Dir(key))
	}
	if err != nil {
		return false, fmt.Errorf("blob: create %s: %w", key, err)
	}
	return created, nil
}

func (d *directory) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	if err := check(ctx, key); err != nil {
		return nil, err
	}
	file, err := d.root.Open(key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("blob: read %s: %w", key, ErrNotFound)
	}
	if err != nil {
		return nil, fmt.Errorf("blob: read %s: %w", key, err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("blob: read %s: %w", key, err)
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("blob: read %s: %w", key, ErrNotFound)
	}
	if info.Size() > limit {
		return nil, errTooLarge(key, info.Size(), limit)
	}
	content := Room(info.Size())
	if _, err := io.ReadFull(file, content); err != nil {
		return nil, fmt.Errorf("blob: read %s: %w", key, err)
	}
	return content, nil
}

func (d *directory) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := CheckPrefix(prefix); err != nil {
		return nil, err
	}
	// All matches lie below the last whole folder of the prefix.
	top := "."
	if end := strings.LastIndexByte(prefix, '/'); end > 0 {
		top = prefix[:end]
	}
	var objects []Object
	err := fs.WalkDir(d.root.FS(), top, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // nothing there, or deleted while we look
		case err != nil:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case entry.IsDir():
			if name == scratch || name != top && !strings.HasPrefix(name+"/", prefix) {
				return fs.SkipDir
			}
			return nil
		case !strings.HasPrefix(name, prefix) || !entry.Type().IsRegular() || CheckKey(name) != nil:
			return nil
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		objects = append(objects, Object{Key: name, Bytes: info.Size(), Modified: info.ModTime()})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("blob: list %q: %w", prefix, err)
	}
	// The walk sorts each folder, which puts "a/b" before "a-b".
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Key, b.Key) })
	return objects, nil
}

func (d *directory) Touch(ctx context.Context, key string) (bool, error) {
	if err := check(ctx, key); err != nil {
		return false, err
	}
	now := time.Now()
	err := d.root.Chtimes(key, now, now)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil { // As in Create: whoever wrote it may not have flushed the folder yet.
		err = d.settle(path.Dir(key))
	}
	if err != nil {
		return false, fmt.Errorf("blob: touch %s: %w", key, err)
	}
	return true, nil
}

func (d *directory) Delete(ctx context.Context, key string) error {
	if err := check(ctx, key); err != nil {
		return err
	}
	if err := d.root.Remove(key); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("blob: delete %s: %w", key, err)
	}
	// Folders that are empty now go too. The first one that holds something refuses.
	for folder := path.Dir(key); folder != "." && d.root.Remove(folder) == nil; folder = path.Dir(folder) {
	}
	return nil
}

// inFolder calls publish when a folder is there, and again if somebody deletes the folder's last object meanwhile.
func (d *directory) inFolder(folder string, publish func() error) error {
	const maxTries = 100
	for try := 1; ; try++ {
		if _, err := d.root.Stat(folder); errors.Is(err, fs.ErrNotExist) {
			for f := folder; f != "."; f = path.Dir(f) {
				d.settled.Delete(f)
			}
		}
		err := d.root.MkdirAll(folder, 0o750)
		if try < maxTries && (errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist)) {
			continue // One of the folders came or went in the middle.
		}
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create the directory: %v", err) // Not %w: it would say that the object exists.
		} else if err != nil {
			return err
		}
		if err = publish(); !errors.Is(err, fs.ErrNotExist) || try >= maxTries {
			return err
		}
	}
}

func (d *directory) Close() error { return d.root.Close() }

// write makes a temporary file with the content and calls publish with its name, to give it the final one.
func (d *directory) write(ctx context.Context, content []byte, sync bool, publish func(temporary string) error) (err error) {
	endTurn := turnsOf(ctx).Take()
	file, name, err := d.temporary()
	if err != nil {
		endTurn()
		return err
	}
	defer func() {
		// After a rename there is nothing left to remove.
		if removeErr := d.root.Remove(name); !errors.Is(removeErr, fs.ErrNotExist) {
			err = errors.Join(err, removeErr)
		}
		err = errors.Join(err, file.Close())
	}()
	if sync && len(content) >= allocateFrom {
		err = atomicfile.Allocate(file, int64(len(content)))
	}
	if err == nil {
		_, err = file.Write(content)
	}
	endTurn()
	if err != nil {
		return err
	}
	if sync {
		if err := file.Sync(); err != nil {
			return err
		}
	}
	return publish(name)
}

// allocateFrom is the size from which a file gets its place on the disk before its content: flushing it then takes less.
const allocateFrom = 256 << 10

// temporary makes an empty file in the scratch folder. It is locked as long as it is open, so that sweep can tell a write
// in progress from what a dead process left.
func (d *directory) temporary() (*os.File, string, error) {
	for {
		name := path.Join(scratch, rand.Text())
		file, err := d.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o640)
		if err != nil {
			return nil, "", err
		}
		if err := lock(file, syscall.LOCK_EX); err != nil {
			return nil, "", errors.Join(err, d.root.Remove(name), file.Close())
		}
		// A sweep between the two calls took the file for a dead one.
		if _, err := d.root.Stat(name); err == nil {
			return file, name, nil
		}
		if err := file.Close(); err != nil {
			return nil, "", err
		}
	}
}

// sweep removes the temporary files of processes that died.
func (d *directory) sweep(ctx context.Context) error {
	if err := d.root.MkdirAll(scratch, 0o750); err != nil {
		return err
	}
	entries, err := fs.ReadDir(d.root.FS(), scratch)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		name := path.Join(scratch, entry.Name())
		file, err := d.root.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if lock(file, syscall.LOCK_EX|syscall.LOCK_NB) == nil {
			err = d.root.Remove(name)
		}
		if err := errors.Join(err, file.Close()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func lock(file *os.File, how int) error {
	for {
		if err := syscall.Flock(int(file.Fd()), how); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// settle flushes a folder after a change in it, and the entries of the folders above it unless that was done before.
func (d *directory) settle(folder string) error {
	if err := d.sync(folder); errors.Is(err, fs.ErrNotExist) {
		return nil // The object was deleted meanwhile, as the last one there.
	} else if err != nil {
		return err
	}
	for folder != "." {
		if _, done := d.settled.Load(folder); done {
			return nil
		}
		parent := path.Dir(folder)
		if err := d.sync(parent); err != nil {
			return err
		}
		d.settled.Store(folder, struct{}{})
		folder = parent
	}
	return nil
}

func (d *directory) sync(folder string) error {
	file, err := d.root.Open(folder)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
