package bench

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/model"
)

const (
	// moduleValues is the number of distinct values of a categorical column.
	moduleValues  = 1000
	historyLength = 20 // as in modulesnets.py
	imageBytes    = 3 * 224 * 224
)

type columnKind int

const (
	numberColumn   columnKind = iota // a float32
	categoryColumn                   // a string
	historyColumn                    // a []string of values of the column item
	imageColumn                      // an []int of imageBytes
)

// moduleColumn is an input of a model. The candidates of a request share the columns that describe the user.
type moduleColumn struct {
	name   string
	kind   columnKind
	isUser bool
}

// moduleModel is a model of Modules.
type moduleModel struct {
	// class is in modulesnets.py. output is the model's output whose last value for each record is checked.
	name, class, output string
	columns             []moduleColumn
	// labels is empty for an imported model.
	labels []string
	// requestSizes is empty for a model that is not served.
	requestSizes []int
	// sampleRecords is the number of records that the peer holds, and whose predictions are checked.
	sampleRecords int
	// tableRecords keeps the predict step busy for about half a second. It is 0 if the step cannot run the model.
	tableRecords int
	// memory, if it is not empty, replaces the default of the serving process and of the predict step.
	memory string
}

// numbered returns count columns whose names are format with the numbers from 0.
func numbered(format string, count int, like moduleColumn) (columns []moduleColumn) {
	for i := range count {
		like.name = fmt.Sprintf(format, i)
		columns = append(columns, like)
	}
	return columns
}

func moduleModels() []moduleModel {
	var (
		user, item         = moduleColumn{"user", categoryColumn, true}, moduleColumn{"item", categoryColumn, false}
		userNumber, number = moduleColumn{kind: numberColumn, isUser: true}, moduleColumn{kind: numberColumn}
		sequence           = []moduleColumn{user, item, {"history", historyColumn, true}}
		image              = []moduleColumn{{name: "image", kind: imageColumn}}
		click, sizes       = []string{"click"}, []int{1, 32, 500}
	)
	return []moduleModel{
		{name: "din", class: "DIN", output: "probabilities", columns: sequence, labels: click, requestSizes: sizes, sampleRecords: 500, tableRecords: 40_000},
		{
			name: "mmoe", class: "MMoE", output: "buy", labels: []string{"click", "buy"}, requestSizes: sizes, sampleRecords: 500, tableRecords: 30_000,
			columns: slices.Concat(numbered("user%d", 7, user), numbered("item%d", 6, item)),
		},
		{name: "bst", class: "BST", output: "probabilities", columns: sequence, labels: click, requestSizes: sizes, sampleRecords: 500, tableRecords: 6_000},
		{
			name: "dlrm", class: "DLRM", output: "probabilities", labels: click, requestSizes: sizes, sampleRecords: 500, tableRecords: 30_000,
			columns: slices.Concat(numbered("habit%d", 6, userNumber), numbered("count%d", 7, number),
				numbered("user%d", 13, user), numbered("item%d", 13, item)),
		},
		// The peer orders the columns of an imported model by name.
		{
			name: "plain", class: "Plain", output: "probabilities", columns: numbered("x%02d", 100, number),
			requestSizes: sizes, sampleRecords: 500, tableRecords: 50_000,
		},
		// 500 images exceed the limit of a request. Release 1.3.0 needs more than the default memory for 32.
		{name: "resnet", class: "ResNet", output: "logits", columns: image, requestSizes: sizes[:2], sampleRecords: 32, memory: "4GiB"},
		// The predict step needs a column for each input value of an imported model, so it gets smaller images.
		{name: "resnet64", class: "ResNet", output: "logits", columns: numbered("x%05d", 3*64*64, number), sampleRecords: 32, tableRecords: 160, memory: "4GiB"},
	}
}

func (m moduleModel) isImported() bool { return len(m.labels) == 0 }

func (m moduleModel) columnNames() (names []string) {
	for _, c := range m.columns {
		names = append(names, c.name)
	}
	return names
}

func (c moduleColumn) draw(r *rand.Rand) any {
	category := func() string { return fmt.Sprintf("%08x", uint32(scramble(r.Uint64N(moduleValues)))) }
	switch c.kind {
	case numberColumn:
		return float32(r.IntN(10_000)) / 100
	case categoryColumn:
		return category()
	case historyColumn:
		history := make([]string, historyLength)
		for i := range history {
			history[i] = category()
		}
		return history
	default:
		image := make([]int, imageBytes)
		for i := range image {
			image[i] = r.IntN(128) // With more digits, 32 images in JSON would exceed the limit of a request.
		}
		return image
	}
}

// moduleRecord has a value for each column of a model.
type moduleRecord []any

// records generates records that depend only on the seed.
func (m moduleModel) records(seed uint64, count int) iter.Seq[moduleRecord] {
	return func(yield func(moduleRecord) bool) {
		r := rand.New(rand.NewPCG(seed, 0))
		for range count {
			record := make(moduleRecord, len(m.columns))
			for i, c := range m.columns {
				record[i] = c.draw(r)
			}
			if !yield(record) {
				return
			}
		}
	}
}

// sample returns the candidates of one user.
func (m moduleModel) sample() []moduleRecord {
	records := slices.Collect(m.records(1, m.sampleRecords))
	for _, record := range records {
		for i, c := range m.columns {
			if c.isUser {
				record[i] = records[0][i]
			}
		}
	}
	return records
}

// fieldText returns a value as a table or a string tensor has it.
func fieldText(value any) string {
	if list, ok := value.([]string); ok {
		return strings.Join(list, "|")
	}
	return fmt.Sprint(value)
}

// writeTable writes records as CSV, after the given columns. Those have 0 or 1 at random.
func (m moduleModel) writeTable(path string, records iter.Seq[moduleRecord], flags ...string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	w, r := bufio.NewWriter(file), rand.New(rand.NewPCG(0, 0))
	fmt.Fprintln(w, strings.Join(slices.Concat(flags, m.columnNames()), ","))
	var fields []string
	for record := range records {
		fields = fields[:0]
		for range flags {
			fields = append(fields, fmt.Sprint(r.IntN(2)))
		}
		for _, value := range record {
			fields = append(fields, fieldText(value))
		}
		fmt.Fprintln(w, strings.Join(fields, ","))
	}
	return errors.Join(w.Flush(), file.Close())
}

// objects returns the records as JSON objects with the columns that keep selects.
func (m moduleModel) objects(records []moduleRecord, keep func(moduleColumn) bool) (objects []map[string]any) {
	for _, record := range records {
		object := make(map[string]any)
		for i, c := range m.columns {
			if keep(c) {
				object[c.name] = record[i]
			}
		}
		objects = append(objects, object)
	}
	return objects
}

// jsonRequest returns the body for /predict. It has the user's columns as the context.
func (m moduleModel) jsonRequest(records []moduleRecord) ([]byte, error) {
	body := map[string]any{"records": m.objects(records, func(c moduleColumn) bool { return !c.isUser })}
	if user := m.objects(records[:1], func(c moduleColumn) bool { return c.isUser })[0]; len(user) > 0 {
		body["context"] = user
	}
	return json.Marshal(body)
}

// grpcRequest returns a request with raw tensors. Those of the user's columns have one record, which Weir broadcasts.
func (m moduleModel) grpcRequest(records []moduleRecord) *inferencev2.ModelInferRequest {
	request := &inferencev2.ModelInferRequest{ModelName: m.name, Outputs: []*inferencev2.ModelInferRequest_InferRequestedOutputTensor{{Name: m.output}}}
	add := func(name string, kind columnKind, rows []moduleRecord, from, to int) {
		input := &inferencev2.ModelInferRequest_InferInputTensor{Name: name, Datatype: "BYTES", Shape: []int64{int64(len(rows))}}
		switch {
		case kind == imageColumn:
			input.Datatype, input.Shape = "UINT8", append(input.Shape, imageBytes)
		case kind == numberColumn && to-from > 1:
			input.Datatype, input.Shape = "FP32", append(input.Shape, int64(to-from))
		case kind == numberColumn:
			input.Datatype = "FP32"
		}
		var raw []byte
		for _, row := range rows {
			for _, value := range row[from:to] {
				raw = appendRaw(raw, value)
			}
		}
		request.Inputs, request.RawInputContents = append(request.Inputs, input), append(request.RawInputContents, raw)
	}
	if m.isImported() && len(m.columns) > 1 {
		add(model.FeaturesInput, numberColumn, records, 0, len(m.columns))
		return request
	}
	for i, c := range m.columns {
		rows := records
		if c.isUser {
			rows = records[:1]
		}
		add(c.name, c.kind, rows, i, i+1)
	}
	return request
}

// appendRaw appends a value to the raw contents of a tensor.
func appendRaw(raw []byte, value any) []byte {
	switch value := value.(type) {
	case float32:
		return binary.LittleEndian.AppendUint32(raw, math.Float32bits(value))
	case []int:
		for _, pixel := range value {
			raw = append(raw, byte(pixel))
		}
		return raw
	default:
		text := fieldText(value)
		return append(binary.LittleEndian.AppendUint32(raw, uint32(len(text))), text...)
	}
}
