package dataloader

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/weir-ml/weir/dataloader/internal/dictionary"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
)

type fileWithScratch struct {
	*os.File
	scratch *os.File
}

func (f fileWithScratch) Scratch() (TableFile, error) { return f.scratch, nil }

type bytesInput struct{ *bytes.Reader }

func (bytesInput) Close() error { return nil }

func TestTableWithMoreKeysThanOneRun(t *testing.T) {
	budget.FullOnly(t)
	content := []byte("items,y\n")
	for i := range dictionary.MaxRunKeys + 50_000 {
		content = strconv.AppendInt(content, int64(i), 10)
		if i%97 == 0 || i%1009 == 0 {
			content = append(content, ',', '0'+byte(i%2), '\n', '7')
		}
		content = append(content, '|')
	}
	content = append(content, "7,1\n"...)
	open := func(context.Context, string) (Input, error) { return bytesInput{bytes.NewReader(content)}, nil }
	d, _, err := Describe(t.Context(), open, Description{Files: []File{{Path: "a.csv"}}, Label: "y", Categories: []string{"each(items)"}, Holdout: 0.001, HoldOut: "last"})
	if err != nil {
		t.Fatal(err)
	}
	var files [2]*os.File
	for i := range files {
		if files[i], err = os.CreateTemp(t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
		defer files[i].Close()
	}
	if err := Write(t.Context(), open, d, fileWithScratch{files[0], files[1]}); err != nil {
		t.Fatal(err)
	}
	written, err := os.ReadFile(files[0].Name())
	if err != nil || Verify(written) != nil {
		t.Fatalf("read: %v; verify: %v", err, Verify(written))
	}
	got, err := Map(written)
	if err != nil {
		t.Fatal(err)
	}
	want, err := Open(t.Context(), open, d)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(got.keys, want.keys) || !slices.Equal(got.categories, want.categories) {
		t.Fatal("the table differs from the one in memory")
	}
	var b model.Batch
	records := []int{d.Records - 1, 0, 777}
	got.Batch(records, &b)
	isKeyOf := func(key uint64, index uint32) bool { return key == want.keys[index] }
	if !slices.EqualFunc(got.AppendInlineKeys(nil, records), b.Categories, isKeyOf) {
		t.Error("the inline keys differ from the indexed ones")
	}
}
