package npy

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

// file returns a version 1.0 NPY file.
func file(descr, fortranOrder, shape, elements string) string {
	header := fmt.Sprintf("{'descr': %s, 'fortran_order': %s, 'shape': (%s), }\n", descr, fortranOrder, shape)
	return magic + "\x01\x00" + string([]byte{byte(len(header)), 0}) + header + elements
}

func TestReadStrings(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		header  []string
		want    [][]string
	}{
		"row-major":    {file("'|u1'", "False", "2, 2", "\x01\x02\x03\x04"), []string{"f0", "f1"}, [][]string{{"1", "2"}, {"3", "4"}}},
		"column-major": {file("'|u1'", "True", "2, 2", "\x01\x02\x03\x04"), []string{"f0", "f1"}, [][]string{{"1", "3"}, {"2", "4"}}},
		"big-endian":   {file("'>i2'", "False", "1,", "\xff\xfe"), []string{"f"}, [][]string{{"-2"}}},
		"structured with padding": {
			file("[('x', '<f2'), ('', '|V1'), ('name', '<U2')]", "False", "1,", "\x00\x3e?\xe4\x00\x00\x00\x00\x00\x00\x00"),
			[]string{"x", "name"},
			[][]string{{"1.5", "ä"}},
		},
	} {
		r, err := NewReader("a", strings.NewReader(c.content))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, want := range c.want {
			if got, err := r.ReadStrings(); err != nil || !slices.Equal(got, want) {
				t.Errorf("%s: got %q, error %v, want %q", name, got, err, want)
			}
		}
		if _, err := r.ReadStrings(); !errors.Is(err, io.EOF) || !slices.Equal(r.Header, c.header) {
			t.Errorf("%s: got header %q and error %v at the end, want %q and io.EOF", name, r.Header, err, c.header)
		}
	}
}
