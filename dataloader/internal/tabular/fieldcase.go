package tabular

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
)

// Records may omit columns, so a file that spells a name in another case would be read as missing values.

// checksFieldCase reports whether checkFieldCase applies. In LibSVM, an omitted column is a zero.
func (r *RowReader) checksFieldCase() bool {
	return r.namedSource != nil && !r.Sparse && r.Edition.Has(edition.CompleteTables)
}

// checkFieldCase returns readErr, unless the file has ended, and had one of the used columns only in another case.
func (r *RowReader) checkFieldCase(readErr error, used []int) error {
	if !errors.Is(readErr, io.EOF) || !r.checksFieldCase() {
		return readErr
	}
	spellings := make(map[string]string)
	for _, name := range r.UnknownFields() {
		spellings[strings.ToLower(name)] = name
	}
	for column, wasFilled := range r.everFilled {
		if wasFilled {
			spellings[strings.ToLower(r.Header[column])] = r.Header[column]
		}
	}
	for _, column := range used {
		if column < 0 || column >= len(r.everFilled) || r.everFilled[column] {
			continue
		}
		if other, found := spellings[strings.ToLower(r.Header[column])]; found {
			return fmt.Errorf("%s: no record has the column %q, only %q, and names are case-sensitive; use one spelling in all files",
				r.Name, r.Header[column], other)
		}
	}
	return readErr
}

// boundColumns returns the columns that ReadRecord decodes.
func (r *RowReader) boundColumns() []int {
	columns := append(slices.Clone(r.Features), r.Label)
	for i := range r.Categories.NumColumns() {
		columns = append(columns, r.Categories.Place(i))
	}
	return columns
}
