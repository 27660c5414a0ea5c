package tfrecord

import (
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// frame returns a record with one feature, x. kind is the field number of its list, and list the encoded content.
func frame(kind protowire.Number, list string) string {
	field := func(number protowire.Number, content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), content)
	}
	data := field(1, field(1, append(field(1, []byte("x")), field(2, field(kind, []byte(list)))...)))
	head := binary.LittleEndian.AppendUint64(nil, uint64(len(data)))
	head = binary.LittleEndian.AppendUint32(head, maskedCRC(head))
	return string(binary.LittleEndian.AppendUint32(append(head, data...), maskedCRC(data)))
}

func TestReadStrings(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		header  []string
		want    [][]string
	}{
		"strings are one list":        {frame(1, "\x0a\x01a\x0a\x01b"), []string{"x"}, [][]string{{"a|b"}}},
		"unpacked float":              {frame(2, "\x0d\x00\x00\xc0\x3f"), []string{"x"}, [][]string{{"1.5"}}},
		"packed integers are columns": {frame(3, "\x0a\x02\x01\x02") + frame(3, "\x0a\x02\x03\x04"), []string{"x0", "x1"}, [][]string{{"1", "2"}, {"3", "4"}}},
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
