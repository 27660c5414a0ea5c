// Package blob stores immutable objects by key: checkpoints, exported models, logs. Start with Open.
//
// A key is a slash-separated path whose segments consist of letters, digits, '.', '_', '-' and '='. No segment is "."
// or "..". A segment has at most 255 bytes and a key at most 1024. A key must not also be a directory of another key,
// because a file system cannot hold both.
//
// Writes are atomic and, except for PutUnsynced, durable. Reads verify a checksum.
package blob

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var (
	// ErrNotFound is returned for a key that has no object.
	ErrNotFound = errors.New("object not found")
	// ErrDamaged is returned for an object whose content is not what was written.
	ErrDamaged = errors.New("object is damaged")
	// ErrTooLarge is returned for an object that exceeds the reader's size limit.
	ErrTooLarge = errors.New("object is too large")
	// ErrUnavailable is wrapped by the error of a call that has used up its retries.
	ErrUnavailable = errors.New("the bucket is unavailable")
	// ErrRefused is wrapped by bucket errors that a retry cannot fix, such as a wrong region or an expired token.
	ErrRefused = errors.New("the bucket refused the request")
)

// Store is an object store backed by a bucket or a directory. Its methods are safe for concurrent use, even across
// several Stores for the same bucket or directory. They neither modify nor retain the content passed to them.
type Store interface {
	// Put writes an object, replacing any object with the same key.
	Put(ctx context.Context, key string, content []byte) error
	// PutUnsynced is like Put but skips the fsync, for data such as logs. The write is atomic for readers and survives
	// a process crash, but the object may be missing or corrupt if the machine crashes soon afterward.
	PutUnsynced(ctx context.Context, key string, content []byte) error
	// Create writes an object only if the key does not exist, and reports whether it did. If the key exists, the
	// existing object is durable on return, unless PutUnsynced wrote it.
	Create(ctx context.Context, key string, content []byte) (created bool, err error)
	// Get reads and verifies a whole object. It returns ErrTooLarge if the object exceeds limit bytes.
	Get(ctx context.Context, key string, limit int64) ([]byte, error)
	// List returns the objects whose keys begin with prefix, sorted by key.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Touch updates an object's modification time, which is cheaper than rewriting it, and reports whether the object
	// exists.
	Touch(ctx context.Context, key string) (exists bool, err error)
	// Delete removes an object. Deleting a missing object is not an error.
	Delete(ctx context.Context, key string) error
	io.Closer
}

// Object is an entry of a listing.
type Object struct {
	Key   string
	Bytes int64
	// Modified is the time of the last write or Touch. After a Touch it may lag by up to a day.
	Modified time.Time
}

// Open returns the store at a URL: "file:///absolute/directory", which is created if necessary, or "mem://", a new
// in-memory store for tests.
func Open(ctx context.Context, rawURL string) (Store, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		return nil, fmt.Errorf("blob: %w; escape a literal '%%' in the URL as %%25", err)
	}
	switch u.Scheme {
	case "file":
		path, ok := DirectoryOf(rawURL)
		if !ok {
			return nil, fmt.Errorf("blob: invalid store URL %s: expected an absolute path, such as file:///path; escape a literal '?' as %%3F", rawURL)
		}
		return openDirectory(ctx, path)
	case "mem":
		return newMemory(), nil
	}
	return nil, fmt.Errorf("blob: unsupported store %q; the URL must start with file:/// or mem://", rawURL)
}

const (
	maxKeyBytes     = 1024
	maxSegmentBytes = 255
)

// CheckKey returns an error if key is invalid.
func CheckKey(key string) error {
	if len(key) > maxKeyBytes {
		return fmt.Errorf("blob: key is too long: got %d bytes, the limit is %d", len(key), maxKeyBytes)
	}
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment == "." || segment == ".." || len(segment) > maxSegmentBytes || !hasValidChars(segment) {
			return fmt.Errorf("blob: key %q has the illegal segment %q", key, segment)
		}
	}
	return nil
}

// CheckPrefix returns an error if prefix is not a valid key prefix.
func CheckPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	// Appending a letter turns a valid prefix into a valid key.
	if err := CheckKey(prefix + "a"); err != nil {
		return fmt.Errorf("blob: illegal prefix %q", prefix)
	}
	return nil
}

// hasValidChars reports whether a key segment contains only allowed characters.
func hasValidChars(segment string) bool {
	for i := range len(segment) {
		c := segment[i]
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9':
		case c == '.', c == '_', c == '-', c == '=':
		default:
			return false
		}
	}
	return true
}

// errTooLarge returns the error of Get for an object that exceeds the limit.
func errTooLarge(key string, size, limit int64) error {
	return fmt.Errorf("blob: read %s: %w: got %d bytes, the limit is %d", key, ErrTooLarge, size, limit)
}

// Check verifies that a store is writable and supports conditional writes, by creating the same object twice. Some
// object stores ignore the condition, which would let two leaders overwrite each other's checkpoints.
func Check(ctx context.Context, store Store) error {
	key := "check/" + rand.Text()
	first, err := store.Create(ctx, key, nil)
	if err != nil {
		return err
	}
	second, err := store.Create(ctx, key, nil)
	err = errors.Join(err, store.Delete(ctx, key))
	if err == nil && (!first || second) {
		err = errors.New("blob: the store does not support conditional writes (If-None-Match), which checkpoints need")
	}
	return err
}

// DirectoryURL returns the URL of the store in a directory, given as an absolute path. A path that needs no escaping
// keeps its spelling, spaces included, because agents derive the name of their serving directory from the URL.
func DirectoryURL(path string) string {
	unescaped := "file://" + path
	if parsed, ok := DirectoryOf(unescaped); ok && parsed == path {
		return unescaped
	}
	return (&url.URL{Scheme: "file", Path: path}).String()
}

// DirectoryOf returns the directory that Open uses for a URL. It returns false if the URL is not a valid directory URL.
func DirectoryOf(rawURL string) (string, bool) {
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "file" || u.Host != "" || !strings.HasPrefix(u.Path, "/") || u.RawQuery != "" {
		return "", false
	}
	return u.Path, true
}

// IsStore reports whether a directory has been opened as a store.
func IsStore(directory string) bool {
	_, err := os.Stat(filepath.Join(directory, tempDir))
	return err == nil
}

// UnescapedDirectory returns where releases up to d5192cf2 put the store that was meant for path. They appended the
// path to "file://" without escaping it, so '#' cut it off and "%20" became a space.
func UnescapedDirectory(path string) (string, bool) { return DirectoryOf("file://" + path) }
