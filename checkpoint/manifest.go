package checkpoint

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
)

// Checkpoint format versions. All remain readable. Commit uses the oldest format that can represent a checkpoint, so
// that earlier releases can read as many as possible.
const (
	formatInline   = 1 + iota // All chunks are listed in the manifest.
	formatContents            // Some parts list their chunks in Contents.
	formatShared              // Some tables have a Dir.
)

const (
	// chunkBytes is the raw size of every chunk of a slot except the last.
	chunkBytes = 1 << 20
	// maxManifestBytes allows about six million chunks, or 6 TB of state. Commit rejects larger manifests.
	maxManifestBytes = 1 << 30
	// maxVersion is the largest version that fits in the 12 digits of a key.
	maxVersion = 1_000_000_000_000 - 1
)

// ErrDamaged indicates that part of a checkpoint is missing or corrupt.
var ErrDamaged = errors.New("checkpoint is damaged")

// ErrNewer indicates that a checkpoint uses a format from a newer release.
var ErrNewer = errors.New("written by a newer release, which this release cannot read")

// Manifest is the index of a checkpoint. It has everything needed to locate and verify the chunks.
type Manifest struct {
	// Format is filled in by Commit.
	Format int `json:"format"`
	// Training is "<run>/<step>".
	Training string `json:"training"`
	Lineage  uint32 `json:"lineage"`
	Version  uint64 `json:"version"`
	// ModelDigest is the digest of the whole model, as computed by model.Model.Digest.
	ModelDigest string `json:"model_digest"`
	// Numerics is the numerics class of the training job.
	Numerics string    `json:"numerics"`
	Created  time.Time `json:"created"`
	// Parts has one entry per partition, in ascending order.
	Parts []Part `json:"parts"`
	// Stream is the encoded weirv1.Stream of a streaming job. It lists at least the segments that the checkpoint was
	// trained on. Readers of the model do not need it, so it needs no new format.
	Stream []byte `json:"stream,omitempty"`
}

// Part describes one stored partition, as reported by the parameter server that wrote it.
type Part struct {
	Lineage   uint32 `json:"lineage"`
	Version   uint64 `json:"version"`
	Partition uint32 `json:"partition"`
	// Base is the latest committed version known to the writer, or 0. This part may share chunks with that checkpoint.
	Base uint64 `json:"base,omitempty"`
	// First and Values are the offset and length of the partition in the flat parameter vector.
	First  int `json:"first"`
	Values int `json:"values"`
	// ColumnShards is the job's model.Parallel.ColumnShards, which determines the order of that vector. Releases up to
	// 1.0.0 leave it at 0.
	ColumnShards int `json:"column_shards,omitempty"`
	// Slots lists the chunks of the parameters, followed by those of each optimizer state vector. All slots have the
	// same length.
	Slots [][]Chunk `json:"slots"`
	// Tables describes the partition's rows of each embedding table.
	Tables []TablePart `json:"tables,omitempty"`
	// Contents is set if the chunk lists of Slots and Tables are stored outside the manifest.
	Contents *Contents `json:"contents,omitempty"`
	// Chain is the hex-encoded hash chain over all versions up to this one, or empty if disabled.
	Chain string `json:"chain,omitempty"`
	// Records and Loss are the record count and summed loss of the training step that produced this version, or 0 if
	// unknown.
	Records int     `json:"records,omitempty"`
	Loss    float64 `json:"loss,omitempty"`
	// Skipped counts the training steps so far that were skipped because their gradient was not finite.
	Skipped uint64 `json:"skipped,omitempty"`
	// Marks is the number of training steps applied for each replica, in modes where replicas advance independently.
	Marks []uint64 `json:"marks,omitempty"`
	// Missed counts, by tensor index, the updates in which a tensor had no gradient.
	Missed map[int]uint64 `json:"missed,omitempty"`
}

// Chunk refers to a range of a slot (little-endian float32 values) or to some rows of a table. It is compressed with
// zstd, and its key consists of Born, the version that first wrote it, and the digest of the raw bytes.
type Chunk struct {
	SHA256 string `json:"sha256"`
	Born   uint64 `json:"born"`
	// Bytes is the raw size, Stored the compressed one.
	Bytes  int `json:"bytes"`
	Stored int `json:"stored"`
	// Dir is the directory of a chunk that is not stored beside its manifest. It may belong to an earlier job.
	Dir string `json:"dir,omitempty"`
	// Omit marks the rows of the chunk that are not part of this checkpoint, because they have since changed or expired. It
	// is a bitmap in Base64: row i is bit i mod 8 of byte i / 8.
	Omit string `json:"omit,omitempty"`
}

// Sizes returns the raw and compressed size of the part in bytes. Chunks shared with other checkpoints count in full.
func (p Part) Sizes() (raw, stored int64) {
	if p.Contents != nil {
		return p.Contents.Bytes, p.Contents.Stored
	}
	for chunk := range p.chunks() {
		raw += int64(chunk.Bytes)
		stored += int64(chunk.Stored)
	}
	return raw, stored
}

// chunks iterates over the chunks that are listed inline in p.
func (p Part) chunks() iter.Seq[Chunk] {
	return func(yield func(Chunk) bool) {
		if p.Contents != nil {
			for _, chunk := range p.Contents.Chunks {
				if !yield(chunk) {
					return
				}
			}
		}
		for _, slot := range p.Slots {
			for _, chunk := range slot {
				if !yield(chunk) {
					return
				}
			}
		}
		for _, table := range p.Tables {
			for _, chunk := range table.Chunks {
				if !yield(chunk) {
					return
				}
			}
		}
	}
}

// Sizes returns the raw and compressed size of all parts in bytes.
func (m *Manifest) Sizes() (raw, stored int64) {
	for _, part := range m.Parts {
		r, s := part.Sizes()
		raw, stored = raw+r, stored+s
	}
	return raw, stored
}

// Base returns the minimum Base of the parts: the oldest checkpoint with which this one or the next may share chunks.
func (m *Manifest) Base() uint64 {
	return slices.MinFunc(m.Parts, func(a, b Part) int { return cmp.Compare(a.Base, b.Base) }).Base
}

// NumParameters returns the length of the flat parameter vector.
func (m *Manifest) NumParameters() int {
	n := 0
	for _, part := range m.Parts {
		n += part.Values
	}
	return n
}

// Key returns the blob key of the manifest.
func (m *Manifest) Key() string { return Key(m.Training, m.Version, m.Lineage) }

// Key returns the blob key of the manifest with the given training job, version and lineage.
func Key(training string, version uint64, lineage uint32) string {
	return fmt.Sprintf("%s%s/%012d-%d.json", root, training, version, lineage)
}

// envelope is the stored form of a manifest. SHA256 is the checksum of the exact bytes of Manifest.
type envelope struct {
	SHA256   string          `json:"sha256"`
	Manifest json.RawMessage `json:"manifest"`
}

func (m *Manifest) encode() ([]byte, error) {
	if err := m.validate(); err != nil {
		return nil, err
	}
	body, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(envelope{SHA256: digest(body), Manifest: body})
	if err == nil && len(content) > maxManifestBytes {
		err = fmt.Errorf("the manifest is too large: got %d bytes, the limit is %d", len(content), maxManifestBytes)
	}
	return content, err
}

// decode parses and validates a manifest. The sizes in the result are consistent, so callers may allocate based on
// them.
func decode(content []byte) (*Manifest, error) {
	var env envelope
	if err := json.Unmarshal(content, &env); err != nil {
		return nil, err
	}
	if got := digest(env.Manifest); got != env.SHA256 {
		return nil, fmt.Errorf("manifest digest mismatch: expected %s, got %s", env.SHA256, got)
	}
	m := new(Manifest)
	if err := json.Unmarshal(env.Manifest, m); err != nil {
		return nil, err
	}
	return m, m.validate()
}

func (m *Manifest) neededFormat() int {
	for _, part := range m.Parts {
		if slices.ContainsFunc(part.Tables, func(t TablePart) bool { return t.Dir != "" }) {
			return formatShared
		}
	}
	if slices.ContainsFunc(m.Parts, func(p Part) bool { return p.Contents != nil }) {
		return formatContents
	}
	return formatInline
}

func (m *Manifest) validate() error {
	if m.Format > formatShared {
		return fmt.Errorf("unsupported manifest format %d (this release supports formats up to %d): %w", m.Format, formatShared, ErrNewer)
	}
	if m.Format != m.neededFormat() {
		return fmt.Errorf("the manifest declares format %d, but its content requires format %d", m.Format, m.neededFormat())
	}
	if err := blob.CheckKey(m.Training); err != nil {
		return fmt.Errorf("training: %w", err)
	}
	if m.Version > maxVersion {
		return fmt.Errorf("step %d exceeds the maximum %d", m.Version, maxVersion)
	}
	if !isDigest(m.ModelDigest) {
		return fmt.Errorf("invalid model digest %q: expected a SHA-256 digest in hexadecimal", m.ModelDigest)
	}
	if len(m.Parts) == 0 {
		return errors.New("the manifest has no partitions")
	}
	next := 0
	for i, part := range m.Parts {
		if part.Partition != uint32(i) || part.First != next {
			return fmt.Errorf("manifest entry %d is out of order: got partition %d at offset %d, expected partition %d at offset %d",
				i, part.Partition, part.First, i, next)
		}
		if part.Version != m.Version || part.Lineage != m.Lineage {
			return fmt.Errorf("partition %d does not match the manifest: got step %d (lineage %d), expected step %d (lineage %d)",
				i, part.Version, part.Lineage, m.Version, m.Lineage)
		}
		if len(part.Slots) != len(m.Parts[0].Slots) {
			return fmt.Errorf("slot count mismatch: partition %d has %d slots, but partition 0 has %d", i, len(part.Slots), len(m.Parts[0].Slots))
		}
		if !slices.EqualFunc(part.Tables, m.Parts[0].Tables, func(a, b TablePart) bool { return a.Width == b.Width }) {
			return fmt.Errorf("partition %d has different tables than partition 0", i)
		}
		if err := part.validate(); err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
		next += part.Values
	}
	return nil
}

func (p Part) validate() error {
	if p.Values < 0 || len(p.Slots) == 0 {
		return fmt.Errorf("invalid partition size: %d values and %d slots", p.Values, len(p.Slots))
	}
	if p.Chain != "" && !isDigest(p.Chain) {
		return fmt.Errorf("invalid hash chain digest %q: expected a SHA-256 digest in hexadecimal", p.Chain)
	}
	for chunk := range p.chunks() {
		if chunk.Dir != "" { // Born may count the versions of another job.
			if err := tablestore.Dir(chunk.Dir).Check(); err != nil {
				return err
			}
		} else if chunk.Born > p.Version {
			return fmt.Errorf("chunk %s was created at step %d, which is after the checkpoint's step %d", chunk.SHA256, chunk.Born, p.Version)
		}
	}
	if p.Contents != nil {
		return p.Contents.validate(p)
	}
	for s, slot := range p.Slots {
		remaining := p.Values
		for c, chunk := range slot {
			if want := min(remaining, chunkValues) * valueBytes; chunk.Bytes != want || want == 0 || !isDigest(chunk.SHA256) {
				return fmt.Errorf("slot %d: invalid chunk %d (digest %q, %d bytes): expected a SHA-256 digest and %d bytes",
					s, c, chunk.SHA256, chunk.Bytes, want)
			}
			remaining -= chunk.Bytes / valueBytes
		}
		if remaining != 0 {
			return fmt.Errorf("slot %d is missing %d of %d values", s, remaining, p.Values)
		}
	}
	for i, table := range p.Tables {
		if err := table.validate(); err != nil {
			return fmt.Errorf("table %d: %w", i, err)
		}
	}
	return nil
}

func digest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

func isDigest(s string) bool {
	return len(s) == sha256.Size*2 && strings.Trim(s, "0123456789abcdef") == ""
}
