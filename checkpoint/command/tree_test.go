package command

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// partOf builds a part from changes such as "dir/", "file=content" and "-deleted".
func partOf(writer uint32, seq uint64, changes string) Part {
	p := Part{Writer: writer, Seq: seq, Changes: make(map[string]Change)}
	for word := range strings.FieldsSeq(changes) {
		if name, ok := strings.CutPrefix(word, "-"); ok {
			p.Changes[name] = Change{Seq: seq}
		} else if name, ok := strings.CutSuffix(word, "/"); ok {
			p.Changes[name] = Change{Seq: seq, Entry: &Entry{Mode: fs.ModeDir}}
		} else {
			name, content, _ := strings.Cut(word, "=")
			p.Changes[name] = Change{Seq: seq, Entry: &Entry{Digest: content, Bytes: int64(len(content)), Modified: int64(writer)}}
		}
	}
	return p
}

func TestMerge(t *testing.T) {
	base, _ := Tree{}.Merge([]Part{partOf(0, 1, "d/ d/a=0"), partOf(1, 1, "d/ d/b=1")})
	for name, c := range map[string]struct{ first, second, want string }{
		"equal content is no conflict":        {"x=1", "x=1", "d= d/a=0 d/b=1 x=1 []"},
		"the lowest writer wins":              {"x=0", "x=1", "d= d/a=0 d/b=1 x=0 [x]"},
		"a later save replaces an earlier":    {"", "d/a=new", "d= d/a=new d/b=1 []"},
		"a write wins over a deletion":        {"-d/a", "d/a=new", "d= d/a=new d/b=1 []"},
		"a directory is deleted on all nodes": {"-d -d/a", "", " []"},
		"a new file revives its directory":    {"-d -d/a", "d/c=1", "d= d/c=1 []"},
		"a file replaces a directory":         {"d=0 -d/a", "d/c=1", "d=0 [d/c]"},
	} {
		t.Run(name, func(t *testing.T) {
			next, conflicts := base.Merge([]Part{partOf(0, 2, c.first), partOf(1, 2, c.second)})
			var words []string
			for _, name := range slices.Sorted(maps.Keys(next.Entries)) {
				words = append(words, name+"="+next.Entries[name].Digest)
			}
			if got := fmt.Sprint(strings.Join(words, " "), " ", conflicts); got != c.want || next.validate() != nil {
				t.Errorf("got %q, want %q; validation: %v", got, c.want, next.validate())
			}
			if again, _ := next.Merge([]Part{partOf(1, 2, "replayed=1")}); !again.Equal(next) {
				t.Error("a change was merged twice")
			}
		})
	}
}

func TestDigestChangesOnlyWithTheSavedState(t *testing.T) {
	digest := func(files string) string {
		tree, _ := Tree{}.Merge([]Part{partOf(0, 1, files)})
		return tree.Digest()
	}
	if digest("1/ 1/state=a") != digest("1/ 1/state=a 2/ 2/state=a") {
		t.Error("saving the same state again changes the digest")
	}
	if digest("state=a") == digest("state=b") || digest("step-1=") == digest("step-2=") {
		t.Error("a new state keeps the digest")
	}
}

// A valid tree has no entry outside its directory or below a symbolic link.
func FuzzTree(f *testing.F) {
	f.Add(`{"entries": {"../a": {}}}`)
	f.Add(`{"entries": {"a": {"mode": 134217728, "link": "/"}, "a/b": {}}}`)
	f.Add(`{"entries": {"a": {"mode": 2147483648}, "a/b": {}}}`)
	f.Fuzz(func(t *testing.T, encoded string) {
		var tree Tree
		if json.Unmarshal([]byte(encoded), &tree) != nil || tree.validate() != nil {
			return
		}
		for name := range tree.Entries {
			if !filepath.IsLocal(name) || slices.ContainsFunc(parents(name), func(dir string) bool { return !tree.Entries[dir].Mode.IsDir() }) {
				t.Errorf("%q was accepted", name)
			}
		}
	})
}
