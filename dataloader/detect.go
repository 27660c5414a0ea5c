package dataloader

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// A file's name determines its format, unless its magic bytes clearly contradict the name. Compression is detected
// regardless of the extension, and a Parquet file with the name of a text format is read as Parquet. Other recognized
// content is rejected with an error that identifies it.

// headBytes is the number of leading bytes that are examined.
const headBytes = 512

// Magic bytes of the supported compression formats.
var (
	gzipMagic = []byte{0x1f, 0x8b, 8}
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
)

// signatures identifies files that are often mistaken for text, with a description and a fix for each.
var signatures = []struct {
	magic, marker string // magic bytes, and a substring that must follow them in the head
	description   string
}{
	{"PK\x03\x04", "opendocument", "a spreadsheet; save the sheet as UTF-8 CSV"},
	{"PK\x03\x04", "[Content_Types].xml", "an Excel file; rename it to end in .xlsx"},
	{"PK\x03\x04", "xl/", "an Excel file; rename it to end in .xlsx"},
	{"PK\x03\x04", "_rels/", "an Excel file; rename it to end in .xlsx"},
	{"PK\x03\x04", "docProps/", "an Excel file; rename it to end in .xlsx"},
	{"PK\x03\x04", "", "a ZIP archive; rename it to end in .zip"},
	{"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "", "a legacy Excel file; save the sheet as UTF-8 CSV"},
	{"BZh", "", "compressed with bzip2; decompress it, or recompress it with gzip or zstd"},
	{"\xfd7zXZ\x00", "", "compressed with xz; decompress it, or recompress it with gzip or zstd"},
	{"7z\xbc\xaf\x27\x1c", "", "a 7-Zip archive; unpack it first"},
	{"SQLite format 3\x00", "", "an SQLite database; export the table as CSV"},
	{"%PDF-", "", "a PDF document, not a table"},
	{"\x93NUMPY", "", "a NumPy array; rename it to end in .npy"},
	{"\x89HDF\r\n\x1a\n", "", "an HDF5 file; export the table as CSV or Parquet"},
	{"ARROW1", "", "an Arrow file; export the table as Parquet"},
	{"<!DOCTYPE html", "", "an HTML page; download the raw file instead"},
	{"<!doctype html", "", "an HTML page; download the raw file instead"},
	{"<html", "", "an HTML page; download the raw file instead"},
}

// checkText returns an error if the head of a text file has the signature of another format.
func checkText(name string, head []byte) error {
	for _, s := range signatures {
		if rest, found := bytes.CutPrefix(head, []byte(s.magic)); found && bytes.Contains(rest, []byte(s.marker)) {
			return fmt.Errorf("%s is %s", name, s.description)
		}
	}
	return nil
}

// errAllEmpty returns the error for a table whose files are all empty. path is the first file.
func errAllEmpty(path string) error {
	if format, _ := FormatOf(path); format == formatCSV {
		return fmt.Errorf("%s is empty; it needs a header line and records", baseName(path))
	}
	return fmt.Errorf("%s is empty", baseName(path))
}

// decompress returns the content of a file, decompressed if it is gzip or zstd, and its first bytes.
func decompress(name string, content io.Reader) (*bufio.Reader, []byte, error) {
	raw := bufio.NewReaderSize(content, headBytes) // Larger reads bypass the buffer.
	head, err := raw.Peek(headBytes)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, nil, err
	case len(head) == 0:
		return nil, nil, &tabular.EmptyFileError{Text: name + " is empty"}
	case bytes.HasPrefix(head, gzipMagic):
		content, err = gzip.NewReader(bufio.NewReaderSize(raw, 64<<10))
	case bytes.HasPrefix(head, zstdMagic):
		content, err = zstd.NewReader(raw, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes))
	default:
		return raw, head, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	decompressed := bufio.NewReaderSize(content, headBytes)
	head, _ = decompressed.Peek(headBytes) // The next read returns the error again.
	return decompressed, head, nil
}

// errNoRecords returns the error for a dataset without any valid record. path is its first file.
func errNoRecords(b *tabular.BadRecords, path string) error {
	if b.Count > 0 {
		return fmt.Errorf("all %d records are invalid: %s", b.Count, strings.Join(b.Messages, "; "))
	}
	if format, _ := FormatOf(path); format == formatCSV {
		return fmt.Errorf("%s: no records after the header", path)
	}
	return fmt.Errorf("%s: no records", path)
}

// maxWindowBytes limits the memory of a zstd decoder. It equals the default limit of the zstd command.
const maxWindowBytes = 128 << 20
