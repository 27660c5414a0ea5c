package checkpoint

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// maxInlineChunks is the default limit on the chunks listed directly in a manifest, about 30 MB of JSON.
	maxInlineChunks = 200_000
	// maxReportedChunks limits the chunks listed in the report of one part, so that the report fits in a message.
	maxReportedChunks = 50_000
	// entryBytes is about the size of a chunk's entry without Omit.
	entryBytes = 150
)

// Contents points to the chunk lists of a part that has too many chunks to list inline. The lists are themselves stored
// as chunks, so the manifest stays small and a reader loads only the lists of the partitions it needs.
type Contents struct {
	// Chunks, concatenated, hold the JSON encoding of chunkLists.
	Chunks []Chunk `json:"chunks"`
	// Digest covers all listed chunks; see Part.digest.
	Digest string `json:"digest"`
	// Number is the number of listed chunks. Bytes and Stored are their total raw and compressed sizes.
	Number int   `json:"number"`
	Bytes  int64 `json:"bytes"`
	Stored int64 `json:"stored"`
}

// chunkLists lists the chunks of each slot and each table.
type chunkLists struct {
	Slots  [][]Chunk `json:"slots"`
	Tables [][]Chunk `json:"tables,omitempty"`
}

// spillLists moves a part's chunk lists into separate chunks if they are too long to store inline.
func (p *partWriter) spillLists(ctx context.Context, part *Part, partitions int) error {
	limit := min(maxInlineChunks/max(partitions, 1), maxReportedChunks)
	if p.MostNamed > 0 {
		limit = p.MostNamed
	}
	numChunks := part.NumChunks()
	if numChunks+part.omitBytes()/entryBytes <= limit {
		return nil
	}
	contents := &Contents{Digest: part.digest(), Number: numChunks}
	contents.Bytes, contents.Stored = part.Sizes()
	l := chunkLists{Slots: part.Slots}
	for _, table := range part.Tables {
		l.Tables = append(l.Tables, table.Chunks)
	}
	encoded, err := json.Marshal(l)
	if err != nil {
		return err
	}
	contents.Chunks = make([]Chunk, (len(encoded)+chunkBytes-1)/chunkBytes)
	p.group, p.ctx = errgroup.WithContext(ctx)
	for i := range contents.Chunks {
		piece := encoded[i*chunkBytes : min((i+1)*chunkBytes, len(encoded))]
		if err := p.write("contents", "", &contents.Chunks[i], func(raw []byte) ([]byte, error) { return append(raw, piece...), nil }); err != nil {
			return errors.Join(err, p.group.Wait())
		}
	}
	part.Contents, part.Slots = contents, make([][]Chunk, len(part.Slots))
	for i := range part.Tables {
		part.Tables[i].Chunks = nil
	}
	return p.group.Wait()
}

// loadPart returns the Part of a partition, loading its chunk lists if they are stored separately.
func (m *Manifest) loadPart(ctx context.Context, store blob.Store, partition int) (Part, error) {
	p := m.Parts[partition]
	if p.Contents == nil {
		return p, nil
	}
	var encoded []byte
	for _, chunk := range p.Contents.Chunks {
		raw, err := readChunk(ctx, store, m.Training, chunk)
		if err != nil {
			return Part{}, fmt.Errorf("checkpoint: %s, contents of partition %d: %w", m.Key(), partition, err)
		}
		encoded = append(encoded, raw...)
	}
	loaded, err := p.withLists(encoded)
	if err != nil {
		return Part{}, fmt.Errorf("checkpoint: %s, contents of partition %d: %w: %w", m.Key(), partition, ErrDamaged, err)
	}
	return loaded, nil
}

// chunksOf iterates over all chunks of a partition, starting with any that hold its chunk lists. Iteration stops after
// an error.
func (m *Manifest) chunksOf(ctx context.Context, store blob.Store, partition int) iter.Seq2[Chunk, error] {
	return func(yield func(Chunk, error) bool) {
		part := m.Parts[partition]
		for chunk := range part.chunks() {
			if !yield(chunk, nil) {
				return
			}
		}
		if part.Contents == nil {
			return
		}
		part, err := m.loadPart(ctx, store, partition)
		if err != nil {
			yield(Chunk{}, err)
			return
		}
		for chunk := range part.chunks() {
			if !yield(chunk, nil) {
				return
			}
		}
	}
}

// withLists decodes and verifies separately stored chunk lists, and returns p with the lists inline.
func (p Part) withLists(encoded []byte) (Part, error) {
	var l chunkLists
	if err := json.Unmarshal(encoded, &l); err != nil {
		return Part{}, err
	}
	if len(l.Slots) != len(p.Slots) || len(l.Tables) != len(p.Tables) {
		return Part{}, fmt.Errorf("chunk list count mismatch: expected %d slots and %d tables, got %d slots and %d tables",
			len(p.Slots), len(p.Tables), len(l.Slots), len(l.Tables))
	}
	digest := p.Contents.Digest
	p.Contents, p.Slots, p.Tables = nil, l.Slots, slices.Clone(p.Tables)
	for i, chunks := range l.Tables {
		p.Tables[i].Chunks = chunks
	}
	if got := p.digest(); got != digest {
		return Part{}, fmt.Errorf("chunk list digest mismatch: expected %s, got %s", digest, got)
	}
	return p, p.validate()
}

func (c *Contents) validate(p Part) error {
	for _, slot := range p.Slots {
		if len(slot) > 0 {
			return errors.New("chunks are listed both in the manifest and in a separate contents object")
		}
	}
	for _, table := range p.Tables {
		if len(table.Chunks) > 0 || table.Rows < 0 || table.Width < 0 || table.Width > maxWidth {
			return fmt.Errorf("invalid embedding table (%d rows, %d values per row): the size is out of range, or the chunks are listed twice",
				table.Rows, table.Width)
		}
	}
	if !isDigest(c.Digest) || c.Number < 0 || c.Bytes < 0 || c.Stored < 0 {
		return fmt.Errorf("invalid contents object: digest %q, %d chunks, %d bytes, %d bytes stored", c.Digest, c.Number, c.Bytes, c.Stored)
	}
	total := 0
	for i, chunk := range c.Chunks {
		total += chunk.Bytes
		if chunk.Bytes <= 0 || chunk.Bytes > chunkBytes || total > maxManifestBytes || !isDigest(chunk.SHA256) {
			return fmt.Errorf("invalid chunk %d of the contents object: digest %q, %d bytes", i, chunk.SHA256, chunk.Bytes)
		}
	}
	return nil
}

// digest hashes the part's data chunks. The result is the same whether they are listed inline or in Contents.
func (p Part) digest() string {
	if p.Contents != nil {
		return p.Contents.Digest
	}
	h := sha256.New()
	add := func(chunks []Chunk) {
		fmt.Fprintln(h, len(chunks))
		for _, chunk := range chunks {
			fmt.Fprintln(h, chunk.SHA256+chunk.Omit, chunk.Bytes)
		}
	}
	for _, slot := range p.Slots {
		add(slot)
	}
	for _, table := range p.Tables {
		add(table.Chunks)
	}
	return hex.EncodeToString(h.Sum(nil))
}

// NumChunks returns the number of data chunks.
func (p Part) NumChunks() int {
	if p.Contents != nil {
		return p.Contents.Number
	}
	n := 0
	for range p.chunks() {
		n++
	}
	return n
}

// omitBytes returns the size of the Omit fields of all chunks.
func (p Part) omitBytes() (n int) {
	for chunk := range p.chunks() {
		n += len(chunk.Omit)
	}
	return n
}
