package dataloader

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

const (
	// numWindows is the number of positions at which uncompressed text is sampled, and windowBytes the size of each sample.
	numWindows, windowBytes = 32, 32 << 10
	// numHeads is the number of other files whose start is sampled. headSampleBytes is the decompressed size of such a
	// sample, which must be large compared with the read-ahead of a decompressor.
	numHeads, headSampleBytes = 4, 4 << 20
)

var errNoSample = errors.New("the files cannot be sampled")

// position returns the i-th of n evenly spaced positions in the concatenated files, as a file and an offset in it.
func (e *estimator) position(i, n int) (f File, offset int64) {
	offset = totalBytes(e.files) / int64(2*n) * int64(2*i+1)
	for _, f = range e.files {
		if offset < f.Bytes {
			break
		}
		offset -= f.Bytes
	}
	return f, offset
}

// spreadSamples samples evenly spaced windows. It reports false unless all of them have valid lines of text.
func (e *estimator) spreadSamples(ctx context.Context) (samples []sample, ok bool) {
	for i := range numWindows {
		f, offset := e.position(i, numWindows)
		s, err := e.sampleWindow(ctx, f, offset)
		if err != nil {
			return nil, false
		}
		samples = append(samples, s)
	}
	return samples, true
}

// sampleWindow counts the lines near an offset. It appends them to the start of the file, which has any header, and
// subtracts the records of that start.
func (e *estimator) sampleWindow(ctx context.Context, f File, offset int64) (sample, error) {
	if format, err := f.format(); err != nil || !formatNamed(format).has(isTextual) {
		return sample{}, errNoSample
	}
	file, err := e.open(ctx, f.Path)
	if err != nil {
		return sample{}, err
	}
	defer file.Close() // read only
	head, err := readLines(file, 0)
	if err != nil || bytes.HasPrefix(head, gzipMagic) || bytes.HasPrefix(head, zstdMagic) {
		return sample{}, errNoSample
	}
	window, err := readLines(file, max(min(offset, f.Bytes-windowBytes), 1))
	if err != nil || len(window) == 0 {
		return sample{}, errNoSample
	}
	before, err := e.countContent(ctx, f, head)
	if err != nil {
		return sample{}, err
	}
	after, err := e.countContent(ctx, f, slices.Concat(head, window))
	return sample{records: after.records - before.records, ids: after.ids - before.ids, bytes: float64(len(window))}, err
}

// readLines returns about windowBytes of whole lines. Unless offset is 0, it skips the line that contains the offset.
func readLines(file Input, offset int64) (lines []byte, err error) {
	r := bufio.NewReaderSize(io.NewSectionReader(file, offset, windowBytes+2*tabular.MaxRecordBytes), 2*windowBytes)
	for skips := offset > 0; len(lines) < windowBytes; skips = false {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if !skips {
			lines = append(lines, line...)
		}
	}
	return lines, nil
}

// headSamples samples the start of a few files.
func (e *estimator) headSamples(ctx context.Context) (samples []sample, err error) {
	var previous string
	for i := range numHeads {
		f, _ := e.position(i, numHeads)
		if f.Path == previous {
			samples = append(samples, samples[i-1])
			continue
		}
		s, err := e.sampleHead(ctx, f)
		if err != nil {
			return nil, err
		}
		samples, previous = append(samples, s), f.Path
	}
	return samples, nil
}

func (e *estimator) sampleHead(ctx context.Context, f File) (sample, error) {
	if format, _ := f.format(); format == formatParquet { // readHead reports an unknown format.
		s, err := e.count(ctx, e.open, f, tabular.BlockRows)
		s.bytes = max(s.records, 1) // The footers have the number of records, so this only gives the samples equal weight.
		return s, err
	}
	head, storedBytes, err := readHead(ctx, e.open, f)
	if err != nil {
		return sample{}, err
	}
	s, err := e.countContent(ctx, f, head)
	s.bytes = storedBytes
	return s, err
}

// readHead returns the first records of a text or TFRecord file, decompressed, and their approximate size in the file.
func readHead(ctx context.Context, open Opener, f File) (head []byte, storedBytes float64, err error) {
	format, err := f.format()
	if err != nil || (format != "tfrecord" && !formatNamed(format).has(isTextual)) {
		return nil, 0, errNoSample
	}
	in, err := openInput(ctx, open, f, tabular.Rules{})
	if err != nil {
		return nil, 0, err
	}
	defer in.close()
	content, _, err := decompress(baseName(f.Path), in)
	if err != nil {
		return nil, 0, err
	}
	if head, err = io.ReadAll(io.LimitReader(content, headSampleBytes)); err != nil {
		return nil, 0, err
	}
	end := bytes.LastIndexByte(head, '\n') + 1
	if format == "tfrecord" {
		end = endOfTFRecords(head)
	}
	if end == 0 {
		return nil, 0, errNoSample
	}
	return head[:end], float64(in.bytes) * float64(end) / float64(len(head)), nil
}

// endOfTFRecords returns the length of the whole records at the start of content.
func endOfTFRecords(content []byte) (end int) {
	const frameBytes = 16 // the length of a record, and two checksums
	for len(content)-end >= frameBytes {
		length := binary.LittleEndian.Uint64(content[end:])
		if length > uint64(len(content)-end-frameBytes) {
			break
		}
		end += frameBytes + int(length)
	}
	return end
}
