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

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
)

// tempDir holds the files that are being written. It cannot collide with a key, because keys cannot contain '~'.
const tempDir = "~writing"

// directory is a Store that keeps each object in a file, with the key as the path below the root.
//
// A file is written under a temporary name and gets its final name only when it is complete and synced, so partial
// content is never visible. All access goes through os.Root, which stops symbolic links from escaping the directory.
type directory struct {
	root *os.Root
	// syncedDirs holds the directories whose entries in their parents are known to be durable, so that each is synced
	// once rather than for every object. A directory is deleted with its last object, so inDir removes it from this set
	// before recreating it.
	syncedDirs dirSet
	// attach is checksum.Attach, except in tests of file systems that lack it.
	attach func(*os.File, checksum.Sum) error
	// freeBytes is the function of that name, except in tests.
	freeBytes func(dir string) (uint64, bool)
}

// maxSyncedDirs bounds a dirSet. Every run has its own directories, and other processes delete them, so a long-lived
// process cannot know which to forget. Forgetting one that is in use only costs another sync.
const maxSyncedDirs = 4096

// dirSet is a set of directories that is emptied when it is full. The zero value is an empty set.
type dirSet struct {
	mu   sync.Mutex // guards dirs
	dirs map[string]bool
}

func (s *dirSet) add(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dirs == nil || len(s.dirs) >= maxSyncedDirs {
		s.dirs = make(map[string]bool)
	}
	s.dirs[dir] = true
}

func (s *dirSet) remove(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dirs, dir)
}

func (s *dirSet) contains(dir string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dirs[dir]
}

func openDirectory(ctx context.Context, dir string) (*directory, error) {
	if err := makeRoot(path.Clean(dir)); err != nil {
		return nil, fmt.Errorf("blob: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("blob: %w", err)
	}
	d := &directory{root: root, attach: checksum.Attach, freeBytes: freeBytes}
	if err := d.removeStaleTemps(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("blob: clean %s: %w", path.Join(dir, tempDir), err), root.Close())
	}
	return d, nil
}

// makeRoot creates dir and any missing parents. It syncs each new entry before creating anything below it.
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
	return atomicfile.SyncDir(path.Dir(dir))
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
	err := d.write(ctx, key, content, sync, func(tempName string) error {
		return d.inDir(path.Dir(key), func() error { return d.root.Rename(tempName, key) })
	})
	if err == nil && sync {
		err = d.syncPath(path.Dir(key))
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
	// Checking first avoids writing an object that already exists, as checkpoint chunks often do.
	created := false
	_, err := d.root.Stat(key)
	if errors.Is(err, fs.ErrNotExist) {
		err = d.write(ctx, key, content, true, func(tempName string) error {
			return d.inDir(path.Dir(key), func() error { return d.root.Link(tempName, key) })
		})
		created = err == nil
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		// Sync even if the object existed: its writer may not have synced the directory yet.
		err = d.syncPath(path.Dir(key))
	}
	if err != nil {
		return false, fmt.Errorf("blob: create %s: %w", key, err)
	}
	return created, nil
}

func (d *directory) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	file, size, err := d.open(ctx, key, limit)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content := GetBuffer(size)
	if _, err := io.ReadFull(file, content); err != nil {
		return nil, fmt.Errorf("blob: read %s: %w", key, err)
	}
	return Verified(key, content, d.checksumOf(key, file))
}

// Stream implements Streamer.
func (d *directory) Stream(ctx context.Context, key string, limit int64) (io.ReadCloser, int64, error) {
	file, size, err := d.open(ctx, key, limit)
	if err != nil {
		return nil, 0, err
	}
	return VerifiedStream(key, file, size, d.checksumOf(key, file))
}

func (d *directory) checksumOf(key string, file *os.File) checksum.Sum {
	if sum := checksum.Attached(file); sum != "" {
		return sum
	}
	return d.readSidecar(key, file)
}

func (d *directory) open(ctx context.Context, key string, limit int64) (*os.File, int64, error) {
	if err := check(ctx, key); err != nil {
		return nil, 0, err
	}
	file, err := d.root.Open(key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, NotFound(key)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("blob: read %s: %w", key, err)
	}
	info, err := file.Stat()
	switch {
	case err != nil:
		err = fmt.Errorf("blob: read %s: %w", key, err)
	case !info.Mode().IsRegular():
		err = NotFound(key)
	case info.Size() > limit:
		err = errTooLarge(key, info.Size(), limit)
	default:
		return file, info.Size(), nil
	}
	_ = file.Close() // read-only
	return nil, 0, err
}

func (d *directory) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := CheckPrefix(prefix); err != nil {
		return nil, err
	}
	// All matches are below the last complete directory of the prefix.
	root := "."
	if end := strings.LastIndexByte(prefix, '/'); end > 0 {
		root = prefix[:end]
	}
	var objects []Object
	err := fs.WalkDir(d.root.FS(), root, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // missing, or deleted during the walk
		case err != nil:
			return err
		case ctx.Err() != nil:
			return ctx.Err()
		case entry.IsDir():
			if name == tempDir || name == sidecarDir || (name != root && !strings.HasPrefix(name+"/", prefix)) {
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
	// WalkDir sorts per directory, which puts "a/b" before "a-b".
	slices.SortFunc(objects, func(a, b Object) int { return cmp.Compare(a.Key, b.Key) })
	return objects, nil
}

func (d *directory) Touch(ctx context.Context, key string) (bool, error) {
	if err := check(ctx, key); err != nil {
		return false, err
	}
	now := time.Now()
	err := d.keepingSidecar(key, func() error { return d.root.Chtimes(key, now, now) })
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil { // As in Create, the writer may not have synced the directory yet.
		err = d.syncPath(path.Dir(key))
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
	_ = d.root.Remove(sidecarOf(key)) // Most file systems need none.
	// Remove the parent directories that became empty. Remove fails on the first nonempty one.
	for dir := path.Dir(key); dir != "." && d.root.Remove(dir) == nil; dir = path.Dir(dir) {
	}
	return nil
}

// inDir creates dir and calls publish. It retries if a concurrent Delete removes the directory in between.
func (d *directory) inDir(dir string, publish func() error) error {
	const maxAttempts = 100
	for attempt := 1; ; attempt++ {
		if _, err := d.root.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			for f := dir; f != "."; f = path.Dir(f) {
				d.syncedDirs.remove(f)
			}
		}
		err := d.root.MkdirAll(dir, 0o750)
		if attempt < maxAttempts && (errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist)) {
			continue // A directory on the path was created or removed concurrently.
		}
		if errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create the directory: %v", err) // Not %w: callers would take ErrExist to mean that the object exists.
		} else if err != nil {
			return err
		}
		if err = publish(); !errors.Is(err, fs.ErrNotExist) || attempt >= maxAttempts {
			return err
		}
	}
}

func (d *directory) Close() error { return d.root.Close() }

// write writes content to a temporary file and passes its name to publish, which gives the file its final name.
func (d *directory) write(ctx context.Context, key string, content []byte, sync bool, publish func(tempName string) error) error {
	return d.withRoom(ctx, key, len(content), func() error { return d.writeOnce(ctx, key, content, sync, publish) })
}

func (d *directory) writeOnce(ctx context.Context, key string, content []byte, sync bool, publish func(tempName string) error) (err error) {
	release := limiterFrom(ctx).Acquire()
	file, name, err := d.createTemp()
	if err != nil {
		release()
		return err
	}
	defer func() {
		// After a rename there is nothing left to remove.
		if removeErr := d.root.Remove(name); !errors.Is(removeErr, fs.ErrNotExist) {
			err = errors.Join(err, removeErr)
		}
		err = errors.Join(err, file.Close())
	}()
	if sync && len(content) >= minPreallocateBytes {
		err = atomicfile.Allocate(file, int64(len(content)))
	}
	if err == nil {
		_, err = file.Write(content)
	}
	sum := checksum.Of(content)
	release()
	if err != nil {
		return err
	}
	needsSidecar := d.attach(file, sum) != nil
	if sync {
		if err := file.Sync(); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil { // The caller may have given up during a hang, and reused content.
		return err
	}
	if err = publish(name); err == nil && needsSidecar {
		d.writeSidecar(key, file, sum)
	}
	return err
}

// minPreallocateBytes is the smallest file size for which disk space is preallocated, which makes the fsync faster.
const minPreallocateBytes = 256 << 10

// staleTempAge is how long a temporary file must be unchanged before it counts as the leftover of a dead process. A lock alone
// cannot show that: other machines do not see the locks of a mount with local locks, and some mounts have none.
const staleTempAge = time.Hour

// createTemp creates an empty file in tempDir. Where the file system has locks, the file stays locked while it is open, which
// protects it even if its writer is paused or a clock is wrong.
func (d *directory) createTemp() (*os.File, string, error) {
	for {
		name := path.Join(tempDir, rand.Text())
		file, err := d.root.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o640)
		if err != nil {
			return nil, "", err
		}
		_ = lock(file, syscall.LOCK_EX) // see staleTempAge
		// A process with a wrong clock or of an earlier release may have deleted the file before it was locked. If so, try again.
		if _, err := d.root.Stat(name); err == nil {
			return file, name, nil
		}
		if err := file.Close(); err != nil {
			return nil, "", err
		}
	}
}

// removeStaleTemps removes the temporary files of dead processes.
func (d *directory) removeStaleTemps(ctx context.Context) error {
	if err := d.root.MkdirAll(tempDir, 0o750); err != nil {
		return err
	}
	entries, err := fs.ReadDir(d.root.FS(), tempDir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		if info, err := entry.Info(); err != nil || time.Since(info.ModTime()) < staleTempAge {
			continue
		}
		name := path.Join(tempDir, entry.Name())
		file, err := d.root.Open(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		// NFS grants only a shared lock on a file that is open for reading.
		if !errors.Is(lock(file, syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
			err = d.root.Remove(name)
		}
		if err := errors.Join(err, file.Close()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// flock is syscall.Flock, except in tests of mounts that have local locks or none.
var flock = syscall.Flock

func lock(file *os.File, how int) error {
	for {
		if err := flock(int(file.Fd()), how); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// ProbeWrite blocks for as long as writes to the store in a directory do. It only sets the time of tempDir, so it needs no free
// space, and leaves nothing behind.
func ProbeWrite(directory string) {
	_ = unix.Utimes(path.Join(directory, tempDir), nil) // A refusal is a response too.
}

// syncPath syncs dir after a change to it, and then the entries of its ancestors that are not yet known to be durable.
func (d *directory) syncPath(dir string) error {
	if err := d.syncDir(dir); errors.Is(err, fs.ErrNotExist) {
		return nil // The object has been deleted, and its directory with it.
	} else if err != nil {
		return err
	}
	for dir != "." {
		if d.syncedDirs.contains(dir) {
			return nil
		}
		parent := path.Dir(dir)
		if err := d.syncDir(parent); err != nil {
			return err
		}
		d.syncedDirs.add(dir)
		dir = parent
	}
	return nil
}

func (d *directory) syncDir(dir string) error {
	file, err := d.root.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
