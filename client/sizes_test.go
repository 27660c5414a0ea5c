package client

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/workflow"
)

const clicksSpec = `apiVersion: weir/v1
kind: Workflow
name: clicks
inputs: {data: {type: file, default: days}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, categories: [each(ids)], holdout: 0.9}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 0.1}}}
  evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
`

type click struct {
	X   float32 `parquet:"x"`
	Y   int32   `parquet:"y"`
	IDs []int32 `parquet:"ids,list"`
}

// clicksFile returns a file with the given number of records, each with 250 ids below numValues.
func clicksFile(t *testing.T, extension string, records int, numValues int32) []byte {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 2))
	clicks := make([]click, records)
	for i := range clicks {
		clicks[i] = click{X: float32(i % 7), Y: int32(i % 2), IDs: make([]int32, 250)}
		for j := range clicks[i].IDs {
			clicks[i].IDs[j] = random.Int32N(numValues)
		}
	}
	var file bytes.Buffer
	switch extension {
	case ".parquet":
		if err := parquet.Write(&file, clicks); err != nil {
			t.Fatal(err)
		}
	case ".csv.gz":
		w, _ := gzip.NewWriterLevel(&file, gzip.BestSpeed) // The level is valid, and a buffer cannot fail.
		_, _ = w.Write(clicksFile(t, ".csv", records, numValues))
		_ = w.Close()
	case ".jsonl":
		for _, c := range clicks {
			fmt.Fprintf(&file, `{"x":%v,"y":%d,"ids":%s}`+"\n", c.X, c.Y, strings.ReplaceAll(fmt.Sprint(c.IDs), " ", ","))
		}
	default:
		file.WriteString("x,y,ids\n")
		for _, c := range clicks {
			fmt.Fprintf(&file, "%v,%d,%s\n", c.X, c.Y, strings.ReplaceAll(strings.Trim(fmt.Sprint(c.IDs), "[]"), " ", "|"))
		}
	}
	return file.Bytes()
}

// linkDays writes one file, extends it with a hole to at least size bytes, and links it under count names in dir/days.
func linkDays(t *testing.T, dir, extension string, content []byte, size, count int) (files []*weirv1.InputFile) {
	t.Helper()
	original, size := filepath.Join(dir, "original"), max(size, len(content))
	writeTree(t, dir, map[string]string{"original": string(content), "spec.yaml": clicksSpec, "days/.keep": ""})
	if err := os.Truncate(original, int64(size)); err != nil {
		t.Fatal(err)
	}
	for day := range count {
		path := filepath.Join(dir, "days", fmt.Sprint(day, extension))
		if err := os.Link(original, path); err != nil {
			t.Fatal(err)
		}
		files = append(files, &weirv1.InputFile{Path: path, Bytes: uint64(size)})
	}
	return files
}

func TestSizesAreEstimatedFromFiles(t *testing.T) {
	const records = 10_000 // per file
	for _, c := range []struct {
		name, extension    string
		sparseBytes, files int
		tolerance          float64 // of the number of records; 0 skips the comparison
		want               string
	}{
		{"within the limit", ".csv", 0, 1000, 0.01, ""},
		{"slightly above the limit", ".csv", 0, 2500, 0.01, "warning"},
		{"far above the limit", ".jsonl", 0, 9000, 0.01, "refusal"},
		{"compressed", ".csv.gz", 0, 2500, 0.1, "warning"},
		{"Parquet", ".parquet", 0, 2500, 1e-12, "warning"},
		{"records only at the start", ".csv", 50 << 30, 1000, 0, "warning"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			files := linkDays(t, dir, c.extension, clicksFile(t, c.extension, records, 1000), c.sparseBytes, c.files)
			w, err := workflow.Compile("spec.yaml", clicksSpec, workflow.Options{Inputs: map[string]string{"data": fmt.Sprintf("%q", dir+"/days")}})
			if err != nil {
				t.Fatal(err)
			}
			var found inputReport
			got := ""
			if err = found.checkSizes(t.Context(), w, files); err != nil {
				got = "refusal"
			} else if len(found.warnings) > 0 {
				got = "warning"
			}
			if got != c.want {
				t.Errorf("got %q, want %q: %v %q", got, c.want, err, found.warnings)
			}

			d := dataloader.Description{Edition: edition.Newest, Label: "y", Categories: []string{"each(ids)"}}
			for _, f := range files {
				d.Files = append(d.Files, dataloader.File{Path: f.Path, Bytes: int64(f.Bytes)})
			}
			size := d.EstimateSize(t.Context(), source.Open)
			ratio := size.Records.Likely / float64(records*c.files)
			if size.Columns != 2 || int(size.IDs.Likely+0.5) != 250 || (c.tolerance > 0 && max(ratio-1, 1-ratio) > c.tolerance) {
				t.Errorf("estimated %+v for %d records", size, records*c.files)
			}
		})
	}
}

func TestPrepareWarnsOfALargeTestSet(t *testing.T) {
	dir := t.TempDir()
	content := clicksFile(t, ".csv.gz", 20_000, 1) // Equal ids compress so well that few bytes must be hashed.
	linkDays(t, dir, ".csv.gz", bytes.Repeat(content, 100), 0, 43<<20/len(content))
	submission, err := Prepare(t.Context(), filepath.Join(dir, "spec.yaml"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(submission.Warnings(), "\n"); !strings.Contains(got, "spec.yaml:8:41: this step is likely to fail") {
		t.Errorf("warnings: %s", got)
	}
	if files := submission.Request.GetFiles(); files[len(files)-1].GetSha256() == "" {
		t.Error("the last file has no digest")
	}
}

// The files have 200 GB, so hashing them would take minutes.
func TestPrepareChecksBeforeHashing(t *testing.T) {
	dir := t.TempDir()
	header, records, _ := bytes.Cut(clicksFile(t, ".csv", 1000, 1000), []byte("\n"))
	linkDays(t, dir, ".csv", slices.Concat(header, []byte("\n"), bytes.Repeat(records, 200)), 0, 1000) // Each file is opened, so there are few.
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := Prepare(ctx, filepath.Join(dir, "spec.yaml"), nil); err == nil || !strings.Contains(err.Error(), "holdout") {
		t.Errorf("got %v, want the advice to hold out less", err)
	}
}
