package seen

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

const (
	// MaxBytes bounds the size of a File.
	MaxBytes = 8*MaxRecords + 4096
	format   = 1
)

// File is a Set and its origin. It is stored as a line of JSON, followed by the little-endian fingerprints.
type File struct {
	Format int `json:"format"`
	// Team owns the records.
	Team string `json:"team,omitempty"`
	// Columns identifies what the fingerprints cover. Fingerprints of other columns never match.
	Columns string `json:"columns"`
	// Counters are the columns that only number the records, and which the fingerprints leave out.
	Counters []string `json:"counters,omitempty"`
	// Split identifies the split whose training set has exactly these records, if there is one.
	Split string `json:"split,omitempty"`
	// BeforeDownsampling is set if the fingerprints are known to include the records that downsampling removed, for all
	// ancestors too. Releases up to 1.3 recorded only the sampled ones.
	BeforeDownsampling bool `json:"before_downsampling,omitempty"`
	*Set
}

// Marshal encodes the file.
func (f File) Marshal() []byte {
	f.Format = format
	content, _ := json.Marshal(f) // It has only strings and integers.
	content = slices.Grow(append(content, '\n'), 8*len(f.entries))
	for _, entry := range f.entries {
		content = binary.LittleEndian.AppendUint64(content, entry)
	}
	return content
}

// Parse decodes the result of Marshal.
func Parse(content []byte) (*File, error) {
	header, entries, _ := bytes.Cut(content, []byte{'\n'})
	f := &File{Set: new(Set)}
	if err := json.Unmarshal(header, f); err != nil {
		return nil, fmt.Errorf("the file is damaged: %w", err)
	}
	if f.Format != format {
		return nil, fmt.Errorf("the file has format %d, but this release supports format %d", f.Format, format)
	}
	f.entries = make([]uint64, len(entries)/8)
	for i := range f.entries {
		f.entries[i] = binary.LittleEndian.Uint64(entries[8*i:])
	}
	if len(entries)%8 != 0 || !slices.IsSorted(f.entries) || f.Records < len(f.entries) || f.Halvings < 0 {
		return nil, errors.New("the file is damaged")
	}
	return f, nil
}
