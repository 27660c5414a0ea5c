package bench

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker"
)

// peerData is the dataset of an example, with a generated substitute.
type peerData struct {
	// example is the example's directory, and files are what its fetch.sh downloads.
	example string
	files   []string
	// fetched describes the downloaded files, and generate writes the substitute. Both take a directory.
	fetched  func(dir string) dataSource
	generate func(dir string, o Options) (dataSource, error)
}

// dataSource has a workflow's inputs and the settings of its split step, each as the fields of a YAML flow mapping.
type dataSource struct{ name, inputs, split string }

var flightsData = &peerData{
	example: "flights", files: []string{"flights-3m.parquet"},
	fetched: func(dir string) dataSource {
		return dataSource{"flights", fileInput("data", dir, "flights-3m.parquet"), `label: delay, threshold: 15, holdout: 0.1, holdout_rows: last, ` +
			`categories: [origin, destination, origin * destination, hour(date), weekday(date), origin * hour(date), "bin(distance, 100)"]`}
	},
	generate: func(dir string, o Options) (dataSource, error) {
		_, path, err := writeFlights(dir, o.records(3_000_000))
		split := `label: late, holdout: 0.1, holdout_rows: last, categories: ["` + strings.Join(flightCategories, `", "`) + `"]`
		return dataSource{"generated flights", fileInput("data", path), split}, err
	},
}

var fashionData = &peerData{
	example: "fashion", files: []string{"train-images-idx3-ubyte.gz", "train-labels-idx1-ubyte.gz", "t10k-images-idx3-ubyte.gz", "t10k-labels-idx1-ubyte.gz"},
	fetched: func(dir string) dataSource {
		inputs := fileInput("data", dir, "train-*-ubyte.gz") + ", " + fileInput("test", dir, "t10k-*-ubyte.gz")
		return dataSource{"Fashion-MNIST", inputs, `test: "${inputs.test}", label: label, normalize: together`}
	},
	generate: func(dir string, o Options) (dataSource, error) {
		path := filepath.Join(dir, "images.csv")
		split := fmt.Sprintf("label: label, holdout: %g, holdout_rows: last, normalize: together", 1.0/7)
		return dataSource{"generated images", fileInput("data", path), split}, writeImages(path, o.records(70_000))
	},
}

// fileInput declares a workflow input whose default is the joined path.
func fileInput(name string, path ...string) string {
	return fmt.Sprintf("%s: {type: file, default: %q}", name, filepath.Join(path...))
}

// preparedData is a dataset that the cluster has decoded, and whose records are in dir for the peers.
type preparedData struct {
	source  dataSource
	dir     string
	records int // in the training set
}

// prepare decodes a dataset for all sides.
func (p *peerBench) prepare(ctx context.Context, d *peerData) (data preparedData, err error) {
	data.dir = filepath.Join(p.dir, d.example)
	if err := os.Mkdir(data.dir, 0o700); err != nil {
		return data, err
	}
	if data.source, err = p.locate(d, data.dir); err != nil {
		return data, err
	}
	warmUp := data.source.workflow(warmUpJob, defaultLayout)
	if p.earlier != nil {
		if _, err := p.earlier.runWorkflow(ctx, warmUp); err != nil {
			return data, fmt.Errorf("%s: %w", p.options.Earlier, err)
		}
	}
	steps, err := p.current.runWorkflow(ctx, warmUp)
	if err != nil {
		return data, err
	}
	var train, test dataloader.Dataset
	if err := errors.Join(readOutput(steps["split"], "train", &train), readOutput(steps["split"], "test", &test)); err != nil {
		return data, err
	}
	data.records = train.Records
	return data, exportRecords(ctx, data.dir, train, test)
}

// locate returns the example's files, or generates their substitute in dir.
func (p *peerBench) locate(d *peerData, dir string) (dataSource, error) {
	example, err := filepath.Abs(filepath.Join(p.examples, d.example))
	if err != nil {
		return dataSource{}, err
	}
	for _, name := range d.files {
		if _, err := os.Stat(filepath.Join(example, name)); err != nil {
			fmt.Fprintf(p.warnings, "Using generated data: %v; run examples/%s/fetch.sh in Weir's repository, and set --examples\n", err, d.example)
			return d.generate(dir, p.options)
		}
	}
	return d.fetched(example), nil
}

// exportRecords writes both sets as Weir encodes them, so that a peer gets the same inputs. The files train.* and test.*
// hold little-endian arrays: features (float32), categories (int32) and labels (int32). A category is an index into the
// keys of the training set; an unknown key is encoded as the number of keys. shape.json has the sizes.
func exportRecords(ctx context.Context, dir string, train, test dataloader.Dataset) error {
	var known []uint64
	for i, d := range []dataloader.Dataset{train, test} {
		table, err := dataloader.Open(ctx, worker.OpenFile, d)
		if err != nil {
			return err
		}
		if i == 0 {
			known = table.Keys()
		}
		all := table.Block(0, table.Records())
		if err := writeArrays(filepath.Join(dir, []string{"train", "test"}[i]), all, reindex(all.Categories, table.Keys(), known)); err != nil {
			return err
		}
	}
	s := train.Schema
	shape, err := json.Marshal(map[string]int{"features": len(s.Features), "categories": len(s.Categories), "keys": len(known), "classes": len(s.Classes)})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "shape.json"), shape, 0o600)
}

// reindex converts positions in keys to the corresponding positions in known, which must be sorted. An unknown key
// becomes len(known).
func reindex(indexes []uint32, keys, known []uint64) []uint32 {
	converted := make([]uint32, len(indexes))
	for i, index := range indexes {
		position, found := slices.BinarySearch(known, keys[index])
		if !found {
			position = len(known)
		}
		converted[i] = uint32(position)
	}
	return converted
}

func writeArrays(prefix string, b model.Batch, categories []uint32) error {
	for suffix, values := range map[string]any{".features": b.Features, ".categories": categories, ".labels": b.Labels} {
		content, err := binary.Append(nil, binary.LittleEndian, values)
		if err != nil {
			return err
		}
		if err := os.WriteFile(prefix+suffix, content, 0o600); err != nil {
			return err
		}
	}
	return nil
}
