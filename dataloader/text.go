package dataloader

import (
	"bufio"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/text/textfile"
)

// text returns the content of a text file as UTF-8.
func (in *input) text(p payload) io.Reader {
	buffered := bufio.NewReaderSize(p.content, tabular.BufferBytes) // Larger reads bypass the buffer.
	if order, isUTF16 := unmarkedUTF16(p.head); isUTF16 {           // Datasets before edition.MarkedUTF16 may have such files.
		return unicode.UTF16(order, unicode.IgnoreBOM).NewDecoder().Reader(buffered)
	}
	if len(p.head) > 0 && p.head[0] < utf8.RuneSelf { // There is no byte order mark, and converting would copy the text twice.
		return buffered
	}
	return textfile.NewReader(buffered)
}

// lines is text for the formats with one record per line, which the first edition reads as they are.
func (in *input) lines(p payload) io.Reader {
	if !in.Edition.Has(encoding.LooseText) {
		return p.content
	}
	return in.text(p)
}

// checkEncoding rejects a text file whose encoding would have to be guessed.
func (in *input) checkEncoding(p payload) error {
	if _, isUTF16 := unmarkedUTF16(p.head); isUTF16 && in.Edition.Has(edition.MarkedUTF16) {
		return fmt.Errorf("%s seems to be UTF-16 without a byte order mark; save it as UTF-8", p.name)
	}
	return nil
}

// unmarkedUTF16 reports whether a file starts with two Latin characters in UTF-16.
func unmarkedUTF16(head []byte) (order unicode.Endianness, isUTF16 bool) {
	switch {
	case len(head) < 4:
	case head[0] != 0 && head[1] == 0 && head[2] != 0 && head[3] == 0:
		return unicode.LittleEndian, true
	case head[0] == 0 && head[1] != 0 && head[2] == 0 && head[3] != 0:
		return unicode.BigEndian, true
	}
	return order, false
}
