package outdated

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// cachePrefix is where the file lists of versions and the calendars of files are cached. An entry may be lost at any
	// time. Increment the number when the entry for the same content changes.
	cachePrefix = "profiles/changes-2/"
	// maxCachedBytes limits an entry. A larger one is computed each time.
	maxCachedBytes = 64 << 20
	// maxKept limits each of the maps of a comparer.
	maxKept = 4096
)

// comparer compares versions of datasets. It serves one batch of runs, whose versions share most of their files.
type comparer struct {
	store blob.Store
	// changes is keyed by the old and the new file, and versions by both versions.
	changes  memo.Map[[2]file, change]
	versions memo.Map[[2]cas.File, []change]
	lists    memo.Map[cas.File, []file]
	members  memo.Map[cas.File, map[string]cas.Member]
}

// compare returns the changes between two versions. The zero cas.File stands for a version without files.
func (c *comparer) compare(ctx context.Context, before, after cas.File) (changes []change, err error) {
	versions := [2]cas.File{before, after}
	if changes, ok := c.versions.Get(versions); ok {
		return changes, nil
	}
	var lists [2][]file
	for side, version := range versions {
		if lists[side], err = c.list(ctx, version); err != nil {
			return nil, err
		}
	}
	for _, pair := range changedFiles(lists[0], lists[1], !before.Folder && !after.Folder) {
		found, ok := c.changes.Get(pair)
		if !ok {
			if found, err = c.changeOf(ctx, versions, pair); err != nil {
				return nil, err
			}
			c.changes.Put(pair, found, maxKept)
		}
		changes = append(changes, found)
	}
	c.versions.Put(versions, changes, maxVersions)
	return changes, nil
}

// maxVersions limits the maps that have an entry for each version. It can be small, because consecutive runs read the
// same or adjacent versions.
const maxVersions = 8

func (c *comparer) changeOf(ctx context.Context, versions [2]cas.File, pair [2]file) (_ change, err error) {
	var calendars [2]calendar
	for side, f := range pair {
		if f.Digest == "" {
			continue
		}
		key := "times/" + cas.Digest([]byte(f.Digest+f.Name)) // The name has the format and the partitions.
		calendars[side], err = cached(ctx, c.store, key, func() (calendar, error) {
			members, err := c.membersOf(ctx, versions[side])
			if err != nil {
				return nil, err
			}
			return readCalendar(ctx, f, members[f.Name].Content)
		})
		if err != nil {
			return change{}, err
		}
	}
	found := change{name: cmp.Or(pair[0].Name, pair[1].Name), verb: "replaced", times: changedTimes(calendars[0], calendars[1])}
	switch {
	case pair[0].Digest == "":
		found.verb = "added"
	case pair[1].Digest == "":
		found.verb = "removed"
	}
	return found, nil
}

// list returns the files of a version.
func (c *comparer) list(ctx context.Context, version cas.File) ([]file, error) {
	if version.Digest == "" {
		return nil, nil
	}
	if !version.Folder {
		return []file{{version.Name, version.Digest}}, nil
	}
	if files, ok := c.lists.Get(version); ok {
		return files, nil
	}
	files, err := cached(ctx, c.store, "files/"+version.Digest, func() (files []file, err error) {
		members, err := cas.New(c.store).Members(ctx, version)
		for _, member := range members {
			hash := sha256.New()
			if _, err := io.Copy(hash, member.Content); err != nil {
				return nil, err
			}
			files = append(files, file{member.Name, hex.EncodeToString(hash.Sum(nil))})
		}
		return files, err
	})
	if err == nil {
		c.lists.Put(version, files, maxVersions)
	}
	return files, err
}

func (c *comparer) membersOf(ctx context.Context, version cas.File) (map[string]cas.Member, error) {
	if byName, ok := c.members.Get(version); ok {
		return byName, nil
	}
	members, err := cas.New(c.store).Members(ctx, version)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]cas.Member, len(members))
	for _, member := range members {
		byName[member.Name] = member
	}
	c.members.Put(version, byName, 2) // Each holds several chunks in memory.
	return byName, nil
}

// cached returns the value that is stored under a key, or else computes and stores it.
func cached[T any](ctx context.Context, store blob.Store, key string, compute func() (T, error)) (value T, err error) {
	if content, err := store.Get(ctx, cachePrefix+key, maxCachedBytes); err == nil && json.Unmarshal(content, &value) == nil {
		return value, nil
	}
	if value, err = compute(); err != nil {
		return value, err
	}
	if content, err := json.Marshal(value); err == nil && len(content) <= maxCachedBytes {
		_ = store.Put(ctx, cachePrefix+key, content) // It can be computed again.
	}
	return value, nil
}

// readCalendar reads a file. The key=value directories in its name add columns. If the file is not a readable table, or has
// no records, it counts as one record that has only these columns. Only errors of the store are returned.
func readCalendar(ctx context.Context, f file, content *io.SectionReader) (calendar, error) {
	var keys, values []string
	for directory := range strings.SplitSeq(f.Name[:strings.LastIndex(f.Name, "/")+1], "/") {
		if key, value, ok := strings.Cut(directory, "="); ok {
			keys, values = append(keys, key), append(values, value)
		}
	}
	watched := &watchedReader{ReaderAt: content}
	open := func(context.Context, string) (dataloader.Input, error) {
		return input{io.NewSectionReader(watched, 0, content.Size())}, nil
	}
	result, err := readTable(ctx, open, dataloader.File{Path: f.Name, SHA256: f.Digest, Bytes: content.Size()}, keys, values)
	if err == nil && len(result) > 0 {
		return result, nil
	}
	b := newCalendarBuilder(f.Name, append(keys, ""))
	if err == nil && b.named != always.Last { // A step may count the files, or fail without this one.
		b.addTo(earliestLocal, b.named, 0)
		return b.calendar(), nil
	}
	b.add(append(values, f.Digest))
	return b.calendar(), cmp.Or(watched.failure(), ctx.Err())
}

func readTable(ctx context.Context, open dataloader.Opener, f dataloader.File, keys, values []string) (calendar, error) {
	files, _, err := dataloader.Preparation{}.Prepare(ctx, open, []dataloader.File{f})
	if err != nil {
		return nil, err
	}
	table, err := dataloader.NewSource(files, nil, nil)
	if err != nil {
		return nil, err
	}
	columns, err := table.Names(ctx, open)
	if err != nil {
		return nil, err
	}
	names, constants := slices.Clone(columns), []string(nil)
	for i, key := range keys {
		if !slices.Contains(columns, key) {
			names, constants = append(names, key), append(constants, values[i])
		}
	}
	b := newCalendarBuilder(f.Path, names)
	var record []string
	err = table.Read(ctx, open, columns, func(fields []string, _ *dataloader.Place) error {
		record = append(append(record[:0], fields...), constants...)
		b.add(record)
		return nil
	})
	return b.calendar(), err
}

// input is a dataloader.Input.
type input struct{ *io.SectionReader }

func (input) Close() error { return nil }

// watchedReader remembers an error of the store, which a decoder would report like a malformed file.
type watchedReader struct {
	io.ReaderAt
	err atomic.Pointer[error]
}

func (w *watchedReader) ReadAt(p []byte, offset int64) (int, error) {
	n, err := w.ReaderAt.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		w.err.Store(&err)
	}
	return n, err
}

func (w *watchedReader) failure() error {
	if err := w.err.Load(); err != nil {
		return *err
	}
	return nil
}
