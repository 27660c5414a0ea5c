package cas

import (
	"context"
	"encoding/json"
	"io"
	"path"
	"slices"
)

// The digest of a directory is that of its whole archive. An index has the state of the hash after each file, so that an
// archive with the same first files can continue from there (O6).

// DigestsPrefix is the blob key prefix of records that only save the work of hashing some content again.
const DigestsPrefix = "digests/"

const indexPrefix = DigestsPrefix + "archives/"

// indexEntry describes a file of an archive that PutMembers has written.
type indexEntry struct {
	Name []byte `json:"name"` // not a string, because it need not be UTF-8
	Mode int64  `json:"mode"`
	// The content has Bytes bytes from Offset. Its padding ends at End.
	Offset int64 `json:"offset"`
	Bytes  int64 `json:"bytes"`
	End    int64 `json:"end"`
	// Hash is the state of the hash of the archive up to End.
	Hash []byte `json:"hash"`
}

// indexedArchive is a stored directory that has an index.
type indexedArchive struct {
	content *Reader
	index   []indexEntry
}

func (s Store) putIndex(ctx context.Context, digest string, index []indexEntry) {
	if content, err := json.Marshal(index); err == nil {
		_ = s.blobs.Put(ctx, indexPrefix+digest, content) // Without it, the next append reads the archive.
	}
}

// indexedMembers lists the files of an archive without reading it. It returns nil if there is no usable index.
func (s Store) indexedMembers(ctx context.Context, r *Reader) []Member {
	if len(r.header.Chunks) == 0 {
		return nil
	}
	a := &indexedArchive{content: r}
	content, err := s.blobs.Get(ctx, indexPrefix+r.digest, maxHeaderBytes)
	if err != nil || json.Unmarshal(content, &a.index) != nil {
		return nil
	}
	var members []Member
	var end int64
	for i, e := range a.index {
		if e.Offset <= end || e.Offset > e.End || e.Bytes < 0 || e.Bytes > e.End-e.Offset || e.End > r.Size() {
			return nil
		}
		end = e.End
		members = append(members, Member{
			Name: path.Clean(string(e.Name)), Content: io.NewSectionReader(r, e.Offset, e.Bytes), mode: e.Mode, archive: a, position: i,
		})
	}
	return members
}

// resumeArchive returns a Writer for an archive of members, and the index of the first members, which it already contains.
func (s Store) resumeArchive(ctx context.Context, members []Member) (*Writer, []indexEntry, error) {
	shared := 0
	for i, m := range members {
		if m.archive == nil || m.archive != members[0].archive || m.position != i || m.Name != string(m.archive.index[i].Name) {
			break
		}
		shared++
	}
	if shared == 0 {
		return s.Writer(ctx), nil, nil
	}
	base, index := members[0].archive.content, members[0].archive.index[:shared:shared]
	// A recent list protects its chunks from the collector (O4). Touching each of them would copy it in a bucket.
	if exists, err := s.blobs.Touch(ctx, Prefix+base.digest); !exists {
		return s.Writer(ctx), nil, err
	}
	last := index[shared-1]
	fullChunks := last.End / ChunkBytes
	state := writerState{Bytes: last.End, Chunks: slices.Clone(base.header.Chunks[:fullChunks]), Hash: last.Hash, Buffer: make([]byte, last.End%ChunkBytes)}
	if _, err := base.ReadAt(state.Buffer, fullChunks*ChunkBytes); err != nil {
		return nil, nil, err
	}
	w, err := s.restore(ctx, state)
	return w, index, err
}
