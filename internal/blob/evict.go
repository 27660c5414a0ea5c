package blob

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// BlockCachePrefix holds the block cache, as decoded/TEAM/FILE/NAME. In a directory store, the cache gives way to all other
// data: it leaves cacheHeadroom free, and a write that finds the file system full evicts it.
const BlockCachePrefix = "decoded/"

// cacheHeadroom is the free space that the block cache leaves, so that ordinary jobs need no eviction, and other users of the
// file system, which cannot evict, keep working.
const cacheHeadroom = 256 << 20

// errNoHeadroom does not match IsNoSpace, because the store still accepts all other data.
var errNoHeadroom = errors.New("the blob store has less than 256 MiB free, which it keeps for other data")

// BlockCacheDir returns the directory, with a final slash, of the cached file that a key belongs to. It reports false for
// all other keys.
func BlockCacheDir(key string) (string, bool) {
	if !strings.HasPrefix(key, BlockCachePrefix) {
		return "", false
	}
	parts := strings.SplitAfterN(key, "/", 4)
	if len(parts) < 4 {
		return "", false
	}
	return strings.Join(parts[:3], ""), true
}

// withRoom calls write, which stores the given number of bytes under a key, and gives other data precedence over the block cache.
func (d *directory) withRoom(ctx context.Context, key string, bytes int, write func() error) error {
	if _, isCache := BlockCacheDir(key); isCache {
		if free, isKnown := d.freeBytes(d.root.Name()); isKnown && free < cacheHeadroom+uint64(bytes) {
			return errNoHeadroom
		}
		return write()
	}
	for {
		err := write()
		if !IsNoSpace(err) {
			return err
		}
		if !d.evictBlocks(ctx) {
			return err
		}
	}
}

// freeBytes returns the free space of a directory's file system. Some FUSE mounts report no size.
func freeBytes(dir string) (free uint64, isKnown bool) {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil || disk.Blocks == 0 {
		return 0, false
	}
	return disk.Bavail * uint64(disk.Bsize), true
}

// cachedFile is a directory of the block cache.
type cachedFile struct {
	dir     string
	bytes   int64
	lastUse time.Time
}

// evictBlocks deletes the least recently used half of the block cache, because each eviction lists all of it. It reports
// whether another attempt to write is worthwhile.
func (d *directory) evictBlocks(ctx context.Context) bool {
	files := make(map[string]cachedFile)
	var total, evicted int64
	err := d.Walk(ctx, BlockCachePrefix, func(o Object) error {
		dir, isCache := BlockCacheDir(o.Key)
		if !isCache {
			return nil
		}
		f := files[dir]
		f.dir = dir
		f.bytes += o.Bytes
		if o.Modified.After(f.lastUse) {
			f.lastUse = o.Modified
		}
		files[dir] = f
		total += o.Bytes
		return nil
	})
	if err != nil {
		return false // The caller reports the error of its write.
	}
	byLastUse := func(a, b cachedFile) int { return cmp.Or(a.lastUse.Compare(b.lastUse), cmp.Compare(a.dir, b.dir)) }
	for _, f := range slices.SortedFunc(maps.Values(files), byLastUse) {
		if err := DeleteAll(ctx, d, f.dir); err != nil {
			return false
		}
		evicted += f.bytes
		if 2*evicted >= total {
			break
		}
	}
	return len(files) > 0
}
