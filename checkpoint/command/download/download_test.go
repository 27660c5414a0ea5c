package download

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/safetensors"
)

// share is what one rank has saved.
type share struct{ listing, inline, pack string }

func save(t *testing.T, shares ...share) (blob.Store, *weirv1.Checkpoint) {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	entries := map[string]command.Entry{".weir": {Mode: fs.ModeDir}, ".weir/ranks": {Mode: fs.ModeDir}}
	for rank, s := range shares {
		dir := command.ShareOf(uint32(rank))
		entries[dir] = command.Entry{Mode: fs.ModeDir}
		length := binary.LittleEndian.AppendUint64(nil, uint64(len(s.listing)))
		for name, content := range map[string]string{"catalog": string(length) + s.listing + s.inline, "p": s.pack} {
			digest, err := command.Upload{}.PutList(t.Context(), store, "run/fit", strings.NewReader(content), int64(len(content)))
			if err != nil {
				t.Fatal(err)
			}
			entries[dir+"/"+name] = command.Entry{Bytes: int64(len(content)), Digest: digest, IsList: true}
		}
	}
	saved, err := command.PutTree(t.Context(), store, command.Location{Step: "run/fit"}, command.Tree{Entries: entries}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return store, saved
}

const firstRank = `{
	"models": {"net": {
		"sharded": {"dtype": "torch.uint8", "shape": [3], "inline": {"size": 2}},
		"replicated": {"dtype": "torch.int16", "shape": [2], "key": "k"},
		"partial": {"dtype": "torch.uint8", "shape": [9], "inline": {"size": 2}},
		"base": {"omitted": "frozen"}}},
	"files": {"out/best.pt": {"mode": 33188, "content": "f"}},
	"extents": {"f": {"pack": "p", "offset": 1, "size": 4}}}`

func TestWeightsAreAssembledFromAllRanks(t *testing.T) {
	secondRank := fmt.Sprintf(`{"models": {"net": {"sharded": {"piece": 1, "inline": {"size": 1}}}},
		"extents": {"k": {"pack": "p", "offset": %d, "size": 4}}}`, cas.ChunkBytes-1)
	store, saved := save(t, share{firstRank, "ab", "-best"}, share{secondRank, "c", strings.Repeat("-", cas.ChunkBytes-1) + "wxyz"})
	d, err := Checkpoint(t.Context(), store, saved)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(d.Content)
	if err != nil || int64(len(content)) != d.File.Bytes {
		t.Fatalf("got %d of %d bytes: %v", len(content), d.File.Bytes, err)
	}
	archive := tar.NewReader(bytes.NewReader(content))
	if header, err := archive.Next(); err != nil || header.Name != "net.safetensors" {
		t.Fatal(header, err)
	}
	file, readErr := io.ReadAll(archive)
	tensors, _, err := safetensors.Decode(file)
	if errors.Join(readErr, err) != nil || len(tensors) != 2 || string(tensors[0].Data) != "wxyz" || string(tensors[1].Data) != "abc" {
		t.Errorf("got %v: %v, %v", tensors, readErr, err)
	}
	if got := strings.Join(d.Warnings, "; "); got != "the weights of net lack base (frozen); the weights of net lack partial (not stored completely)" {
		t.Errorf("got the warnings %q", got)
	}
}

func TestOutputs(t *testing.T) {
	for _, c := range []struct{ listing, pack, pattern, want string }{
		{firstRank, "-best", "./out/best.*", "best.pt: best"},
		{firstRank, "-best", "out", "out: best.pt"},
		{firstRank, "-best", ".", "files: out/best.pt"},
		{firstRank, "-best", "final", `had not written to "final"`},
		{firstRank, "-bes", "out", "lacks 4 bytes at offset 1"},
		{`{"files": {"../up": {"mode": 16877}}}`, "", ".", "invalid file name"},
	} {
		store, saved := save(t, share{c.listing, "", c.pack})
		d, err := Output(t.Context(), store, saved, c.pattern)
		var content []byte
		if err == nil {
			content, err = io.ReadAll(d.Content)
		}
		if got := fmt.Sprintf("%s: %.20s %v", d.File.Name, content, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.pattern, got, c.want)
		}
	}
}

func FuzzCatalog(f *testing.F) {
	f.Add(firstRank)
	f.Fuzz(func(t *testing.T, listing string) {
		store, saved := save(t, share{listing, "ab", "-best"})
		if d, err := Checkpoint(t.Context(), store, saved); err == nil {
			if size, err := io.Copy(io.Discard, d.Content); err != nil || size != d.File.Bytes {
				t.Errorf("got %d of %d bytes: %v", size, d.File.Bytes, err)
			}
		}
	})
}
