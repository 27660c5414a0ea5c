package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// strangers says how much of what a model was asked about it has never seen in training.
type strangers struct {
	// UnknownShare is that of the values of categories, and UnknownCategories names the categories that have any.
	UnknownShare      float64 `json:"unknown_share,omitempty"`
	UnknownCategories string  `json:"unknown_categories,omitempty"`
}

// add takes what an answer says about some more records, of so many in all.
func (s *strangers) add(more strangers, records, all int) {
	s.UnknownShare += (more.UnknownShare - s.UnknownShare) * float64(records) / float64(all)
	if more.UnknownCategories == "" || more.UnknownCategories == s.UnknownCategories {
		return
	}
	names := strings.Split(more.UnknownCategories, ", ")
	if s.UnknownCategories != "" {
		names = append(names, strings.Split(s.UnknownCategories, ", ")...)
	}
	slices.Sort(names)
	s.UnknownCategories = strings.Join(slices.Compact(names), ", ")
}

// print says so in a line, if there is anything to say.
func (s *strangers) print(w io.Writer) error {
	if s.UnknownCategories == "" {
		return nil
	}
	_, err := fmt.Fprintf(w, "%.3g %% of the categorical values were not seen in training and carry no information; affected columns: %s\n", 100*s.UnknownShare, s.UnknownCategories)
	return err
}
