package worker_test

import (
	"archive/tar"
	"bytes"
	_ "embed"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// bagOfItems is a module that uses an ordered list, a single category and a number.
//
//go:embed testdata/bag_of_items.py
var bagOfItems string

// referenceScript trains the same model in plain PyTorch, and prints the loss of the last step.
//
//go:embed testdata/bag_of_items_reference.py
var referenceScript string

// A job on a cluster must match a plain PyTorch loop, from the keys of values to the updates of rows.
func TestPythonEmbeddingsMatchPlainPyTorch(t *testing.T) {
	interpreter := python.With(t, "torch")
	t.Setenv("WEIR_PYTHON", interpreter)
	dir := t.TempDir()
	var text strings.Builder
	text.WriteString("items,city,x,class\n")
	for i := range 60 {
		items := []string{"a", "b", "c", "d", "7", "7.0"}[i*i%6:]
		fmt.Fprintf(&text, "%s,%s,%g,%d\n", strings.Join(items[:min(i%5, len(items))], "|"), []string{"Oslo", "Rome", ""}[i%3], float64(i%7)/4, i*i%3+i%2)
	}
	code := new(bytes.Buffer)
	archive := tar.NewWriter(code)
	for name, content := range map[string]string{"net.py": bagOfItems, "notebook.py": referenceScript, "data.csv": text.String(), "test.csv": text.String()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := archive.Close(); err != nil {
		t.Fatal(err)
	}

	var trained result
	t.Run("train", func(t *testing.T) { // in real time, since a worker polls for the description while a process runs
		data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{
			Edition: edition.Newest, Label: "class", Categories: []string{"each(items)", "city"}, Normalize: "none",
			Files: []dataloader.File{{Path: filepath.Join(dir, "data.csv")}}, Test: []dataloader.File{{Path: filepath.Join(dir, "test.csv")}},
			Read: dataloader.ReadOptions{DuplicateFiles: dataloader.KeepDuplicates},
		})
		if err != nil {
			t.Fatal(err)
		}
		g := newGang(t, workflow.TrainConfig{
			Data: data, Model: model.Spec{Program: &model.Program{Class: "net:Net"}}, Optimizer: optim.Spec{Name: "sgd", Rate: 0.5},
			Replicas: 2, Partitions: 6, Batch: 30, Epochs: 20, CheckpointEvery: 7,
		})
		ref, err := cas.New(g.store).Put(t.Context(), code.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		g.spec.Folder = &weirv1.TaskFolder{Code: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(code.Len())}}
		g.begin(2, 2)
		trained = g.wait()
	})

	command := exec.CommandContext(t.Context(), interpreter, "notebook.py")
	command.Dir = dir
	packages, err := filepath.Abs("../python")
	if err != nil {
		t.Fatal(err)
	}
	command.Env = append(command.Environ(), "PYTHONPATH="+packages)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var got, want float64
	if err := json.Unmarshal([]byte(trained.Loss), &got); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(out, &want); err != nil {
		t.Fatal(err)
	}
	if math.Abs(got-want) > 1e-5 {
		t.Errorf("got loss %v from the job, want %v as from plain PyTorch", got, want)
	}
}
