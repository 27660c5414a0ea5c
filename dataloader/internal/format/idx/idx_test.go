package idx

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
)

// For any input, the reader returns records of the right length, or an error that names the file.
func FuzzIDX(f *testing.F) {
	images, labels := idxFile([]byte{1, 2, 3, 4}, 2, 1, 2), idxFile([]byte{0, 1}, 2)
	f.Add(images, labels)
	f.Add(images[:17], labels)
	f.Add(idxFile(nil, 1<<31, 1<<31, 1<<31), idxFile(nil, 1<<31))
	f.Fuzz(func(t *testing.T, images, labels string) {
		var arrays [2]*Array
		for i, content := range []string{images, labels} {
			var err error
			if arrays[i], err = NewArray("fuzz", strings.NewReader(content)); err != nil {
				if !strings.HasPrefix(err.Error(), "fuzz") {
					t.Errorf("the error does not name the file: %v", err)
				}
				return
			}
		}
		r, err := NewReader(arrays[0], arrays[1])
		if err != nil {
			return
		}
		for records := 0; ; records++ {
			fields, err := r.ReadStrings()
			if errors.Is(err, io.EOF) && records != arrays[0].Records {
				t.Errorf("%d records, the header has %d", records, arrays[0].Records)
			}
			if err != nil {
				return
			}
			if len(fields) != len(r.Header) {
				t.Errorf("%d fields for %d columns", len(fields), len(r.Header))
			}
		}
	})
}

// idxFile returns an IDX file of unsigned bytes.
func idxFile(values []byte, dimensions ...uint32) string {
	var b bytes.Buffer
	b.Write([]byte{0, 0, typeUnsignedByte, byte(len(dimensions))})
	for _, n := range dimensions {
		b.Write(binary.BigEndian.AppendUint32(nil, n))
	}
	b.Write(values)
	return b.String()
}
