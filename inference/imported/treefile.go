package imported

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/forest"
	"github.com/weir-ml/weir/model/forest/lightgbm"
	"github.com/weir-ml/weir/model/forest/xgboost"
)

// maxTreeFileBytes limits a model file of the runtime foreign.Trees, which is parsed in memory.
const maxTreeFileBytes = 512 << 20

// treeFormat is a file format of the runtime foreign.Trees.
type treeFormat struct {
	// file is the name under which the model is stored. XGBoost needs the right extension to load it again.
	file   string
	detect func(prefix []byte) bool
	load   func(content []byte) (*forest.Imported, error)
}

const xgboostUBJSONFile, xgboostJSONFile = "xgboost.ubj", "xgboost.json"

var treeFormats = []treeFormat{
	{"lightgbm.txt", lightgbm.Detect, lightgbm.Load},
	{xgboostUBJSONFile, xgboost.DetectUBJSON, xgboost.Load},
	{xgboostJSONFile, xgboost.DetectJSON, xgboost.Load},
}

// detectTrees returns the format of a regular file by its content, or nil.
func detectTrees(path string) *treeFormat {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close() // The file is only read.
	prefix := make([]byte, 256)
	size, _ := io.ReadFull(file, prefix) // A short or unreadable file matches no format.
	for i := range treeFormats {
		if treeFormats[i].detect(prefix[:size]) {
			return &treeFormats[i]
		}
	}
	return nil
}

// findTrees resolves path to a LightGBM or XGBoost file. The format is nil if there is none. In a directory, an ONNX
// file takes precedence unless the runtime is foreign.Trees.
func findTrees(path, runtime string) (file string, format *treeFormat, err error) {
	if format := detectTrees(path); format != nil {
		return path, format, nil
	}
	if runtime != foreign.Trees && len(glob.In(path, "*.onnx")) > 0 {
		return "", nil, nil
	}
	entries, _ := os.ReadDir(path) // The caller reports a path that does not exist.
	for _, entry := range entries {
		candidate := filepath.Join(path, entry.Name())
		if detected := detectTrees(candidate); detected != nil {
			if format != nil {
				return "", nil, fmt.Errorf("directory %s has several LightGBM or XGBoost models; specify the model file", path)
			}
			file, format = candidate, detected
		}
	}
	return file, format, nil
}

func inspectTrees(ctx context.Context, file string, format *treeFormat) (*Found, error) {
	if info, err := os.Stat(file); err == nil && info.Size() > maxTreeFileBytes {
		return nil, fmt.Errorf("%s: the file exceeds the limit of %d MiB; train fewer or smaller trees", file, maxTreeFileBytes>>20)
	}
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	imported, err := format.load(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	m, err := newTrees(imported)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return &Found{
		Description: foreign.Description{Runtime: foreign.Trees, Signature: m.signature},
		Paths:       map[string]string{format.file: file},
		Notes:       imported.Notes,
		Warnings:    treeWarnings(imported),
		mayBeSparse: imported.MayBeSparse,
	}, ctx.Err()
}

// treeWarnings warns of unknown keys. Their effect cannot be checked, because the runtime runs without the library.
func treeWarnings(m *forest.Imported) []string {
	if len(m.UnknownKeys) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("predictions may be wrong: Weir ignores %.300s in the model file, and cannot check the effect; "+
		"to verify the model, add %s, or pass the fitted model to weir.push", humanize.List(m.UnknownKeys, "and"), RecordsFile)}
}

// SetZeroAsMissing records whether an XGBoost model was trained on a sparse matrix, whose zeros XGBoost treats as missing.
// A nil isMissing means that the option is unset, which adds a warning if the training data may have been sparse.
// setting is the name of the option in messages.
func (f *Found) SetZeroAsMissing(isMissing *bool, setting string) error {
	switch {
	case isMissing == nil && f.mayBeSparse:
		f.Warnings = append(f.Warnings, fmt.Sprintf("if this XGBoost model was trained on a sparse matrix, such as the output of OneHotEncoder, "+
			"its predictions are wrong for records with zeros; set %s to true if it was, and to false if it was not", setting))
	case isMissing == nil || !*isMissing:
	case f.Paths[xgboostJSONFile] == "" && f.Paths[xgboostUBJSONFile] == "":
		return fmt.Errorf("%s: applies only to an XGBoost model; remove it", setting)
	default:
		f.Description.Settings = map[string]string{foreign.ZeroSetting: "true"}
	}
	return nil
}

// ReadTrees loads the file of a model with the runtime foreign.Trees, calling read for its content.
func ReadTrees(d *foreign.Description, read func(name string) ([]byte, error)) (*forest.Imported, error) {
	for _, format := range treeFormats {
		if file, found := d.Files[format.file]; found && file.Bytes <= maxTreeFileBytes {
			content, err := read(format.file)
			if err != nil {
				return nil, err
			}
			imported, err := format.load(content)
			if err == nil && d.Settings[foreign.ZeroSetting] != "" {
				treatZeroAsMissing(imported.Trees)
			}
			return imported, err
		}
	}
	return nil, errors.New("the model has no LightGBM or XGBoost file; register it again")
}

func treatZeroAsMissing(trees []forest.Tree) {
	for _, t := range trees {
		for i := range t.Nodes {
			n := &t.Nodes[i]
			n.ZeroIsMissing = !n.IsLeaf() && len(n.Categories) == 0
		}
	}
}

// treeSignature returns the signature of a model file, which has no class names, so classes are named by index.
func treeSignature(m *forest.Imported) (*model.Signature, error) {
	s := new(model.Signature)
	names, allNumbers := make(map[string]bool), true
	for _, f := range m.Features {
		if f.Name == "" || names[f.Name] {
			return nil, fmt.Errorf("the column name %.40q is empty or appears twice; train the model with distinct names", f.Name)
		}
		port := model.Port{Name: f.Name, Datatype: "FP64", Kind: model.KindNumber, Optional: true}
		names[f.Name] = true
		if f.Categorical {
			port.Datatype = model.DatatypeText
			port.Kind = model.KindCategory
			allNumbers = false
		}
		s.Inputs = append(s.Inputs, port)
	}
	if allNumbers {
		s.Numbers = len(s.Inputs)
	}
	for class := range m.NumClasses() {
		s.Classes = append(s.Classes, strconv.Itoa(class))
	}
	switch {
	case m.IsClassifier:
		s.Outputs = []model.Port{
			{Name: model.LabelOutput, Datatype: model.DatatypeText},
			{Name: model.ProbabilitiesOutput, Datatype: model.DatatypeFloat, Shape: []int64{int64(m.NumClasses())}},
		}
	case m.Outputs() > 1:
		s.Outputs = []model.Port{{Name: model.PredictionOutput, Datatype: model.DatatypeFloat, Shape: []int64{int64(m.Outputs())}}}
	default:
		s.Outputs = []model.Port{{Name: model.PredictionOutput, Datatype: model.DatatypeFloat}}
	}
	return s, nil
}
