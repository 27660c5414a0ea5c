package command

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// MaxEntries is the most files, directories and symbolic links that a shared checkpoint may have.
const MaxEntries = 200_000

// Entry is a file, directory or symbolic link in a shared checkpoint.
type Entry struct {
	Mode fs.FileMode `json:"mode"`
	// Modified is in Unix nanoseconds. It is restored, because frameworks order their checkpoints by it.
	Modified int64  `json:"modified,omitempty"`
	Link     string `json:"link,omitempty"`
	// Bytes, Digest and Upload describe the content of a file.
	Bytes  int64  `json:"bytes,omitempty"`
	Digest string `json:"digest,omitempty"`
	Upload Upload `json:"upload,omitzero"`
	// IsList means that Digest is that of a list of chunks; see cas.Store.PutList.
	IsList bool `json:"list,omitempty"`
}

// Upload identifies the stored content of one file.
type Upload struct {
	Try     uint32 `json:"try"`
	Started uint32 `json:"started"`
	// Writer identifies one node's directory within one start of the command. Seq counts the writer's changes.
	Writer uint32 `json:"writer"`
	Seq    uint64 `json:"seq"`
}

// Change is a modification of one node's directory.
type Change struct {
	Seq uint64 `json:"seq"`
	// Entry is nil if the path was deleted.
	Entry *Entry `json:"entry,omitempty"`
}

// Part is what a writer has changed in its directory. It includes at least the changes that are not yet merged.
type Part struct {
	Writer uint32 `json:"writer"`
	// Seq is at least the Seq of every change in the part, and increases with each part.
	Seq     uint64            `json:"seq"`
	Changes map[string]Change `json:"changes,omitempty"`
}

// Tree is the union of the checkpoint directories of a gang. It treats them as a shared file system would: a later
// change replaces an earlier one, and deleting a directory deletes the files that other nodes have in it.
type Tree struct {
	// Entries is keyed by slash-separated relative path. It includes the parent of every entry.
	Entries map[string]Entry `json:"entries"`
	// Try and Started identify the start of the command that stored the tree. Merged holds, for each writer of that
	// start, the Seq of its last part.
	Try     uint32            `json:"try"`
	Started uint32            `json:"started"`
	Merged  map[uint32]uint64 `json:"merged,omitempty"`
}

// Merge returns t with the new changes of parts applied. parts must be sorted by writer. Among these changes, a write
// wins over a deletion, and the lowest-numbered writer wins over the others. conflicts lists the paths at which different
// content was discarded as a result.
func (t Tree) Merge(parts []Part) (next Tree, conflicts []string) {
	next = Tree{Entries: make(map[string]Entry, len(t.Entries)), Try: t.Try, Started: t.Started, Merged: make(map[uint32]uint64)}
	maps.Copy(next.Merged, t.Merged)
	written, deleted := make(map[string]Entry), make(map[string]bool)
	for _, part := range parts {
		next.Merged[part.Writer] = max(part.Seq, t.Merged[part.Writer])
		for name, change := range part.Changes {
			first, taken := written[name]
			switch {
			case change.Seq <= t.Merged[part.Writer]:
			case change.Entry == nil:
				deleted[name] = true
			case !taken:
				written[name] = *change.Entry
			case first.content() != change.Entry.content():
				conflicts = append(conflicts, name)
			}
		}
	}
	isReplaced := func(dir string) bool {
		entry, ok := written[dir]
		return deleted[dir] || (ok && !entry.Mode.IsDir())
	}
	uploads := make(map[string]Upload) // by digest, so that equal content is kept once
	for name, entry := range t.Entries {
		uploads[entry.Digest] = entry.Upload
		if !deleted[name] && !slices.ContainsFunc(parents(name), isReplaced) {
			next.Entries[name] = entry
		}
	}
	for _, name := range slices.Sorted(maps.Keys(written)) { // Parents come first.
		entry := written[name]
		if slices.ContainsFunc(parents(name), func(dir string) bool { e, ok := written[dir]; return ok && !e.Mode.IsDir() }) {
			conflicts = append(conflicts, name)
			continue
		}
		for _, dir := range parents(name) {
			if !next.Entries[dir].Mode.IsDir() { // Another node has deleted or replaced it.
				next.Entries[dir] = Entry{Mode: fs.ModeDir | 0o755, Modified: entry.Modified}
			}
		}
		if known, ok := uploads[entry.Digest]; ok {
			entry.Upload = known
		}
		next.Entries[name], uploads[entry.Digest] = entry, entry.Upload
	}
	slices.Sort(conflicts)
	return next, slices.Compact(conflicts)
}

// parents returns the directories that contain name, except the root.
func parents(name string) (dirs []string) {
	for i := strings.LastIndexByte(name, '/'); i > 0; i = strings.LastIndexByte(name[:i], '/') {
		dirs = append(dirs, name[:i])
	}
	return dirs
}

// content returns the fields of e that do not depend on when or where it was written.
func (e Entry) content() Entry {
	return Entry{Mode: e.Mode.Type(), Link: e.Link, Bytes: e.Bytes, Digest: e.Digest}
}

// Equal reports whether two trees have the same names and contents.
func (t Tree) Equal(other Tree) bool {
	return maps.EqualFunc(t.Entries, other.Entries, func(a, b Entry) bool { return a.content() == b.content() })
}

// Digest returns a digest of the distinct file contents in t. It ignores names, so that saving the same state under
// the next number does not look like progress. The exception is an empty file, whose name is all that it holds.
func (t Tree) Digest() string {
	contents := make(map[string]bool)
	for name, entry := range t.Entries {
		if entry.Bytes > 0 {
			contents[entry.Digest] = true
		} else if entry.Mode.IsRegular() {
			contents["/"+name] = true
		}
	}
	return cas.Digest([]byte(strings.Join(slices.Sorted(maps.Keys(contents)), "\x00")))
}

// validate returns an error unless restoring t writes only below the target directory.
func (t Tree) validate() error {
	if len(t.Entries) > MaxEntries {
		return fmt.Errorf("it has %d files, and the limit is %d; delete old checkpoints", len(t.Entries), MaxEntries)
	}
	for name := range t.Entries {
		if dir := path.Dir(name); !fs.ValidPath(name) || name == "." || (dir != "." && !t.Entries[dir].Mode.IsDir()) {
			return fmt.Errorf("invalid entry name %q", name)
		}
	}
	return nil
}

// hasMerged reports whether an upload is old enough that a later tree can refer to it only if t does.
func (t Tree) hasMerged(u Upload) bool {
	if u.Try != t.Try || u.Started != t.Started {
		return u.Try < t.Try || (u.Try == t.Try && u.Started < t.Started)
	}
	return u.Seq <= t.Merged[u.Writer]
}
