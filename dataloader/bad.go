package dataloader

import (
	"errors"
	"fmt"
	"strings"
)

// RecordError is an error in a single record. Its message includes the record's position, and the reader can continue
// with the next record.
type recordError struct {
	error
	inLabel bool // The error concerns the label column.
}

func (e *recordError) Unwrap() error { return e.error }

// ValueError reports a value that is missing, or invalid for its column.
type valueError struct {
	text   string
	advice string // replaces the default advice, if set
}

func (e *valueError) Error() string { return e.text }

// withAdvice appends a suggested fix to a fatal error that an invalid value caused.
func withAdvice(err error) error {
	var record *recordError
	var value *valueError
	if !errors.As(err, &record) || !errors.As(err, &value) {
		return err
	}
	advice := value.advice
	switch {
	case advice != "":
	case record.inLabel:
		advice = "set 'bad_records' to skip such records"
	case value == errMissing:
		advice = "impute it with a setting such as 'missing: mean', add the column to 'categories' or 'ignore', or set 'bad_records' to skip such records"
	default:
		advice = "add the column to 'categories' or 'ignore', or set 'bad_records' to skip such records"
	}
	return fmt.Errorf("%w; %s", err, advice)
}

// ClassError reports that a class cannot be added to the dataset. It is fatal: skipping the record would not help.
type classError struct{ error }

func (e *classError) Unwrap() error { return e.error }

// BadRecords tracks the invalid records that are skipped, up to a limit. Which records are invalid depends only on the
// files and the bound columns, so every pass over a dataset skips the same ones.
type badRecords struct {
	allowed  int
	count    int
	messages []string // errors of the first MaxListedErrors skipped records
	indexes  []int64  // index of each skipped record within its file
	report   func(error)
}

// Skip counts the record with the given index in its file as invalid, and returns nil if the reader may continue
// without it. Otherwise it returns the error that ends the read. A nil receiver allows no invalid records.
func (b *badRecords) skip(number int64, err error) error {
	var record *recordError
	var class *classError
	if b == nil || b.allowed == 0 || !errors.As(err, &record) || errors.As(err, &class) || needsDateOrder(err) {
		return withAdvice(err)
	}
	if len(b.messages) < maxListedErrors {
		b.messages = append(b.messages, err.Error())
	}
	if b.count == b.allowed {
		return fmt.Errorf("too many invalid records (bad_records allows %d): %s", b.allowed, strings.Join(b.messages, "; "))
	}
	b.count++
	b.indexes = append(b.indexes, number)
	if b.report != nil {
		b.report(err)
	}
	return nil
}

// errNoRecords returns the error for a dataset without any valid record. path is its first file.
func (b *badRecords) noRecords(path string) error {
	if b.count > 0 {
		return fmt.Errorf("all %d records are invalid: %s", b.count, strings.Join(b.messages, "; "))
	}
	if format, _ := FormatOf(path); format == formatCSV {
		return fmt.Errorf("%s: no records after the header", path)
	}
	return fmt.Errorf("%s: no records", path)
}
