// Package checkpoint stores the parameters and optimizer state of a training job at one version in a blob store.
//
// Each parameter server uses a Writer to store its partitions as content-addressed chunks, skipping chunks that the
// previous checkpoint already has. Once all parts are reported, the coordinator writes the manifest with Commit, which
// makes the checkpoint visible. Every chunk is verified against its digest when read. Sweep garbage collects old
// checkpoints. The blob keys are:
//
//	checkpoints/<run>/<step>/chunks/<version that first wrote it, 12 digits>/<sha256 of the raw bytes>
//	checkpoints/<run>/<step>/<version, 12 digits>-<lineage>.json
//
// The chunks of a large embedding table are below tables/ instead, where later jobs can share them.
//
// The package has no global state, and no goroutine outlives a call. Start with State and Manifest.
package checkpoint

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/sparse"
)

const (
	// root is the key prefix of all checkpoints.
	root = "checkpoints/"
	// chunkDir is the subdirectory that holds a training job's chunks.
	chunkDir    = "chunks/"
	valueBytes  = 4
	chunkValues = chunkBytes / valueBytes
	// maxOverhead bounds the bytes that zstd framing can add to a chunk.
	maxOverhead = 1024
)

// ErrConflict is returned by Commit if a manifest of the same version exists with different content. Training is
// deterministic, so one of the two computations was wrong.
var ErrConflict = errors.New("another checkpoint of the same step has different content")

// State is the state of one partition of a training job at one version.
type State struct {
	// Training is "<run>/<step>".
	Training  string
	Lineage   uint32
	Version   uint64
	Partition uint32
	// Partitions is the total number of partitions; 0 means 1.
	Partitions int
	// First is the offset of the partition in the flat parameter vector.
	First int
	// Slots holds the parameters, followed by the optimizer state vectors. All have the same length.
	Slots [][]float32
	// Live replaces Slots and Tables when training continues during the write.
	Live *Live
	// Tables holds the partition's rows of each embedding table, in any order.
	Tables []sparse.Rows
	// Sources streams the tables that were too large to load. The elements for loaded tables are nil. Writers ignore this
	// field.
	Sources []Source
	// Chain is the hash chain over all versions up to this one, or zero if disabled.
	Chain [32]byte
	// Records and Loss are the record count and summed loss of the training step that produced this version, or 0 if
	// unknown.
	Records int
	Loss    float64
	// Skipped counts the training steps so far whose update was skipped.
	Skipped uint64
	// Marks is the number of training steps applied for each replica, or nil if it is Version for all of them.
	Marks []uint64
	// Missed counts, by tensor index, the updates in which a tensor had no gradient.
	Missed map[int]uint64
	// IsLast makes a Writer verify all chunks that it reuses instead of a sample, because no later checkpoint will repair one.
	IsLast bool
}

// Live gives incremental access to a snapshot of a partition that is still being updated.
type Live struct {
	Slots, Values int // number of slots, and of values per slot
	// Read copies a slot's values, starting at offset first, to dst. Each value is read once, in ascending order.
	Read   func(dst []float32, slot, first int) error
	Tables []LiveTable
}

// LiveTable is a table that consists of stored chunks and of pieces. Each non-empty piece becomes a chunk.
type LiveTable struct {
	Width, Pieces int
	// Kept lists the stored chunks, which Writer.Reusable must have accepted.
	Kept []Chunk
	// Dir is the TablePart.Dir of the result.
	Dir string
	// Read returns the rows of a piece, at most ChunkRows, which are valid until the next call. Each piece is read at
	// most once, in ascending order.
	Read func(piece int) (*sparse.Rows, error)
	// Chunks holds the chunk last written for each piece, if pieces are stable across versions. WritePart updates it.
	Chunks []Chunk
	// Changed reports whether a piece may differ from its entry in Chunks. An unchanged piece need not be read if the
	// base checkpoint has that chunk.
	Changed func(piece int) bool
}

// Source iterates over the rows of a table in pieces of at most ChunkRows. A piece is valid until the next one is
// yielded. Iteration stops after an error.
type Source = iter.Seq2[*sparse.Rows, error]

// newPart returns the Part for s, with its chunks not yet filled in.
func (s State) newPart() Part {
	slots, values := len(s.Slots), 0
	if s.Live != nil {
		slots, values = s.Live.Slots, s.Live.Values
	} else {
		values = len(s.Slots[0])
	}
	part := Part{
		Lineage: s.Lineage, Version: s.Version, Partition: s.Partition, First: s.First,
		Values: values, Slots: make([][]Chunk, slots), Records: s.Records, Loss: s.Loss, Skipped: s.Skipped, Marks: s.Marks, Missed: s.Missed,
	}
	if s.Chain != [32]byte{} {
		part.Chain = hex.EncodeToString(s.Chain[:])
	}
	for i, slot := range s.Slots {
		if len(slot) != part.Values {
			panic(fmt.Sprintf("checkpoint: slot %d has %d values, slot 0 has %d", i, len(slot), part.Values))
		}
	}
	for i := range part.Slots {
		part.Slots[i] = make([]Chunk, (values+chunkValues-1)/chunkValues)
	}
	for _, rows := range s.Tables {
		part.Tables = append(part.Tables, TablePart{Width: rows.Width})
	}
	if s.Live != nil {
		for _, table := range s.Live.Tables {
			part.Tables = append(part.Tables, TablePart{Width: table.Width, Dir: table.Dir})
		}
	}
	return part
}

// Commit makes a checkpoint visible by writing its manifest, unless one exists. It is idempotent, so successive leaders
// may retry it; an existing manifest with different content yields ErrConflict. The parts may be in any order.
func Commit(ctx context.Context, store blob.Store, m Manifest) (key string, err error) {
	m.Format = m.neededFormat()
	m.Parts = slices.SortedFunc(slices.Values(m.Parts), func(a, b Part) int { return cmp.Compare(a.Partition, b.Partition) })
	content, err := m.encode()
	if err != nil {
		return "", fmt.Errorf("checkpoint: commit %s: %w", m.Key(), err)
	}
	key = m.Key()
	created, err := store.Create(ctx, key, content)
	if err != nil {
		return "", fmt.Errorf("checkpoint: commit: %w", err)
	}
	if created {
		return key, nil
	}
	existing, err := Read(ctx, store, key)
	if err != nil {
		return "", err
	}
	same, err := existing.sameState(ctx, store, &m)
	if err == nil && !same {
		err = ErrConflict
	}
	if err != nil {
		return "", fmt.Errorf("checkpoint: commit %s: %w", key, err)
	}
	return key, nil
}

// Read returns the manifest stored at key.
func Read(ctx context.Context, store blob.Store, key string) (*Manifest, error) {
	content, err := store.Get(ctx, key, maxManifestBytes)
	if errors.Is(err, blob.ErrDamaged) {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	m, err := decode(content)
	if err == nil && m.Key() != key {
		err = fmt.Errorf("belongs to %s", m.Key())
	}
	if errors.Is(err, ErrNewer) {
		return nil, fmt.Errorf("checkpoint: %s: %w", key, err)
	}
	if err != nil {
		return nil, fmt.Errorf("checkpoint: manifest %s: %w: %w", key, ErrDamaged, err)
	}
	return m, nil
}

var manifestKey = regexp.MustCompile(`^` + root + `.+/([0-9]{12})-[0-9]+\.json$`)

// versionOf returns the version in a manifest key, or 0 if key is not a manifest key.
func versionOf(key string) uint64 {
	if match := manifestKey.FindStringSubmatch(key); match != nil {
		version, _ := strconv.ParseUint(match[1], 10, 64) // twelve digits cannot overflow
		return version
	}
	return 0
}

// Find returns the manifest of a training job at the given version, choosing the latest lineage if there are several.
// It returns blob.ErrNotFound if there is none.
func Find(ctx context.Context, store blob.Store, training string, version uint64) (*Manifest, error) {
	objects, err := store.List(ctx, fmt.Sprintf("%s%s/%012d-", root, training, version))
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	lineage := func(o blob.Object) int {
		n, _ := strconv.Atoi(strings.TrimSuffix(o.Key[strings.LastIndexByte(o.Key, '-')+1:], ".json")) // a malformed key counts as lineage 0
		return n
	}
	if len(objects) == 0 {
		return nil, fmt.Errorf("checkpoint: step %d of %s: %w", version, training, blob.ErrNotFound)
	}
	return Read(ctx, store, slices.MaxFunc(objects, func(a, b blob.Object) int { return cmp.Compare(lineage(a), lineage(b)) }).Key)
}

// List returns the manifests whose keys start with prefix, such as "checkpoints/<run>/", sorted by training job,
// version and lineage. Unreadable manifests are omitted and reported in the error.
func List(ctx context.Context, store blob.Store, prefix string) ([]*Manifest, error) {
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	var manifests []*Manifest
	var unreadable []error
	for _, object := range objects {
		if !manifestKey.MatchString(object.Key) {
			continue
		}
		m, err := Read(ctx, store, object.Key)
		if err != nil {
			unreadable = append(unreadable, err)
			continue
		}
		manifests = append(manifests, m)
	}
	slices.SortFunc(manifests, func(a, b *Manifest) int {
		return cmp.Or(cmp.Compare(a.Training, b.Training), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Lineage, b.Lineage))
	})
	return manifests, errors.Join(unreadable...)
}

// Key returns the blob key of a chunk in a checkpoint of the given training job.
func (c Chunk) Key(training string) string {
	if c.Dir != "" {
		return fmt.Sprintf("%s/%012d/%s", c.Dir, c.Born, c.SHA256)
	}
	return fmt.Sprintf("%s%s/%s%012d/%s", root, training, chunkDir, c.Born, c.SHA256)
}
