package program_test

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
)

// Errors in a module are reported in terms of the user's code, with line numbers, and before training if possible.
func TestPythonModuleErrorsAreReported(t *testing.T) {
	interpreter := python.With(t, "torch")
	for _, c := range []struct {
		class       string
		want        []string // substrings of the error or the output
		exits       bool     // the process exits, so the error is retryable
		failsInStep bool     // the error occurs only in a training step
	}{
		{class: "nothing:Net", want: []string{"nothing.py: not found in the model's directory (available: ", "faults.py, "}},
		{class: "faults:None", want: []string{"faults: no torch.nn.Module subclass named None (available: Base, Wide,"}},
		{class: "faults:Wide", want: []string{"returns 5 values per record, but the label kind has 3 classes"}},
		{class: "faults:Narrow", want: []string{"(3x7 and 100x3)", "in layer out; each record has 7 features (x0 … x6)", "faults.py\", line 18, in forward"}},
		{class: "faults:Pair", want: []string{"forward returned tuple"}},
		{class: "faults:Listed", want: []string{"Listed has no trainable parameters; the layers in layers are not registered", "use a torch.nn.ModuleList"}},
		{class: "faults:Writes", want: []string{"modifies parameter out.bias in place"}},
		{class: "faults:Imports", want: []string{"faults.py:78 needs the package surely_not_there", "-m pip install surely_not_there"}},
		{class: "net:Bag", want: []string{`the data has no category "city"; add city to 'categories' in the split step`}},
		{class: "faults:Divides", failsInStep: true, want: []string{"ZeroDivisionError: division by zero", "  File \"faults.py\", line 48, in fail\n    self.out.weight"}},
		{class: "faults:Exits", failsInStep: true, want: []string{"SystemExit: enough"}},
		{class: "faults:Crashes", failsInStep: true, exits: true, want: []string{"signal: Segmentation fault", "at faults.py:58, in fail", "line 17, in forward\n  File \"faults.py\", line 58, in fail\nsignal: Segmentation fault"}},
		{class: "faults:Hangs", failsInStep: true, exits: true, want: []string{"has not responded for 2s", "at faults.py:6", ", in fail", "current stack:"}},
	} {
		t.Run(c.class, func(t *testing.T) {
			var output syncBuffer
			p, err := program.Start(t.Context(), program.Config{
				Program: model.Program{Class: c.class}, Schema: schema(7, 3), Sample: sampleOf(schema(7, 3)), Dir: "testdata", Output: &output,
				Python: interpreter, Parent: openParent(t, interpreter),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			d, err := p.Describe(t.Context())
			if c.failsInStep && err != nil {
				t.Fatal(err)
			}
			if c.failsInStep {
				p.SetTimeout(2 * time.Second)
				_, err = p.Gradient(d.Start, batch(5, schema(7, 3), 1), make([]float32, len(d.Start)))
			}
			if err == nil {
				t.Fatal("got no error")
			}
			if exited := !errors.As(err, new(*program.Fault)); exited != c.exits {
				t.Errorf("retryable = %v, want %v", exited, c.exits)
			}
			all := err.Error() + "\n" + output.String()
			for _, part := range c.want {
				if !strings.Contains(strings.ToLower(all), strings.ToLower(part)) { // Only the fork server capitalizes a signal's name.
					t.Errorf("the output lacks %q", part)
				}
			}
			if strings.Contains(output.String(), "weir/training") {
				t.Error("the traceback includes frames outside the user's code")
			}
			t.Log(all)
		})
	}
}

func TestPythonReportsFirstNonFiniteLayer(t *testing.T) {
	p, d := start(t, program.Config{Program: model.Program{Class: "faults:Infinite"}, Schema: schema(7, 3)})
	loss, err := p.Gradient(d.Start, batch(5, schema(7, 3), 1), make([]float32, len(d.Start)))
	if err != nil {
		t.Fatal(err)
	}
	if want := "out (Linear) is the first layer whose outputs are not finite"; !math.IsNaN(loss) || p.Reason() != want {
		t.Errorf("got loss %g with reason %q, want NaN with %q", loss, p.Reason(), want)
	}
}

// Unused inputs and layers cause warnings, not errors.
func TestPythonWarnsOfUnusedInputsAndLayers(t *testing.T) {
	withCity := schema(7, 3)
	withCity.Categories = []string{"city"}
	for _, c := range []struct {
		class, want string
		schema      model.Schema
	}{
		{"net:Net", "does not use city: ", withCity},
		{"faults:Spare", "the layers in more are not registered as submodules", schema(7, 3)},
	} {
		if _, d := start(t, program.Config{Program: model.Program{Class: c.class}, Schema: c.schema}); len(d.Notes) != 1 || !strings.Contains(d.Notes[0], c.want) {
			t.Errorf("%s has the notes %q, want %q", c.class, d.Notes, c.want)
		}
	}
}

// A mistake that would make the model wrong stops a new job, but not a process that joins one or that serves its model.
func TestPythonMistakesAreRefusedBeforeTraining(t *testing.T) {
	interpreter := python.With(t, "torch")
	parent := openParent(t, interpreter)
	for class, want := range map[string]string{
		"faults:Softmax":              "remove the final softmax",
		"faults:SoftmaxWhenEvaluated": "remove the final softmax",
		"faults:HalfListed":           "the layers in more are not registered as submodules, so they are not trained; use a torch.nn.ModuleDict",
	} {
		open := func() *program.Program {
			p, err := program.Start(t.Context(), program.Config{
				Program: model.Program{Class: class}, Schema: schema(7, 3), Sample: sampleOf(schema(7, 3)), Dir: "testdata", Output: t.Output(),
				Python: interpreter, Parent: parent,
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = p.Close() }) // The test has its result.
			return p
		}
		if _, err := open().Describe(t.Context()); !errors.As(err, new(*program.Fault)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", class, err, want)
		}
		if _, err := open().Join(t.Context(), nil); err != nil {
			t.Errorf("%s: joining: %v", class, err)
		}
	}
}

// An operation with no deterministic implementation is noted in the description, but is not an error.
func TestPythonReportsNondeterministicModules(t *testing.T) {
	cfg := program.Config{Program: model.Program{Class: "net:Net"}, Schema: schema(7, 3)}
	if _, d := start(t, cfg); !d.Layout.Repeatable || len(d.Notes) > 0 || !strings.HasPrefix(d.Layout.Numerics, "torch ") {
		t.Errorf("ordinary module: got %+v, %q", d.Layout, d.Notes)
	}
	cfg.Program.Class = "faults:Unrepeatable"
	if _, d := start(t, cfg); d.Layout.Repeatable || len(d.Notes) != 1 || !strings.Contains(d.Notes[0], "put_ does not have a deterministic implementation") {
		t.Errorf("module with put_: got %+v, %q", d.Layout, d.Notes)
	}
}
