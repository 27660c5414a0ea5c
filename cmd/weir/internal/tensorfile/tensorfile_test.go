package tensorfile

import (
	"bytes"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

func sample(t testing.TB, name string) []byte {
	t.Helper()
	content, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func sectionOf(content []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(content), 0, int64(len(content)))
}

func TestDigestsDependOnlyOnValues(t *testing.T) {
	for format, names := range map[string]string{".pt": "best.#0 module._parameters.weight short steps.0 steps.1 w", ".safetensors": "b w", ".npz": "b w"} {
		read := func(name string) map[string]Digest {
			digests, err := Digests(sectionOf(sample(t, name+format)))
			if got := strings.Join(slices.Sorted(maps.Keys(digests)), " "); err != nil || got != names {
				t.Fatalf("%s%s: got the tensors %q and error %v", name, format, got, err)
			}
			return digests
		}
		same, other := read("same"), read("other")
		for name, digest := range read("base") {
			if same[name] != digest || (other[name] != digest) != (name == "w") {
				t.Errorf("%s: %s has the digests %.4x, %.4x and %.4x", format, name, digest, same[name], other[name])
			}
		}
	}
}

func TestPartlyReadableFilesAreErrors(t *testing.T) {
	archive, flat := sample(t, "base.pt"), sample(t, "base.safetensors")
	for name, content := range map[string][]byte{
		"two archives": slices.Concat(sample(t, "same.pt"), archive), "half an archive": archive[:len(archive)/2], "short data": flat[:len(flat)-1],
	} {
		if _, err := Digests(sectionOf(content)); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

func FuzzDigests(f *testing.F) {
	for _, name := range []string{"same.pt", "same.safetensors", "same.npz"} {
		f.Add(sample(f, name))
	}
	f.Add([]byte("\x80\x02}q\x00(K\x01h\x00u."))
	f.Fuzz(func(_ *testing.T, content []byte) {
		_, _ = Digests(sectionOf(content)) // It must not panic.
		_, _ = parsePickle(content)        // In an archive, a checksum hides the parser from the fuzzer.
	})
}

func FuzzView(f *testing.F) {
	f.Add(int64(1), int64(2), int64(3), int64(1), int64(2))
	f.Add(int64(0), int64(1<<62), int64(4), int64(0), int64(1<<62))
	f.Fuzz(func(t *testing.T, offset, rows, columns, rowStride, columnStride int64) {
		v := view{data: sectionOf(make([]byte, 64)), elementBytes: 4, offset: offset, shape: []int64{rows, columns}, strides: []int64{rowStride, columnStride}}
		if values, err := v.rowMajor(); err == nil {
			if size, err := io.Copy(io.Discard, values); err != nil || size != 4*rows*columns {
				t.Errorf("got %d bytes and error %v", size, err)
			}
		}
	})
}
