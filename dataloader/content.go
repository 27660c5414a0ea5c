package dataloader

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding/unicode"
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

// textFormatNames are those that hold text.
var textFormatNames = []string{formatCSV, formatJSON, formatLibSVM}

// signatures identifies files that are often mistaken for text, with a description and a fix for each.
var signatures = []struct {
	begin, within string // magic bytes, and a substring that must follow them in the head
	what          string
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

// errParquet reports that a file with the name of a text format is a Parquet file.
var errParquet = errors.New("it is a Parquet file")

// checkText returns an error if the head of a text file has the signature of another format.
func checkText(name string, head []byte) error {
	if bytes.HasPrefix(head, []byte(parquetMagic)) {
		return errParquet
	}
	for _, s := range signatures {
		if rest, found := bytes.CutPrefix(head, []byte(s.begin)); found && bytes.Contains(rest, []byte(s.within)) {
			return fmt.Errorf("%s is %s", name, s.what)
		}
	}
	return nil
}

// EmptyFileError reports a file without content. Tools that write a table in several parts produce such files, so most
// callers skip them.
type emptyFileError struct{ text string }

func (e *emptyFileError) Error() string { return e.text }

// errAllEmpty returns the error for a table whose files are all empty. path is the first file.
func errAllEmpty(path string) error {
	if format, _ := FormatOf(path); format == formatCSV {
		return fmt.Errorf("%s is empty; it needs a header line and records", baseName(path))
	}
	return fmt.Errorf("%s is empty", baseName(path))
}

// decompress returns the content of a file, decompressed if it is gzip or zstd, and its first bytes.
func decompress(name string, content io.Reader) (*bufio.Reader, []byte, error) {
	stored := bufio.NewReaderSize(content, headBytes) // Larger reads bypass the buffer.
	head, err := stored.Peek(headBytes)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, nil, err
	case len(head) == 0:
		return nil, nil, &emptyFileError{name + " is empty"}
	case bytes.HasPrefix(head, gzipMagic):
		content, err = gzip.NewReader(bufio.NewReaderSize(stored, 64<<10))
	case bytes.HasPrefix(head, zstdMagic):
		content, err = zstd.NewReader(stored, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindowBytes))
	default:
		return stored, head, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	plain := bufio.NewReaderSize(content, headBytes)
	head, _ = plain.Peek(headBytes) // The next read returns the error again.
	return plain, head, nil
}

// ToUTF8 strips the byte order mark that spreadsheets write, and converts UTF-16, with or without that mark, to UTF-8.
func ToUTF8(content *bufio.Reader) io.Reader {
	const mark = "\ufeff"
	first, _ := content.Peek(4) // The next read returns the error again.
	endian, isWide := unicode.LittleEndian, false
	switch {
	case bytes.HasPrefix(first, []byte(mark)):
		_, _ = content.Discard(len(mark)) // The bytes are buffered, so this cannot fail.
	case bytes.HasPrefix(first, []byte{0xff, 0xfe}):
		isWide = true
	case bytes.HasPrefix(first, []byte{0xfe, 0xff}):
		endian, isWide = unicode.BigEndian, true
	case len(first) == 4 && !slices.Contains(first, 0): // the common case: not UTF-16
	case len(first) == 4 && first[0] != 0 && first[1] == 0 && first[2] != 0 && first[3] == 0:
		isWide = true
	case len(first) == 4 && first[0] == 0 && first[1] != 0 && first[2] == 0 && first[3] != 0:
		endian, isWide = unicode.BigEndian, true
	}
	if isWide {
		return unicode.UTF16(endian, unicode.UseBOM).NewDecoder().Reader(content)
	}
	return content
}
