package dataloader

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// idxFile returns an IDX file of unsigned bytes.
func idxFile(values []byte, dimensions ...uint32) string {
	var b bytes.Buffer
	b.Write([]byte{0, 0, 8, byte(len(dimensions))})
	for _, n := range dimensions {
		b.Write(binary.BigEndian.AppendUint32(nil, n))
	}
	b.Write(values)
	return b.String()
}

// writeIDX writes an image file and its label file to one directory, and returns the path of the image file.
func writeIDX(t testing.TB, part, images, labels string) string {
	t.Helper()
	path := writeFile(t, part+"-images-idx3-ubyte.gz", images).Path
	labelsPath := filepath.Join(filepath.Dir(path), part+"-labels-idx1-ubyte.gz")
	if err := os.Rename(writeFile(t, "labels.gz", labels).Path, labelsPath); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestIDXImagesArePairedWithLabels(t *testing.T) {
	images := writeIDX(t, "train", idxFile([]byte{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 250, 255}, 3, 2, 2), idxFile([]byte{7, 10, 7}, 3))
	testFile := writeIDX(t, "t10k", idxFile([]byte{9, 9, 9, 9}, 1, 2, 2), idxFile([]byte{10}, 1))
	labels, err := labelPath(images)
	if err != nil {
		t.Fatal(err)
	}
	// The label file is found whether or not it is listed.
	for _, files := range [][]File{{{Path: images}}, {{Path: labels}, {Path: images}}} {
		train, test, err := Describe(t.Context(), openFile, Description{
			Files: files, Test: []File{{Path: testFile}}, Label: "label", Ignore: []string{"pixel1"}, Normalize: "none",
		})
		if err != nil {
			t.Fatal(err)
		}
		if train.Records != 3 || test.Records != 1 || !slices.Equal(train.Schema.Classes, []string{"7", "10"}) || train.Files[0].Labels.SHA256 == "" {
			t.Errorf("described as %+v and %+v", train, test)
		}
		for _, set := range []struct {
			Dataset
			features []float32
			labels   []int32
		}{{train, []float32{0, 2, 3, 4, 6, 7, 8, 250, 255}, []int32{0, 1, 0}}, {test, []float32{9, 9, 9}, []int32{1}}} {
			table, err := Open(t.Context(), openFile, set.Dataset)
			if err != nil {
				t.Fatal(err)
			}
			if all := table.Block(0, table.Records()); !slices.Equal(all.Features, set.features) || !slices.Equal(all.Labels, set.labels) {
				t.Errorf("records %+v, want %v with labels %v", all, set.features, set.labels)
			}
		}
		if err := os.WriteFile(labels, []byte("others"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(t.Context(), openFile, train); err == nil || !strings.Contains(err.Error(), "labels-idx1-ubyte.gz changed during the run") {
			t.Errorf("with other labels: %v", err)
		}
		if err := os.Rename(writeFile(t, "labels.gz", idxFile([]byte{7, 10, 7}, 3)).Path, labels); err != nil {
			t.Fatal(err)
		}
	}
	columns, rows := firstStrings(t, testFile, 5)
	if !slices.Equal(columns, []string{"pixel0", "pixel1", "pixel2", "pixel3", "label"}) ||
		len(rows) != 1 || !slices.Equal(rows[0], []string{"9", "9", "9", "9", "10"}) {
		t.Errorf("%v %v", columns, rows)
	}
}

func TestInvalidIDXIsRejected(t *testing.T) {
	images, labels := idxFile([]byte{1, 2, 3, 4}, 2, 1, 2), idxFile([]byte{0, 1}, 2)
	for _, c := range []struct{ images, labels, message string }{
		{images[:len(images)-1], labels, "x-images-idx3-ubyte.gz is truncated in record 1 of 2; copy or download the file again"},
		{images + "x", labels, "x-images-idx3-ubyte.gz has extra data after the 2 records that its header declares"},
		{images, labels[:len(labels)-1], "x-labels-idx1-ubyte.gz is truncated in record 1 of 2"},
		{images, idxFile([]byte{0}, 1), "x-images-idx3-ubyte.gz has 2 records, but x-labels-idx1-ubyte.gz has 1; check that the files belong together"},
		{images, images, "x-labels-idx1-ubyte.gz has 2 values per record; a label file must have 1"},
		{"label\n1\n", labels, "x-images-idx3-ubyte.gz is not an IDX file: it starts with 6c 61 62 65"},
		{"\x00\x00\x0d\x01", labels, "x-images-idx3-ubyte.gz has elements of type 0x0d; only unsigned bytes (0x08) are supported"},
		{images[:9], labels, "x-images-idx3-ubyte.gz is truncated in the header"},
		{idxFile(nil, 2, 1<<31, 1<<31), labels, "x-images-idx3-ubyte.gz: invalid record size 1 × 2147483648: a record must have between 1 and 16383 values"},
	} {
		_, _, err := Describe(t.Context(), openFile, Description{
			Files: []File{{Path: writeIDX(t, "x", c.images, c.labels)}}, Label: "label", Holdout: 0.5,
		})
		if err == nil || !strings.Contains(err.Error(), c.message) {
			t.Errorf("error %v, want %q", err, c.message)
		}
	}
	for name, message := range map[string]string{
		"x-labels-idx1-ubyte":    "x-labels-idx1-ubyte contains only labels; specify the image file too",
		"pictures.idx3-ubyte.gz": "no label file found for pictures.idx3-ubyte.gz; name the files",
	} {
		_, _, err := Describe(t.Context(), openFile, Description{Files: []File{{Path: name}}, Label: "label", Holdout: 0.5})
		if err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("%s: error %v, want %q", name, err, message)
		}
	}
}
