package dataloader

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"path"

	"github.com/weir-ml/weir/dataloader/internal/archive"
	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/format/csv"
	"github.com/weir-ml/weir/dataloader/internal/format/idx"
	"github.com/weir-ml/weir/dataloader/internal/format/jsonl"
	"github.com/weir-ml/weir/dataloader/internal/format/libsvm"
	"github.com/weir-ml/weir/dataloader/internal/format/npy"
	"github.com/weir-ml/weir/dataloader/internal/format/parquet"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/dataloader/internal/xlsx"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/humanize"
)

// payload is the table in a file: the file itself, or the one file of a ZIP archive.
type payload struct {
	name   string
	format fileFormat
	file   Input // for formats with random access

	stream  io.Reader     // raw bytes, for the other formats
	content *bufio.Reader // stream, decompressed
	head    []byte        // the first bytes of content
}

// reader returns the bytes of the table, after decompression.
func (p payload) reader() io.Reader {
	if p.format.has(randomAccess) {
		return io.NewSectionReader(p.file, 0, p.file.Size())
	}
	return p.content
}

// unzip opens the table in a ZIP archive.
func (in *input) unzip(p payload) (payload, error) {
	member, skipped, err := archive.Open(p.file, p.file.Size(), func(name string) int {
		if format, _ := FormatOf(name); format == formatZip || format == formatIDX {
			return 0
		}
		return RankOf(name)
	})
	if err != nil {
		return p, fmt.Errorf("%s: %w", p.name, err)
	}
	if in.sample != nil && len(skipped) > 0 {
		in.sample.log.add("%s: only %q is read, not %s such as %q; to read more, unpack the archive",
			p.name, member.Name, humanize.Amount(len(skipped), "other file"), skipped[0])
	}
	format, err := FormatOf(member.Name)
	if err != nil { // It was recognized by its content.
		format = formatParquet
	}
	inner := payload{name: p.name + "/" + path.Base(member.Name), format: formatNamed(format), file: p.file}
	if inner.format.has(randomAccess) {
		var content []byte
		content, err = archive.Load(member)
		inner.file = memoryInput{bytes.NewReader(content)}
	} else {
		inner.stream, err = member.Open() // The reader holds no resources, so it need not be closed.
	}
	if err != nil {
		return p, fmt.Errorf("%s: %w", p.name, err)
	}
	return inner, nil
}

type memoryInput struct{ *bytes.Reader }

func (memoryInput) Close() error { return nil }

// inBlocks adapts the result of a record reader's constructor.
func inBlocks(r tabular.RecordReader, err error) (tabular.Reader, error) {
	return &tabular.BlockReader{RecordReader: r}, err
}

// openStream returns the open function of a binary format that needs nothing but the decompressed content of a file.
func openStream(newReader func(name string, content io.Reader) (*tabular.RowReader, error)) func(*input, payload) (tabular.Reader, error) {
	return func(_ *input, p payload) (tabular.Reader, error) {
		return inBlocks(newReader(p.name, p.content))
	}
}

func (in *input) openCSV(p payload) (tabular.Reader, error) {
	return in.openDelimited(p.name, in.text(p), false)
}

func (in *input) openJSON(p payload) (tabular.Reader, error) {
	if hasExtension(p.name, ".json") || (in.Edition.Has(encoding.SniffedFiles) && jsonl.ArrayStart.Match(p.head)) {
		return inBlocks(jsonl.NewArrayReader(p.name, in.text(p)), nil)
	}
	return inBlocks(jsonl.NewReader(p.name, in.lines(p)), nil)
}

func (in *input) openLibSVM(p payload) (tabular.Reader, error) {
	indexes := in.options.Indexes
	if in.sample != nil {
		indexes = in.sample.trainedIndexes()
	}
	return inBlocks(libsvm.NewReader(p.name, in.lines(p), indexes), nil)
}

func (*input) openNPZ(p payload) (tabular.Reader, error) {
	return inBlocks(npy.NewArchiveReader(p.name, p.file))
}

func (in *input) openParquet(p payload) (tabular.Reader, error) {
	return parquet.NewReader(p.name, p.file, in.options.Hidden...)
}

// openSheet returns a reader for a sheet of an Excel workbook.
func (in *input) openSheet(p payload) (tabular.Reader, error) {
	sheet, err := xlsx.Open(p.file, p.file.Size(), in.options.Sheet, in.Edition)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", p.name, err)
	}
	if in.sample != nil && sheet.Alike != nil && in.sample.edition().Has(edition.CompleteTables) {
		return nil, fmt.Errorf("%s: the sheets %q have the same header as %q, but only one sheet is read, so the table would lack their records; "+
			"save each sheet as a file in one directory, or select one with read: {sheet: NAME}", p.name, sheet.Alike, sheet.Name)
	}
	if in.sample != nil && sheet.Others != nil {
		in.sample.log.add("%s: only the sheet %q is read, not %q; to read another sheet, set read: {sheet: NAME}", p.name, sheet.Name, sheet.Others)
	}
	if in.sample != nil && sheet.Hidden != nil {
		in.sample.log.add("%s: the hidden sheets %q are not read; to read one, set read: {sheet: NAME}", p.name, sheet.Hidden)
	}
	return in.openDelimited(p.name, sheet, true)
}

// openDelimited returns a reader for CSV text. If the file is being sampled, it first infers the options.
func (in *input) openDelimited(name string, text io.Reader, isSheet bool) (tabular.Reader, error) {
	options, rules := in.options, in.Rules
	rules.IsSheet = isSheet
	if s := in.sample; s != nil {
		text = s.sniff(name, text, rules)
		if in.Rules.Note != nil { // ReadRecords has no separate sampling pass.
			s.chooseMarks(dialect.Evidence{})
		}
		options = s.options
	}
	if isSheet {
		options.Separator = ","
	}
	return inBlocks(csv.NewReader(name, text, rules, options))
}

// openIDX returns a reader for an IDX image file and its label file.
func (in *input) openIDX(p payload) (tabular.Reader, error) {
	if in.labels == nil {
		return nil, fmt.Errorf("%s: no matching label file found", p.name)
	}
	images, err := idx.NewArray(p.name, p.content)
	if err != nil {
		return nil, err
	}
	labelsName := baseName(in.labels.path)
	content, _, err := decompress(labelsName, in.labels)
	if err != nil {
		return nil, err
	}
	labels, err := idx.NewArray(labelsName, content)
	if err != nil {
		return nil, err
	}
	return inBlocks(idx.NewReader(images, labels))
}
