package dataloader

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
)

// Opener opens an input file. The caller supplies it, so that this package performs no I/O of its own; package source
// has the implementations.
type Opener func(ctx context.Context, path string) (Input, error)

// Input is an open input file, local or remote. Read is sequential; ReadAt does not change its position. An Input is
// used by one goroutine at a time.
type Input interface {
	io.ReadCloser
	io.ReaderAt
	// Size returns the size in bytes.
	Size() int64
}

// Reader reads the records of one file in order. It is the interface between package dataloader and a file format. A
// caller uses either ReadBlock or ReadStrings, not both.
type Reader interface {
	// Columns returns the layout, through which the caller selects columns before it reads the first record.
	Columns() *layout
	// ReadBlock overwrites b with the next records. b is empty if all of them were skipped as invalid. After the last
	// record, ReadBlock returns io.EOF.
	ReadBlock(b *block) error
	// ReadStrings returns the next record with one string per column, regardless of which features are bound. The slice
	// is valid until the next call.
	ReadStrings() ([]string, error)
	// WrapError prefixes err with the position of a column in the last record that ReadStrings returned.
	WrapError(column int, err error) error
}

// RecordReader reads one record at a time. BlockReader adapts it to Reader.
type RecordReader interface {
	Columns() *layout
	ReadStrings() ([]string, error)
	// ReadRecord stores the features of the next record in dst and its category keys in Layout.Keys, and returns its
	// label. After the last record, it returns io.EOF.
	ReadRecord(dst []float32) (label string, err error)
	// Errorf returns a RecordError for a column of the last record.
	Errorf(column int, format string, args ...any) error
}

// scan reads all records of a file in order. It calls bind once the header is known, unless the file is empty. It
// returns f with its size and SHA-256. If f already has a SHA-256 and the content differs, the error names the file.
func scan(ctx context.Context, open Opener, f File, rules rules, bind func(*layout) error, visit visitor) (File, error) {
	in, err := openInput(ctx, open, f, rules)
	if err != nil {
		return File{}, err
	}
	defer in.close()
	failure := in.decode(ctx, bind, visit)
	if empty := (*emptyFileError)(nil); errors.As(failure, &empty) {
		failure = nil
	}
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

// input is an open file that is hashed while it is read.
type input struct {
	rules
	path   string
	file   Input
	hash   hash.Hash
	bytes  int64
	labels *input // the label file of an IDX image file

	options  FileOptions
	sample   *fileSample // if not nil, infers the options while the file is opened
	unpacked string      // format of the table inside a ZIP archive, once it is open
}

// openInput opens a file, and its label file if it has one. The caller must call close.
func openInput(ctx context.Context, open Opener, f File, rules rules) (*input, error) {
	file, err := open(ctx, f.Path)
	if err != nil {
		return nil, err
	}
	in := &input{path: f.Path, rules: rules, file: file, hash: sha256.New(), options: f.options()}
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

// Read reads the raw bytes of the file and hashes them.
func (in *input) Read(p []byte) (int, error) {
	n, err := in.file.Read(p)
	in.hash.Write(p[:n])
	in.bytes += int64(n)
	return n, err
}

// newReader returns a reader for the file's format, with the rules and constants applied. For a file without content,
// the error is a *tabular.EmptyFileError.
func (in *input) newReader() (Reader, error) {
	r, err := in.open()
	if err != nil {
		return nil, err
	}
	l := r.Columns()
	if l.rules, l.markers = in.rules, in.rules.missingMarkers(); l.openEnded {
		l.constants = in.options.Constants
	} else {
		l.addConstants(in.options.Constants)
	}
	return r, nil
}

func (in *input) open() (Reader, error) {
	format, err := FormatOf(in.path)
	switch {
	case err != nil && in.options.Format != "":
		format = in.options.Format
	case err != nil && in.rules.requested != nil:
		format = formatCSV
	case err != nil:
		return nil, err
	}
	p := payload{name: baseName(in.path), format: format, stream: in, file: in.file}
	if in.file.Size() == 0 {
		return nil, &emptyFileError{p.name + " is empty"}
	}
	if format == formatZip {
		if p, err = unzip(p); err != nil {
			return nil, err
		}
		in.unpacked = p.format
	}
	if in.rules.givenHeader != nil && p.format != formatCSV && p.format != formatXLSX {
		return nil, fmt.Errorf("%s: the 'header' setting applies only to CSV files, and this file is %s", p.name, p.format)
	}
	if p.format == formatParquet {
		return newParquetReader(p.name, p.file)
	}
	records, err := in.records(p)
	if errors.Is(err, errParquet) {
		return newParquetReader(p.name, p.file)
	}
	if err != nil {
		return nil, err
	}
	return &BlockReader{RecordReader: records}, nil
}

// records returns a reader for a format that is read record by record.
func (in *input) records(p payload) (RecordReader, error) {
	name, format := p.name, p.format
	switch format {
	case formatNPZ:
		return newNPZReader(name, p.file)
	case formatXLSX:
		return in.openSheet(p)
	}
	content, head, err := decompress(name, p.stream)
	if err != nil {
		return nil, err
	}
	if slices.Contains(textFormatNames, format) {
		if err := checkText(name, head); err != nil {
			return nil, err
		}
	}
	switch format {
	case formatJSON:
		if hasExtension(name, ".json") || in.edition.Has(edition.SniffedFiles) && arrayStart.Match(head) {
			return newJSONArrayReader(name, ToUTF8(content)), nil
		}
		return newJSONReader(name, in.rules.decodeText(content)), nil
	case formatLibSVM:
		return newLibSVMReader(name, in.rules.decodeText(content)), nil
	case formatTFRecord:
		return newTFRecordReader(name, content), nil
	case formatNPY:
		return newNPYReader(name, content)
	case formatIDX:
		return in.openIDX(name, content)
	}
	return in.openDelimited(name, ToUTF8(content), false)
}

// openIDX returns a reader for an IDX image file and its label file.
func (in *input) openIDX(name string, content io.Reader) (RecordReader, error) {
	if in.labels == nil {
		return nil, fmt.Errorf("%s: no matching label file found", name)
	}
	images, err := newIDXArray(name, content)
	if err != nil {
		return nil, err
	}
	labelsName := baseName(in.labels.path)
	labelled, _, err := decompress(labelsName, in.labels)
	if err != nil {
		return nil, err
	}
	labels, err := newIDXArray(labelsName, labelled)
	if err != nil {
		return nil, err
	}
	return newIDXReader(images, labels)
}

// decode passes all records of the file to visit.
func (in *input) decode(ctx context.Context, bind func(*layout) error, visit visitor) error {
	r, err := in.newReader()
	if err != nil {
		return err
	}
	if err := bind(r.Columns()); err != nil {
		return err
	}
	var b block
	for number := 0; ; number += b.rows {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := r.ReadBlock(&b)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if b.rows == 0 {
			continue // All records of the block were skipped.
		}
		if err := visit(&b); err != nil {
			return fmt.Errorf("%s, in the %d records starting at record %d: %w", baseName(in.path), b.rows, number, err)
		}
	}
}

// verify hashes the bytes that the decoder has not read, and compares the digest with that of f, if any. Random-access
// formats are hashed entirely here, after decoding, so a change during decoding is detected too.
func (in *input) verify(f File) (File, error) {
	if _, err := io.Copy(io.Discard, in); err != nil {
		return File{}, err
	}
	read := File{Path: in.path, SHA256: hex.EncodeToString(in.hash.Sum(nil)), Bytes: in.bytes, Options: f.Options}
	if f.SHA256 != "" && f.SHA256 != read.SHA256 {
		return File{}, fmt.Errorf("%s changed during the run: its SHA-256 was %.12s… and is now %.12s…; submit the run again",
			f.Path, f.SHA256, read.SHA256)
	}
	if in.labels != nil {
		labels, err := in.labels.verify(*f.Labels)
		if err != nil {
			return File{}, err
		}
		read.Labels = &labels
	}
	return read, nil
}
