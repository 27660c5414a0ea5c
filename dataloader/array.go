package dataloader

import (
	"bufio"
	"errors"
	"fmt"
	"io"
)

// ArrayFile streams a file whose header declares a number of fixed-size records, as in the NPY and IDX formats.
type arrayFile struct {
	name    string
	content *bufio.Reader
	records int
}

// ReadError wraps an error from reading the named part of the file. It reports an early EOF as truncation.
func (a *arrayFile) readError(err error, what string) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s is truncated in %s; copy or download the file again", a.name, what)
	}
	return fmt.Errorf("%s, in %s: %w", a.name, what, err)
}

// ReadInto fills dst with the next record, whose index is record. After the last record it returns io.EOF, or an error
// if the file has trailing data.
func (a *arrayFile) readInto(dst []byte, record int) error {
	if record < a.records {
		if _, err := io.ReadFull(a.content, dst); err != nil {
			return a.readError(err, fmt.Sprintf("record %d of %d", record, a.records))
		}
		return nil
	}
	switch _, err := a.content.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%s has extra data after the %d records that its header declares", a.name, a.records)
	case !errors.Is(err, io.EOF):
		return a.readError(err, "its end")
	}
	return io.EOF
}
