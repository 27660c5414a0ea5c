package released

import (
	"archive/zip"
	"encoding/json"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// A recording is a zip archive. It has indexFile, and that of a model also has the model's objects below storeDir.
const (
	modelsDir   = "testdata/models"
	datasetsDir = "testdata/datasets"
	sourcesDir  = "testdata/sources"
	indexFile   = "recording.json"
	storeDir    = "store"
)

// recordedModel is the indexFile of a model.
type recordedModel struct {
	Release string `json:"release"`
	Name    string `json:"name"`
	// Prefix is the directory of the model in the blob store.
	Prefix string `json:"prefix"`
	// Modules lists the Python packages that serving needs.
	Modules   []string   `json:"modules,omitempty"`
	Exchanges []exchange `json:"exchanges"`
}

// exchange is a request to a deployment, with the release's answer.
type exchange struct {
	// Path is the last element of the URL, such as infer.
	Path    string          `json:"path"`
	Request json.RawMessage `json:"request"`
	Status  int             `json:"status"`
	// Response is empty for an error, whose wording may change.
	Response json.RawMessage `json:"response,omitempty"`
}

// recordedEdition is the indexFile of the datasets of one release.
type recordedEdition struct {
	Release string `json:"release"`
	// Datasets has the outputs of the split steps, by STEP.OUTPUT.
	Datasets map[string]recordedDataset `json:"datasets"`
}

type recordedDataset struct {
	Description json.RawMessage `json:"description"`
	Records     []string        `json:"records"`
}

// recording is an open archive with its indexFile.
type recording[Index any] struct {
	name  string
	files fs.FS
	index Index
}

func openRecordings[Index any](t *testing.T, dir string) []recording[Index] {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.zip"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s has no recordings: %v", dir, err)
	}
	var recordings []recording[Index]
	for _, path := range paths {
		archive, err := zip.OpenReader(path)
		check(t, err)
		t.Cleanup(func() { check(t, archive.Close()) })
		r := recording[Index]{name: strings.TrimSuffix(filepath.Base(path), ".zip"), files: archive}
		readJSON(t, archive, indexFile, &r.index)
		recordings = append(recordings, r)
	}
	return recordings
}

func readJSON(t *testing.T, files fs.FS, name string, value any) {
	t.Helper()
	content, err := fs.ReadFile(files, name)
	check(t, err)
	check(t, json.Unmarshal(content, value))
}

// formatOf returns the format number of the model in a directory.
func formatOf(t *testing.T, files fs.FS, dir string) int {
	t.Helper()
	var description struct{ Format int }
	readJSON(t, files, dir+"/model.json", &description)
	return description.Format
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
