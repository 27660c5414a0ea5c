// Package nodefile lets the workers of a node share one copy of a large immutable file, on disk and in the page cache.
//
// Each worker has a hard link to the file in its own directory. The agent deletes that directory however the worker ends, so
// the file lives exactly as long as it is used, and there is no cache to trim.
//
// The file belongs to the worker's user and is read-only. A program with another user id cannot list the directory, so it can
// read the file only if it is given the link's random name. Start with Dir.
package nodefile

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/internal/wait"
)

// DirPrefix starts the names of the directories that share files with their siblings.
const DirPrefix = "worker-"

// Dir is the directory of a worker. Users' programs must be unable to list or modify it and its parent.
type Dir string

// File is a worker's link to a file.
type File struct {
	Path string
	// Digest is the hexadecimal SHA-256 of the content.
	Digest string
	Bytes  int64
}

// Fetch returns the file with a digest. It reads content only if the node has no intact copy. The caller must have checked that
// the digest is well-formed, and that its task may read the content.
func (d Dir) Fetch(ctx context.Context, digest string, content io.Reader) (File, error) {
	return d.share(ctx, digest, func() (File, error) {
		return d.write(func(w io.Writer) error {
			_, err := io.Copy(w, content)
			return err
		})
	})
}

// Create returns the file with the content that produce writes. If the node already has that content, the new copy is dropped.
func (d Dir) Create(ctx context.Context, produce func(io.Writer) error) (File, error) {
	own, err := d.write(produce)
	if err != nil {
		return File{}, err
	}
	defer func() { _ = os.Remove(own.Path) }() // It is gone if share has renamed it.
	return d.share(ctx, own.Digest, func() (File, error) { return own, nil })
}

// share links to the node's copy of a file, or else makes the result of create that copy.
func (d Dir) share(ctx context.Context, digest string, create func() (File, error)) (File, error) {
	unlock, err := d.lock(ctx, digest)
	if err != nil {
		return File{}, err
	}
	defer unlock()
	path := filepath.Join(string(d), digest+"-"+rand.Text())
	for _, other := range d.copies(digest) {
		if os.Link(other, path) != nil { // Its worker has just exited, or the file system has no hard links.
			continue
		}
		if file, err := identify(path); err == nil && file.Digest == digest {
			return file, nil
		}
		if err := os.Remove(path); err != nil {
			return File{}, err
		}
	}
	file, err := create()
	if err != nil {
		return File{}, err
	}
	if file.Digest != digest {
		return File{}, errors.Join(fmt.Errorf("digest mismatch: got %s instead of %s", file.Digest, digest), os.Remove(file.Path))
	}
	return File{path, digest, file.Bytes}, os.Rename(file.Path, path)
}

// hasSiblings reports whether an agent has created the directory. The parent of any other directory is not trusted.
func (d Dir) hasSiblings() bool { return strings.HasPrefix(filepath.Base(string(d)), DirPrefix) }

// copies returns the paths of the node's links to a file.
func (d Dir) copies(digest string) (paths []string) {
	dirs := []string{string(d)}
	if d.hasSiblings() {
		dirs = glob.In(filepath.Dir(string(d)), DirPrefix+"*")
	}
	for _, dir := range dirs {
		paths = append(paths, glob.In(dir, digest+"-*")...)
	}
	return paths
}

// lock waits until no other worker is fetching a file. The lock only prevents duplicates, so it is harmless that a worker may
// lock a file that the previous holder has removed.
func (d Dir) lock(ctx context.Context, digest string) (unlock func(), err error) {
	const pause = 20 * time.Millisecond
	if !d.hasSiblings() {
		return func() {}, nil
	}
	file, err := os.OpenFile(filepath.Join(filepath.Dir(string(d)), digest+".lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for errors.Is(unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		if !wait.Sleep(ctx, pause) {
			return nil, errors.Join(context.Cause(ctx), file.Close())
		}
	}
	return func() { _ = errors.Join(os.Remove(file.Name()), file.Close()) }, nil // The file is empty, so a leftover is harmless.
}

// write creates a read-only file that other workers do not find yet.
func (d Dir) write(produce func(io.Writer) error) (File, error) {
	path := filepath.Join(string(d), rand.Text())
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return File{}, err
	}
	if err := errors.Join(produce(file), file.Chmod(0o444), file.Close()); err != nil {
		return File{}, errors.Join(err, os.Remove(path))
	}
	// The producer's buffer may be shared with a program that changes it, so only a digest of the file itself can be trusted.
	return identify(path)
}

// identify reads a file to compute its digest.
func identify(path string) (File, error) {
	file, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	hash := sha256.New()
	size, err := io.Copy(hash, file)
	return File{path, hex.EncodeToString(hash.Sum(nil)), size}, errors.Join(err, file.Close())
}
