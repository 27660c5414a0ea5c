package tabular

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/internal/text/datetime"
)

// RecordError is an error in a single record. Its message includes the record's position, and the reader can continue
// with the next record.
type RecordError struct {
	Err    error
	Advice string // replaces the default advice, which suits a feature, if set
}

func (e *RecordError) Error() string { return e.Err.Error() }

func (e *RecordError) Unwrap() error { return e.Err }

// ValueError reports a value that is missing, or invalid for its column.
type ValueError struct {
	Text   string
	Advice string // replaces the default advice, if set
}

func (e *ValueError) Error() string { return e.Text }

// withAdvice appends a suggested fix to a fatal error that an invalid value caused.
func withAdvice(err error) error {
	var record *RecordError
	var value *ValueError
	if !errors.As(err, &record) || !errors.As(err, &value) {
		return err
	}
	advice := cmp.Or(value.Advice, record.Advice)
	switch {
	case advice != "":
	case value == ErrMissing:
		advice = "impute it with a setting such as 'missing: mean', add the column to 'categories' or 'ignore', or set 'bad_records' to skip such records"
	default:
		advice = "add the column to 'categories' or 'ignore', or set 'bad_records' to skip such records"
	}
	return fmt.Errorf("%w; %s", err, advice)
}

// ClassError reports that a class cannot be added to the dataset. It is fatal: skipping the record would not help.
type ClassError struct{ Err error }

func (e *ClassError) Error() string { return e.Err.Error() }

func (e *ClassError) Unwrap() error { return e.Err }

// BadRecords tracks the invalid records that are skipped, up to a limit. Which records are invalid depends only on the
// files and the bound columns, so every pass over a dataset skips the same ones.
type BadRecords struct {
	Allowed  int
	Count    int
	Messages []string // errors of the first MaxListedErrors skipped records
	Indexes  []int64  // index of each skipped record within its file
	Report   func(error)
}

// Skip counts the record with the given index in its file as invalid, and returns nil if the reader may continue
// without it. Otherwise it returns the error that ends the read. A nil receiver allows no invalid records.
func (b *BadRecords) Skip(index int64, err error) error {
	var record *RecordError
	var class *ClassError
	if b == nil || b.Allowed == 0 || !errors.As(err, &record) || errors.As(err, &class) || NeedsDateOrder(err) {
		return withAdvice(err)
	}
	if len(b.Messages) < MaxListedErrors {
		b.Messages = append(b.Messages, err.Error())
	}
	if b.Count == b.Allowed {
		return fmt.Errorf("too many invalid records (bad_records allows %d): %s", b.Allowed, strings.Join(b.Messages, "; "))
	}
	b.Count++
	b.Indexes = append(b.Indexes, index)
	if b.Report != nil {
		b.Report(err)
	}
	return nil
}

// EmptyFileError reports a file without content. Tools that write a table in several parts produce such files, so most
// callers skip them.
type EmptyFileError struct{ Text string }

func (e *EmptyFileError) Error() string { return e.Text }

// NeedsDateOrder reports whether err means that a date is ambiguous without the order of day and month.
func NeedsDateOrder(err error) bool {
	return errors.As(err, new(*datetime.OrderError))
}

// Excerpt quotes a field for an error message, truncating it if it is long.
func Excerpt(field string) string {
	const limit = 40
	if len(field) > limit {
		field = field[:limit] + "…"
	}
	return strconv.Quote(field)
}

// Suggest returns a suffix for an error about an unknown name: the closest match, if any, and the available names.
func Suggest(name string, names []string) string {
	const maxListed = 8
	best, distance := "", len(name)/2+1
	for _, n := range names {
		if d := editDistance(strings.ToLower(name), strings.ToLower(n)); d < distance {
			best, distance = n, d
		}
	}
	list := strings.Join(names[:min(len(names), maxListed)], ", ")
	if len(names) > maxListed {
		list += fmt.Sprintf(" … %s, %d in total", names[len(names)-1], len(names))
	}
	if best == "" {
		return fmt.Sprintf(" (available: %s)", list)
	}
	return fmt.Sprintf(" (did you mean %q? available: %s)", best, list)
}

// editDistance returns the Levenshtein distance between a and b, in bytes. Unlike humanize.EditDistance, it counts a
// swap as two edits and has no length limit, so the two lead to different suggestions.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1) // distances of the prefix of a so far to every prefix of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}

// MaxListedErrors limits the invalid records that a message or a profile lists.
const MaxListedErrors = 5
