package dataloader

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/format/npy"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// npyFile returns an array as numpy.save writes it.
func npyFile(descr, shape string, columns bool, elements string) string {
	order := "False"
	if columns {
		order = "True"
	}
	header := fmt.Sprintf("{'descr': %s, 'fortran_order': %s, 'shape': (%s), }\n", descr, order, shape)
	return string(binary.LittleEndian.AppendUint16([]byte("\x93NUMPY\x01\x00"), uint16(len(header)))) + header + elements
}

// npzFile returns an archive. arrays alternates names and contents.
func npzFile(t testing.TB, arrays ...string) string {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for i := 0; i < len(arrays); i += 2 {
		file, err := w.Create(arrays[i] + ".npy")
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(file, arrays[i+1]) // to memory: cannot fail
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestNumPyArrays(t *testing.T) {
	rows, columns := "\x01\x02\x03\x04\x05\x06\x07\x08", "\x01\x05\x02\x06\x03\x07\x04\x08"
	separateArrays := npzFile(t, "X", npyFile("'|u1'", "2, 3", false, "\x01\x02\x03\x05\x06\x07"), "n", npyFile("'<i8'", "", false, "12345678"), "y", npyFile("'<i2'", "2, 1", false, "\x04\x00\x08\x00"))
	for name, c := range map[string]struct {
		extension, content string
		label              string
		header             []string
	}{
		"rows":                 {".npy", npyFile("'|u1'", "2, 4", false, rows), "f3", []string{"f0", "f1", "f2"}},
		"columns":              {".npy.gz", npyFile("'|u1'", "2, 4", true, columns), "f3", []string{"f0", "f1", "f2"}},
		"three dimensions":     {".npy", npyFile("'|i1'", "2, 2, 2", false, rows), "f3", []string{"f0", "f1", "f2"}},
		"structures":           {".npy", npyFile("[('a', '|u1'), ('b', '|i1'), ('c', '|u1'), ('d', '|u1')]", "2,", false, rows), "d", []string{"a", "b", "c"}},
		"padded structures":    {".npy", npyFile("[('a', '|u1'), ('', '|V3'), ('b', '|i1'), ('c', '|u1'), ('d', '|u1'), ('', '|V2')]", "2,", false, "\x01xxx\x02\x03\x04xx\x05xxx\x06\x07\x08xx"), "d", []string{"a", "b", "c"}},
		"features and a label": {".npz", separateArrays, "y", []string{"X0", "X1", "X2"}},
	} {
		train, test := writeFile(t, "train"+c.extension, c.content), writeFile(t, "test"+c.extension, c.content)
		got := load(t, Description{Files: []File{train}, Test: []File{test}, Label: c.label, Normalize: "none"})
		var header []string
		for _, f := range got.schema.Features {
			header = append(header, f.Name)
		}
		if !slices.Equal(header, c.header) || !slices.Equal(got.sets[0].features, []float32{1, 2, 3, 5, 6, 7}) || !slices.Equal(got.schema.Classes, []string{"4", "8"}) {
			t.Errorf("%s: %v %v %v", name, header, got.sets[0].features, got.schema.Classes)
		}
	}
}

func TestInvalidNumPyArraysAreRejected(t *testing.T) {
	vector := npyFile("'|u1'", "2", false, "\x01\x02")
	checkRejected(t, []invalidFile{
		{"a.npy", "x,y\n1,2\n1,2\n", "a.npy is not a NumPy array"},
		{"a.npy", vector[:30], "a.npy is truncated in the header; copy or download the file again"},
		{"a.npz", npzFile(t, "y", vector[:len(vector)-1], "x", vector), "a.npz, array y is truncated in record 1 of 2; copy or download the file again"},
		{"a.npz", npzFile(t, "y", vector+"x", "x", vector), "a.npz, array y has extra data after the 2 records that its header declares"},
		{"a.npz", npzFile(t, "y", vector, "x", npyFile("'|u1'", "3", false, "abc")), "a.npz, array y has 2 records, but a.npz, array x has 3; save arrays of different lengths"},
		{"a.npz", vector, "a.npz is not an .npz archive"},
		{"a.npz", npzFile(t), "a.npz has no array"},
		{"a.npy", npyFile("'|O'", "2", false, ""), `a.npy: element type "|O" is not supported; use numbers, booleans or strings`},
		{"a.npy", npyFile("'<f4'", "2, 99999999999", false, ""), "invalid record size 1 × 99999999999: a record must have between 1 and 16384 values"},
		{"a.npy", npyFile("'<f4'", "99999999999999999999", false, ""), "is out of range"},
		{"a.npy", npyFile("'<f4'", "9999999999, 2", true, ""), "needs more than 1024 MiB of memory to read; convert it with numpy.ascontiguousarray"},
		{"a.npy", npyFile("'<f4'", "2, 2, 2", true, ""), "convert the array with numpy.ascontiguousarray"},
		{"a.npy", npyFile("'<f4'", "", false, "1234"), "the array is a scalar; expected at least one dimension, with one row per record"},
		{"a.npy", npyFile("[('a', '<f4', (2,))]", "2", false, ""), "structured type"},
		{"a.npy", npyFile("[('', '|V4')]", "2", false, "12345678"), "has no fields"},
		{"a.npy", npyFile("[('', '|V99999999'), ('a', '<f4')]", "2", false, ""), "is not supported"},
	})
}

func FuzzNPY(f *testing.F) {
	f.Add([]byte(npyFile("'<f4'", "2, 2", true, "0123456789abcdef")), false)
	f.Add([]byte(npyFile("[('a', '<f2'), ('b', '>u8'), ('c', '<U1')]", "1,", false, "0123456789abcdef")), false)
	f.Add([]byte(npyFile("[('a', '|i1'), ('', '|V3'), ('b', '<f4')]", "2,", false, "0123456789abcdef")), false)
	f.Add([]byte(npzFile(f, "X", npyFile("'|u1'", "2, 3", false, "012345"), "y", npyFile("'|b1'", "2", false, "01"))), true)
	if archive, err := os.ReadFile("testdata/types.npz"); err == nil {
		f.Add(archive, true)
	}
	f.Fuzz(func(t *testing.T, content []byte, archive bool) {
		checkRows(t, func() (*tabular.RowReader, error) {
			if archive {
				return npy.NewArchiveReader("fuzz", memoryFile{bytes.NewReader(content)})
			}
			return npy.NewReader("fuzz", bytes.NewReader(content))
		})
	})
}
