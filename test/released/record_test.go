package released

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/test/internal/release"
)

var record = flag.Bool("record", false, "make the recordings that do not exist yet, with the releases' own binaries")

func TestPythonRecord(t *testing.T) {
	if !*record {
		t.Skip("it writes the recordings of a release, and runs only with -record; see docs/internals/releasing.md")
	}
	for _, e := range introductions(t, "Edition") {
		ifMissing(t, datasetsDir, fmt.Sprint("edition-", e.number), func(t *testing.T, archive string) { recordDatasets(t, e, archive) })
	}
	for _, commit := range release.All() {
		for _, r := range recipesOf(commit) {
			name := fmt.Sprintf("%02d-%s-%s", r.format, r.name, commit)
			ifMissing(t, modelsDir, name, func(t *testing.T, archive string) { recordModel(t, commit, r, archive) })
		}
	}
}

// ifMissing runs write as a subtest, unless the recording exists.
func ifMissing(t *testing.T, dir, name string, write func(t *testing.T, archive string)) {
	archive := filepath.Join(dir, name+".zip")
	if _, err := os.Stat(archive); err != nil {
		t.Run(name, func(t *testing.T) { write(t, archive) })
	}
}

// recordDatasets runs the workflows of this edition and of all earlier ones, so that each edition reads the same files by its
// own rules.
func recordDatasets(t *testing.T, e introduction, archive string) {
	printer := buildPrinter(t, e.release)
	c := startCluster(t, e.release)
	index := recordedEdition{Release: e.release, Datasets: make(map[string]recordedDataset)}
	for number := 1; number <= e.number; number++ {
		workflow := fmt.Sprintf("datasets/edition-%d.yaml", number)
		if _, err := os.Stat(filepath.Join(c.sources, workflow)); err != nil {
			continue // The edition has added nothing to a split.
		}
		c.submit(workflow)
		for name, description := range c.lastDatasets() {
			description = bytes.ReplaceAll(description, []byte(c.home), nil)
			command := c.command(printer, "data")
			command.Stdin = bytes.NewReader(description)
			dataset := recordedDataset{Description: description}
			check(t, json.Unmarshal(c.output(command), &dataset.Records))
			index.Datasets[name] = dataset
		}
	}
	c.writeArchive(archive, index, nil)
}

// buildPrinter compiles package records with a release's data loader.
func buildPrinter(t *testing.T, commit string) string {
	t.Helper()
	source := release.Source(t, commit)
	dir := filepath.Join(source, "test", "released", "records")
	check(t, os.RemoveAll(dir))
	check(t, os.CopyFS(dir, os.DirFS("records")))
	binary := filepath.Join(t.TempDir(), "print")
	release.Compile(t, source, "./test/released/records/print", binary)
	return binary
}

// lastDatasets returns the descriptions that the steps of the last run have output, by STEP.OUTPUT.
func (c *devCluster) lastDatasets() map[string][]byte {
	c.t.Helper()
	var run struct {
		Steps []struct {
			Name    string
			Outputs map[string]json.RawMessage
		}
	}
	check(c.t, json.Unmarshal(c.weir("run", "show", "-o", "json"), &run))
	descriptions := make(map[string][]byte)
	for _, step := range run.Steps {
		for _, output := range []string{"train", "validation", "test", "all"} {
			value := []byte(step.Outputs[output])
			var text string
			if json.Unmarshal(value, &text) == nil { // Some releases print each output as a string of JSON.
				value = []byte(text)
			}
			if len(value) > 0 {
				descriptions[step.Name+"."+output] = value
			}
		}
	}
	return descriptions
}

func recordModel(t *testing.T, commit string, r recipe, archive string) {
	c := startCluster(t, commit)
	r.deploy(c, r.name)
	objects, prefix := c.storedModel(r)
	c.writeArchive(archive, recordedModel{Release: commit, Name: r.name, Prefix: prefix, Modules: r.modules, Exchanges: c.answers(r)}, objects)
}

// storedModel returns the objects of all versions of a model by their keys, and the directory of the version that has the
// recipe's format.
func (c *devCluster) storedModel(r recipe) (objects map[string][]byte, prefix string) {
	c.t.Helper()
	store := os.DirFS(c.store)
	objects = readTree(c.t, store, path.Join("models", r.name))
	maps.DeleteFunc(objects, func(key string, _ []byte) bool { return path.Ext(key) == ".seen" }) // Serving reads no fingerprints.
	digest := regexp.MustCompile("[0-9a-f]{64}")
	var formats []int
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		if path.Base(key) != "model.json" {
			continue
		}
		format := formatOf(c.t, store, path.Dir(key))
		formats = append(formats, format)
		if format == r.format {
			prefix = path.Dir(key)
		}
		for _, named := range digest.FindAllString(string(objects[key]), -1) {
			if content, err := fs.ReadFile(store, cas.Prefix+named); err == nil { // Other digests name no object.
				objects[cas.Prefix+named] = content
			}
		}
	}
	if prefix == "" {
		c.t.Fatalf("the release has written the formats %v, want %d", formats, r.format)
	}
	return objects, prefix
}

// answers sends a recipe's requests to its deployment.
func (c *devCluster) answers(r recipe) []exchange {
	c.t.Helper()
	c.await("the deployment", func() bool {
		response, err := http.Get("http://" + c.gateway + "/v2/models/" + r.name + "/ready")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	requests, err := os.ReadFile(filepath.Join(sourcesDir, "requests", r.requests+".jsonl"))
	check(c.t, err)
	var exchanges []exchange
	for line := range bytes.Lines(requests) {
		var e exchange
		check(c.t, json.Unmarshal(line, &e))
		e.Status, e.Response = send(c.t, c.gateway, r.name, e)
		if e.Status != http.StatusOK {
			c.t.Logf("the answer to %s is %d %s", e.Request, e.Status, e.Response)
			e.Response = nil
			if len(exchanges) == 0 || e.Status != http.StatusBadRequest {
				c.t.FailNow()
			}
		}
		exchanges = append(exchanges, e)
	}
	return exchanges
}

// writeArchive writes a recording, unless it reveals a directory of this machine.
func (c *devCluster) writeArchive(name string, index any, objects map[string][]byte) {
	c.t.Helper()
	encoded, err := json.MarshalIndent(index, "", " ")
	check(c.t, err)
	files := map[string][]byte{indexFile: encoded}
	for key, content := range objects {
		files[path.Join(storeDir, key)] = content
	}
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		for _, dir := range []string{c.home, strings.TrimSuffix(filepath.Dir(c.interpreter), "bin")} {
			if bytes.Contains(files[file], []byte(dir)) {
				c.t.Fatalf("%s names the directory %s", file, dir)
			}
		}
		entry, err := w.Create(file)
		check(c.t, err)
		_, err = entry.Write(files[file])
		check(c.t, err)
	}
	check(c.t, w.Close())
	check(c.t, os.MkdirAll(filepath.Dir(name), 0o755))
	check(c.t, os.WriteFile(name, archive.Bytes(), 0o644))
}
