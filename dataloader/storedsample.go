package dataloader

import (
	"context"
	"hash"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// This file keeps what Prepare has inferred from the start of a CSV file, so that later splits do not open it (D27).

// storedSample is the effect of fileSample.read.
type storedSample struct {
	Options        FileOptions
	Header         []string
	Separator      string
	Columns        []dialect.Column
	MayHaveTotals  bool
	Formats, Notes []string // see noteLog
	// Budget is the number of bytes that searchMark was allowed to read, and Spent the number that it read.
	Budget, Spent int
}

// holdsFor reports whether sampling with a budget would have the same result.
func (s *storedSample) holdsFor(budget int) bool {
	return budget == s.Budget || s.Spent < min(budget, s.Budget)
}

// newSample is a sample that the file's decoder stores if it verifies the same text. The file may have changed in between.
type newSample struct {
	key        string
	value      *storedSample
	bytes      int64  // that were read
	hash       uint64 // of those bytes
	isVerified atomic.Bool
}

// loadSamples returns the key of each file's sample, or "" if it is not stored, and the samples that exist.
func loadSamples(ctx context.Context, c *BlockCache, files []File, settings []Preparation) (keys []string, samples []*storedSample) {
	keys, samples = make([]string, len(files)), make([]*storedSample, len(files))
	if c == nil || totalBytes(files) < c.MinBytes {
		return keys, samples
	}
	const sampleSize = 64 << 10
	_ = readahead.Each(ctx, len(files), readahead.AtMost(sampleSize), func(ctx context.Context, i int) error { // Prepare reads the files instead.
		f, err := settings[i].withFormat(files[i])
		if format, _ := f.format(); err != nil || format != formatCSV || f.SHA256 == "" || f.options().Schema != nil {
			return nil
		}
		keys[i] = digestOf(f.SHA256, baseName(f.Path), f.Options, settings[i], settings[i].edition()) + "/sample"
		sample := new(storedSample)
		exists, err := c.load(ctx, keys[i], sample)
		if exists && len(sample.Formats) == len(sample.Notes) && len(sample.Columns) <= len(sample.Header) {
			samples[i] = sample
			_, err = c.Store.Touch(ctx, keys[i])
		}
		return err
	})
	return keys, samples
}

// readOrRestore is read with the results of loadSamples. It returns the sample to store, or nil.
func (s *fileSample) readOrRestore(ctx context.Context, open Opener, f File, hasSiblings bool, key string, stored *storedSample) (*newSample, error) {
	if key == "" {
		return nil, s.read(ctx, open, f, hasSiblings)
	}
	log, budget := s.log, s.remainingBudget()
	if stored != nil && stored.holdsFor(budget) {
		s.options, s.header, s.separator, s.columns, s.mayHaveTotals = stored.Options, stored.Header, stored.Separator, stored.Columns, stored.MayHaveTotals
		if s.budget != nil {
			*s.budget -= stored.Spent
		}
		log.addAll(stored.Formats, stored.Notes)
		return nil, nil
	}
	own := new(noteLog)
	s.log, s.hash = own, xxhash.New()
	err := s.read(ctx, open, f, hasSiblings)
	s.log = log
	log.addAll(own.formats, own.notes)
	in := s.input
	s.input = nil
	if err != nil || s.columns == nil || in.err != nil || in.file.Size() != f.Bytes {
		return nil, err
	}
	value := &storedSample{
		Options: s.options, Header: s.header, Separator: s.separator, Columns: s.columns, MayHaveTotals: s.mayHaveTotals,
		Formats: own.formats, Notes: own.notes, Budget: budget, Spent: budget - s.remainingBudget(),
	}
	return &newSample{key: key, value: value, bytes: in.bytes, hash: s.hash.Sum64()}, nil
}

func (s *fileSample) remainingBudget() int {
	if s.budget == nil {
		return 0
	}
	return max(*s.budget, 0)
}

// sampleCheck compares the start of a file with the text of its newSample.
type sampleCheck struct {
	*newSample
	read hash.Hash64
}

// add receives the bytes at an offset.
func (c *sampleCheck) add(text []byte, offset int64) {
	if c != nil && offset < c.bytes {
		c.read.Write(text[:min(int64(len(text)), c.bytes-offset)])
	}
}

// finish is called once the file's digest is verified.
func (c *sampleCheck) finish() {
	if c != nil && c.read.Sum64() == c.hash {
		c.isVerified.Store(true)
	}
}
