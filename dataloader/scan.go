package dataloader

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// Opener opens an input file. The caller supplies it, so that this package performs no I/O itself; package source
// has the implementations.
type Opener func(ctx context.Context, path string) (Input, error)

// scan reads all records of a file in order. It calls bind once the header is known, unless the file is empty. It
// returns f with its size and SHA-256. If f already has a SHA-256 and the content differs, the error names the file.
func scan(ctx context.Context, open Opener, f File, rules tabular.Rules, bind func(*tabular.Layout) error, visit visitor) (File, error) {
	if f.cached != nil {
		if read, isReplayed, err := scanBlocks(ctx, open, f, rules, bind, visit); isReplayed || err != nil {
			return read, err
		}
	}
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return File{}, err
	}
	defer in.close()
	failure := in.decode(ctx, open, f, bind, visit)
	if ctx.Err() != nil {
		return File{}, context.Cause(ctx)
	}
	// A digest mismatch takes precedence: decoding errors in a file that has changed are misleading.
	read, err := in.verify(f)
	if err != nil {
		return File{}, err
	}
	return read, failure
}

// scanBlocks is scan for a file that has suitable blocks, or gets them. Otherwise it reports false, and may have called bind.
func scanBlocks(
	ctx context.Context, open Opener, f File, rules tabular.Rules, bind func(*tabular.Layout) error, visit visitor,
) (read File, isReplayed bool, err error) {
	// An empty file must not be bound.
	if index, err := f.cached.decodings[0].open(ctx, open, len(f.cached.decodings) == 1); err != nil || (index != nil && index.IsEmpty) {
		return read, false, err
	}
	l := probeLayout(baseName(f.Path), rules)
	if bind(l) != nil { // The file's own layout gives the better error.
		return read, false, nil
	}
	source, err := f.cached.find(ctx, open, l)
	if source == nil {
		return read, false, err
	}
	read = File{Path: f.Path, SHA256: f.SHA256, Bytes: source.index.Bytes, Options: f.Options, cached: f.cached}
	return read, true, source.replay(ctx, open, l, visit)
}

// visitError adds the position of a block to an error of a visitor, which may be nil.
func visitError(err error, path string, rows, first int) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s, in the %d records starting at record %d: %w", baseName(path), rows, first, err)
}

// input is an open file that is hashed while it is read.
type input struct {
	tabular.Rules
	path   string
	file   Input
	hash   hash.Hash // nil if the file will not be verified
	bytes  int64
	err    error  // of the first failed read; a buffered reader may drop it, so every later read repeats it
	labels *input // the label file of an IDX image file

	options     FileOptions
	sample      *fileSample  // if not nil, infers the options while the file is opened
	check       *sampleCheck // nil unless the file has a newSample
	innerFormat string       // format of the table inside a ZIP archive, once it is open
}

// openInput opens a file, and its label file if it has one. The caller must call close.
func openInput(ctx context.Context, open Opener, f File, rules tabular.Rules) (*input, error) {
	file, err := open(ctx, f.Path)
	if err != nil {
		return nil, err
	}
	in := &input{path: f.Path, Rules: rules, file: file, hash: sha256.New(), options: f.options()}
	if f.sample != nil {
		in.check = &sampleCheck{f.sample, xxhash.New()}
	}
	if f.Labels != nil {
		if in.labels, err = openInput(ctx, open, *f.Labels, rules); err != nil {
			return nil, errors.Join(err, file.Close())
		}
	}
	return in, nil
}

func (in *input) close() {
	_ = in.file.Close() // read only
	if in.labels != nil {
		in.labels.close()
	}
}

// Read reads the raw bytes of the file. It hashes them if the input has a hash.
func (in *input) Read(p []byte) (int, error) {
	if in.err != nil {
		return 0, in.err
	}
	n, err := in.file.Read(p)
	if !errors.Is(err, io.EOF) {
		in.err = err
	}
	if in.hash != nil {
		in.hash.Write(p[:n])
	}
	in.check.add(p[:n], in.bytes)
	in.bytes += int64(n)
	return n, err
}

// newReader returns a reader for the file's format, with the rules and constants applied. The reader is nil if there is
// an error or if the file is empty, which is not an error.
func (in *input) newReader() (tabular.Reader, error) {
	r, err := in.open()
	if empty := (*tabular.EmptyFileError)(nil); errors.As(err, &empty) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	l := r.Columns()
	l.DurationUnits = in.options.DurationUnits
	l.Rules, l.Markers = in.Rules, in.Rules.MissingMarkers()
	if l.OpenEnded {
		l.Constants = in.options.Constants
	} else {
		l.AddConstants(in.options.Constants)
	}
	return r, nil
}

// open selects the format by the name and the content of the file, and returns its reader.
func (in *input) open() (tabular.Reader, error) {
	if isRecordFormat(in.options.Format) && in.file.Size() != 0 {
		return in.openRecord()
	}
	p, err := in.unpack()
	if err != nil {
		return nil, err
	}
	if in.Rules.GivenHeader != nil && p.format.name != formatCSV && p.format.name != formatXLSX {
		return nil, fmt.Errorf("%s: the 'header' setting applies only to CSV files, and this file is %s", p.name, p.format.name)
	}
	if p.format.has(isTextual) {
		if bytes.HasPrefix(p.head, []byte(parquet.Magic)) {
			return in.openParquet(p)
		}
		if err := cmp.Or(checkText(p.name, p.head), in.checkEncoding(p)); err != nil {
			return nil, err
		}
	}
	return p.format.open(in, p)
}

// unpack returns the table in the file, which may be compressed or an archive.
func (in *input) unpack() (p payload, err error) {
	format, err := outerFormat(in.path, in.options)
	switch {
	case err != nil && in.Rules.Requested != nil:
		format = formatCSV
	case err != nil:
		return p, err
	}
	p = payload{name: baseName(in.path), format: formatNamed(format), stream: in, file: in.file}
	if in.file.Size() == 0 {
		return p, &tabular.EmptyFileError{Text: p.name + " is empty"}
	}
	if format == formatZip {
		if p, err = in.unzip(p); err != nil {
			return p, err
		}
		in.innerFormat = p.format.name
	}
	if p.format.has(randomAccess) {
		return p, nil
	}
	p.content, p.head, err = decompress(p.name, p.stream)
	return p, err
}

// decode passes all records of the file to visit.
func (in *input) decode(ctx context.Context, open Opener, f File, bind func(*tabular.Layout) error, visit visitor) error {
	r, err := in.newReader()
	if r == nil {
		return err
	}
	if err := bind(r.Columns()); err != nil {
		return err
	}
	var roles *roleReader
	if l := r.Columns(); l.Weight != "" || l.Group != "" {
		if roles, err = openRoles(ctx, open, f, l); err != nil {
			return err
		}
		defer roles.in.close()
	}
	var b tabular.Block
	for index := 0; ; index += b.Rows {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b.Weights, b.Groups = b.Weights[:0], b.Groups[:0]
		err := r.ReadBlock(&b)
		if err == nil && roles != nil {
			err = roles.complete(&b)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if b.Rows == 0 {
			continue // All records of the block were skipped.
		}
		if err := visit(&b); err != nil {
			return visitError(err, in.path, b.Rows, index)
		}
	}
}

// verify hashes the bytes that the decoder has not read, and compares the digest with that of f, if any. Random-access
// formats are hashed entirely here, after decoding, so a change during decoding is detected too.
func (in *input) verify(f File) (File, error) {
	if _, err := io.Copy(io.Discard, in); err != nil {
		return File{}, err
	}
	read := File{Path: in.path, SHA256: hex.EncodeToString(in.hash.Sum(nil)), Bytes: in.bytes, Options: f.Options, cached: f.cached}
	if f.SHA256 != "" && f.SHA256 != read.SHA256 {
		return File{}, fmt.Errorf("%s changed during the run: its SHA-256 was %.12s… and is now %.12s…; submit the run again",
			f.Path, f.SHA256, read.SHA256)
	}
	in.check.finish()
	if in.labels != nil {
		labels, err := in.labels.verify(*f.Labels)
		if err != nil {
			return File{}, err
		}
		read.Labels = &labels
	}
	return read, nil
}

// visitor receives the next records of a file. It may modify the block, but must not retain it.
type visitor func(b *tabular.Block) error
