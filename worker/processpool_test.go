package worker_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

// TestMain lets the test binary also act as a model program or a training script; see fakeProgram and fakeScript.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "model" {
		fakeProgram()
		return
	}
	if len(os.Args) >= 2 && os.Args[1] == "loop" {
		fakeScript(strings.Join(os.Args[2:], ""))
		return
	}
	os.Exit(m.Run())
}

// programArguments configure fakeProgram. Spec and Schema define the model that it computes.
type programArguments struct {
	Spec   model.Spec
	Schema model.Schema
	// Differs names what varies between processes: "layers" or "numerics".
	Differs string
	// Raises makes every gradient fail.
	Raises bool
	// Embeddings, if not nil, replaces the default embeddings. It has one for each category of Schema.
	Embeddings []model.Embedding
}

// fakeProgram implements the protocol of docs/reference/plugins.md with package model, so a job that uses it must be
// bit-for-bit identical to one with built-in layers. Each category becomes an embedding as wide as a row of the
// built-in model's table.
func fakeProgram() {
	requests, responses, memory := bufio.NewScanner(os.NewFile(3, "")), json.NewEncoder(os.NewFile(4, "")), os.NewFile(5, "")
	requests.Buffer(nil, 1<<24)
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	type index struct{ Offset, Bytes int64 }
	read := func(p index) []float32 {
		values := make([]float32, p.Bytes/4)
		_, err := memory.ReadAt(raw.Bytes(values), p.Offset)
		must(err)
		return values
	}
	write := func(values []float32, offset int64) {
		_, err := memory.WriteAt(raw.Bytes(values), offset)
		must(err)
	}
	var m *model.Model
	raises := false
	ws := model.NewWorkspace()
	for requests.Scan() {
		var r struct {
			Verb                       string
			Arguments                  programArguments
			Seed                       uint64
			Parameters, Result, Target index
			Inputs                     []index
			InputGradients             []index `json:"input_gradients"`
		}
		must(json.Unmarshal(requests.Bytes(), &r))
		response := map[string]any{}
		batch := func() model.Batch {
			b := model.Batch{Features: read(r.Inputs[0])}
			b.Rows = len(b.Features) / m.NumFeatures()
			for _, rows := range r.Inputs[1:] {
				b.Table = append(b.Table, read(rows)...)
			}
			for record := range b.Rows {
				for category := range r.Inputs[1:] {
					b.Categories = append(b.Categories, uint32(category*b.Rows+record))
				}
			}
			return b
		}
		switch r.Verb {
		case "describe":
			if r.Arguments.Differs == "layers" {
				r.Arguments.Spec.Layers[0].Units = 1 + os.Getpid()%1000
			}
			raises = r.Arguments.Raises
			var err error
			m, err = model.New(r.Arguments.Spec, r.Arguments.Schema)
			must(err)
			var tensors []model.TensorShape
			for _, t := range m.Tensors() {
				tensors = append(tensors, model.TensorShape{Name: t.Name, Shape: t.Shape})
			}
			var embeddings []model.Embedding
			for i, category := range r.Arguments.Schema.Categories {
				embeddings = append(embeddings, model.Embedding{Name: fmt.Sprint("category", i), Category: category, Dimension: m.Tables()[0].Dimension})
			}
			if r.Arguments.Embeddings != nil {
				embeddings = r.Arguments.Embeddings
			}
			start := make([]float32, m.NumParameters())
			m.Initialize(start, 0, r.Seed)
			write(start, 0)
			response["tensors"], response["averages"], response["numerics"], response["repeatable"] = tensors, m.NumAverages(), "own", true
			if r.Arguments.Differs == "numerics" {
				response["numerics"] = fmt.Sprint("own ", os.Getpid())
			}
			response["embeddings"] = embeddings
		case "gradient":
			if raises {
				response["error"] = "a mistake in forward"
				break
			}
			b := batch()
			labels := read(r.Target)
			b.Labels = make([]int32, b.Rows)
			copy(raw.Bytes(b.Labels), raw.Bytes(labels))
			gradient := make([]float32, m.NumParameters())
			response["loss"] = m.Gradient(ws, read(r.Parameters), b, gradient)
			write(gradient, r.Result.Offset)
			rows := ws.TableGradient()
			for _, p := range r.InputGradients {
				write(rows[:p.Bytes/4], p.Offset)
				rows = rows[p.Bytes/4:]
			}
		case "outputs":
			b := batch()
			b.Labels = make([]int32, b.Rows)
			_, outputs, err := m.Score(ws, read(r.Parameters), b)
			must(err)
			write(outputs, r.Result.Offset)
		default:
			response["error"] = "unknown verb " + r.Verb
		}
		must(responses.Encode(response))
	}
}

// asProgram replaces the model of a job with the equivalent fakeProgram.
func asProgram(t *testing.T, c *workflow.TrainConfig, mutate func(*programArguments)) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	arguments := programArguments{Spec: c.Model, Schema: c.Data.Schema}
	if mutate != nil {
		mutate(&arguments)
	}
	encoded, err := json.Marshal(arguments)
	if err != nil {
		t.Fatal(err)
	}
	c.Model = model.Spec{Program: &model.Program{Command: []string{self, "model"}, Arguments: encoded}}
}

// The source of the gradients does not affect the result, in any mode or with running averages.
func TestProgramMatchesBuiltInLayers(t *testing.T) {
	for name, mutate := range map[string]func(*workflow.TrainConfig){
		"sync": func(*workflow.TrainConfig) {},
		"batch_norm": func(c *workflow.TrainConfig) {
			c.Model.Layers = append(c.Model.Layers, model.Layer{Type: "batch_norm"})
			c.ClipNorm, c.Codec = 0.5, "int8"
		},
		"ssp":   func(c *workflow.TrainConfig) { c.Mode, c.Staleness, c.VerifyVersions = workflow.ModeSSP, 2, false },
		"local": func(c *workflow.TrainConfig) { c.Mode, c.AverageEvery = workflow.ModeLocal, 4 },
		"validation": func(c *workflow.TrainConfig) {
			data := c.Data
			c.Validation, c.ValidateEvery, c.Patience = &data, 5, 2
		},
	} {
		t.Run(name, func(t *testing.T) {
			want := trainOnce(t, mutate)
			got := trainOnce(t, func(c *workflow.TrainConfig) {
				mutate(c)
				asProgram(t, c, nil)
			})
			if !strings.Contains(got.Notes, "has no ONNX graph") {
				t.Errorf("got notes %s", got.Notes)
			}
			got.Notes = want.Notes
			if got != want || got.Digest == "" {
				t.Errorf("program: %+v\nlayers:  %+v", got, want)
			}
		})
	}
}

func TestProgramIsDeterministicUnderFaults(t *testing.T) {
	want := trainOnce(t, func(c *workflow.TrainConfig) { asProgram(t, c, nil) })
	synctest.Test(t, func(t *testing.T) {
		config := trainConfig(t)
		asProgram(t, &config, nil)
		g := newGang(t, config)
		g.begin(2, 2)
		<-g.afterCheckpoint(7)
		g.replaceWorker(0)
		<-g.afterCheckpoint(14)
		g.replaceServer(1)
		if got := g.wait(); got != want {
			t.Errorf("with failures: %+v\nwithout:       %+v", got, want)
		}
	})
}

// All processes of a program must have the same model and the same numerics.
func TestInconsistentProgramIsRejected(t *testing.T) {
	for differs, want := range map[string]string{
		"layers":   "builds a different model in each process: layer0/bias changed shape from [",
		"numerics": "would not be reproducible; install the same versions on all nodes",
	} {
		synctest.Test(t, func(t *testing.T) {
			config := trainConfig(t)
			asProgram(t, &config, func(a *programArguments) { a.Differs = differs })
			g := newGang(t, config)
			g.begin(2, 1)
			if failure := <-g.failure; !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), want) {
				t.Errorf("got failure %v, want %q", failure, want)
			}
			for _, tk := range g.tasks() {
				tk.kill()
			}
		})
	}
}

// A warm start from the same program is bit-for-bit identical to one longer job. A program with other tensors is
// rejected.
func TestProgramWarmStart(t *testing.T) {
	config, store := trainConfig(t), memoryStore(t)
	asProgram(t, &config, nil)
	config.Order, config.Epochs = "file", 2
	want, _ := trainInStore(t, "WHOLE/train", config, store, noFaults)
	config.Epochs = 1
	_, first := trainInStore(t, "FIRST/train", config, store, noFaults)
	config.From, config.Again = json.RawMessage(first), true
	if got, _ := trainInStore(t, "SECOND/train", config, store, noFaults); got.Digest != want.Digest || got.Digest == "" {
		t.Errorf("two jobs have digest %s, but one job has %s", got.Digest, want.Digest)
	}
	config.Model = model.Spec{Layers: []model.Layer{{Type: "dense", Units: 5}}}
	asProgram(t, &config, nil)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.name, g.store = "OTHER/train", store
		g.begin(1, 1)
		if failure := <-g.failure; !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), "layer0/bias changed shape from [9] to [5]") {
			t.Errorf("with other layers: got failure %v", failure)
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
}

// A model without an ONNX graph can be evaluated, used for predictions and exported like any other.
func TestOperatorsRunProgramWithoutGraph(t *testing.T) {
	const digits = "../examples/digits/digits.csv.gz"
	store := memoryStore(t)
	split, err := worker.Split(t.Context(), stepOf(t, store, workflow.SplitConfig{Data: digits, Label: "label", Holdout: 0.2}))
	if err != nil {
		t.Fatal(err)
	}
	train, test := split["train"].(dataloader.Dataset), split["test"].(dataloader.Dataset)
	config := trainConfig(t)
	config.Model, config.Data, config.Epochs = model.Spec{Layers: []model.Layer{{Type: "dense", Units: 16}}}, train, 1
	_, output := trainInStore(t, trainingName, config, store, noFaults)
	var builtin model.Trained
	if err := json.Unmarshal([]byte(output), &builtin); err != nil {
		t.Fatal(err)
	}
	m, err := model.New(builtin.Spec, builtin.Schema)
	if err != nil {
		t.Fatal(err)
	}
	asProgram(t, &config, nil)
	config.Model.Program.Layout = &model.Layout{NoNetwork: "it is made up"}
	for _, tensor := range m.Tensors() {
		config.Model.Program.Layout.Tensors = append(config.Model.Program.Layout.Tensors, model.TensorShape{Name: tensor.Name, Shape: tensor.Shape})
	}
	programModel := builtin
	programModel.Spec = config.Model

	exported, err := worker.Export(t.Context(), stepOf(t, store, workflow.ExportConfig{Model: programModel, Name: "own"}))
	if err != nil {
		t.Fatal(err)
	}
	stored := programModel
	stored.Prefix = exported["model"].(model.Exported).Prefix
	want, err := worker.Evaluate(t.Context(), stepOf(t, store, workflow.EvaluateConfig{Data: test, Model: builtin}))
	if err != nil {
		t.Fatal(err)
	}
	for name, trained := range map[string]model.Trained{"a checkpoint": programModel, "an exported version": stored} {
		got, err := worker.Evaluate(t.Context(), stepOf(t, store, workflow.EvaluateConfig{Data: test, Model: trained}))
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got scores %v, want %v as with layers", name, got, want)
		}
	}
	tables := make(map[string]any)
	for name, trained := range map[string]model.Trained{"layers": builtin, "program": programModel} {
		outputs, err := worker.Predict(t.Context(), stepOf(t, store, workflow.PredictConfig{Data: digits, Model: trained, To: "p.csv", Columns: []string{"label"}}))
		if err != nil {
			t.Fatal(err)
		}
		tables[name] = outputs["table"]
	}
	if !reflect.DeepEqual(tables["layers"], tables["program"]) {
		t.Errorf("the tables differ: %v", tables)
	}
}
