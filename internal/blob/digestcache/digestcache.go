// Package digestcache remembers the digests of large input files, so that a run does not read the files of earlier runs again
// to name them. Start with Find.
//
// A wrong digest would let a run reuse the results of other data. An entry therefore applies only while the file has the
// same stamp, which no program that changes the file can preserve. The cache is best effort: after any error, the caller
// reads the file.
package digestcache

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// MinBytes is the size below which a file is hashed about as fast as it is looked up.
	MinBytes = 1 << 20
	// minAge is how long ago a local file must have changed. Timestamps are coarse, and a file server has its own clock, so
	// a second change may leave them equal.
	minAge = time.Minute

	prefix        = cas.DigestsPrefix + "files/"
	maxEntryBytes = 4 << 10
)

// File is an open local file or bucket object.
type File interface{ Size() int64 }

// Entry is the place of one version of a file in the cache. The zero value stores nothing.
type Entry struct {
	// Digest is the hexadecimal SHA-256 of the file, or empty if it is unknown.
	Digest string

	store      blob.Store
	file       File
	key, stamp string
}

// Find looks up a file that was opened by an absolute path or a URL. store may be nil.
func Find(ctx context.Context, store blob.Store, path string, file File) Entry {
	stamp := stampOf(file)
	if store == nil || stamp == "" || file.Size() < MinBytes {
		return Entry{}
	}
	e := Entry{store: store, file: file, key: prefix + cas.Digest([]byte(path)), stamp: stamp}
	content, err := store.Get(ctx, e.key, maxEntryBytes)
	if digest, saved, _ := strings.Cut(string(content), " "); err == nil && saved == stamp && cas.CheckDigest(digest) == nil {
		e.Digest = digest
		_, _ = store.Touch(ctx, e.key) // An entry that expires is computed again.
	}
	return e
}

// Save records the digest of the file, which the caller has read since Find and not closed yet.
func (e Entry) Save(ctx context.Context, digest string) {
	if e.store != nil && stampOf(e.file) == e.stamp {
		_ = e.store.PutUnsynced(ctx, e.key, []byte(digest+" "+e.stamp)) // The next run reads the file again.
	}
}

// stampOf returns a string that changes with the content of a file, or "" if there is none. The modification time of a
// local file is not enough, because tools such as cp -p and rsync set it. They cannot set the time of the inode's change.
func stampOf(file File) string {
	switch f := file.(type) {
	case interface{ Version() string }:
		return f.Version()
	case interface{ Fd() uintptr }:
		var s unix.Stat_t
		if unix.Fstat(int(f.Fd()), &s) != nil || s.Size != file.Size() || time.Since(time.Unix(s.Ctim.Unix())) < minAge {
			return ""
		}
		return fmt.Sprint(s.Ino, s.Size, s.Mtim.Nano(), s.Ctim.Nano())
	}
	return ""
}
