package dataloader

import (
	"sort"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/internal/kernel/random"
)

// The independent random choices that a Selection makes for each record.
const (
	holdOutStream    = 0
	downsampleStream = 3
)

// fileKey is the source of the random choices for the records of one file; see Selection.ByFile.
type fileKey struct {
	first uint64 // index of the file's first record across all files
	hash  uint64 // of the file's digest
}

// addFile announces the next file of the selection, whose first record has the given index. s may be nil.
func (s *Selection) addFile(f File, first uint64) {
	if s != nil && s.ByFile {
		s.files = append(s.files, fileKey{first, xxhash.Sum64String(f.SHA256)})
	}
}

// located returns the dataset with a Selection of its own that knows where each file begins. Unlike assigned, it reads nothing.
func (d Dataset) located() Dataset {
	if d.Selection == nil {
		return d
	}
	s := *d.Selection
	s.files, s.unsampled = nil, nil
	first := uint64(0)
	for _, f := range d.Files {
		s.addFile(f, first)
		if end := f.sampledFrom(); end > f.Skip {
			s.unsampled = append(s.unsampled, recordRange{first + uint64(f.Skip), first + uint64(end)})
		}
		first += uint64(f.Records)
	}
	d.Selection = &s
	return d
}

// draw returns a uniform random number in [0, 1) for the record with the given index across all files.
func (s *Selection) draw(stream, record uint64) float64 {
	key := random.Key{Seed: s.Seed, Purpose: random.Split, Stream: stream}
	if s.ByFile {
		next := sort.Search(len(s.files), func(i int) bool { return s.files[i].first > record })
		file := s.files[next-1]
		key.Stream ^= file.hash
		record -= file.first
	}
	// A float64 represents 53 bits exactly, so comparisons are deterministic.
	return float64(random.Uint64(key, record)>>11) / (1 << 53)
}
