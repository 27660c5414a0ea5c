package xlsx

import (
	"archive/zip"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/htmlindex"

	"github.com/weir-ml/weir/dataloader/internal/archive"
)

// readArchive lists the parts of a workbook. It checks sizes, checksums and the XML of the sheets, so that damage is
// reported before the first record.
func readArchive(in io.ReaderAt, size int64) ([]*zip.File, error) {
	tooLarge := fmt.Errorf("the workbook unpacks to more than the limit of %d MiB; save the sheet as CSV", MaxBytes>>20)
	if size > MaxBytes {
		return nil, tooLarge
	}
	head := make([]byte, 4)
	if _, err := in.ReadAt(head, 0); err == nil && string(head) == "\xd0\xcf\x11\xe0" {
		return nil, errors.New("the workbook is encrypted or in the old .xls format; save it as .xlsx without a password")
	}
	r, err := archive.Read(in, size)
	if err != nil {
		return nil, err
	}
	total := uint64(0)
	for _, f := range r.File {
		total += min(f.UncompressedSize64, MaxBytes+1)
		if total > MaxBytes {
			return nil, tooLarge
		}
	}
	var largest sizeMaxima
	for _, f := range r.File {
		if err := largest.verifyPart(f); err != nil {
			return nil, fmt.Errorf("the workbook is damaged: %s: %w", f.Name, err)
		}
	}
	if largest.sharedString*largest.row > MaxBytes {
		return nil, fmt.Errorf("a row of the workbook could expand to more than the limit of %d MiB; save the sheet as CSV", MaxBytes>>20)
	}
	return r.File, nil
}

// sizeMaxima holds the maxima that bound the memory for one row. The row's record has a separate copy of a shared string
// for every cell that uses the string.
type sizeMaxima struct {
	sharedString int64 // bytes
	row          int64 // cells
}

// scan reads XML to its end, and returns io.EOF if it is well-formed.
func (e *sizeMaxima) scan(content io.Reader) error {
	decoder := newDecoder(content)
	var stringStart, cells int64
	for {
		token, err := decoder.Token()
		if err != nil {
			return err
		}
		switch element := token.(type) {
		case xml.StartElement:
			switch element.Name.Local {
			case "si":
				stringStart = decoder.InputOffset()
			case "row":
				cells = 0
			case "c":
				cells++
				e.row = max(e.row, cells)
			}
		case xml.EndElement:
			if element.Name.Local == "si" {
				e.sharedString = max(e.sharedString, decoder.InputOffset()-stringStart)
			}
		}
	}
}

func (e *sizeMaxima) verifyPart(f *zip.File) error {
	content, err := f.Open()
	if err != nil {
		return err
	}
	defer content.Close() // read only
	isSheet := strings.HasPrefix(f.Name, "xl/worksheets/") && strings.HasSuffix(f.Name, ".xml")
	if err := e.scan(content); isSheet && !errors.Is(err, io.EOF) { // Other parts need not be XML.
		return err
	}
	_, err = io.Copy(io.Discard, content)
	return err
}

// newDecoder returns a decoder that follows the encoding in the XML declaration.
func newDecoder(content io.Reader) *xml.Decoder {
	decoder := xml.NewDecoder(content)
	decoder.CharsetReader = func(name string, text io.Reader) (io.Reader, error) {
		encoding, err := htmlindex.Get(name)
		if err != nil {
			return nil, fmt.Errorf("unsupported charset: %q", name)
		}
		return encoding.NewDecoder().Reader(text), nil
	}
	return decoder
}
