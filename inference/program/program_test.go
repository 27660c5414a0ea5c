package program_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/model"
)

// TestMain lets the test binary double as a model program (see docs/reference/plugins.md) and as a worker.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "model" {
		runLinearModel()
		return
	}
	if len(os.Args) == 3 && os.Args[1] == "worker" {
		runFakeWorker(os.Args[2])
		return
	}
	code := m.Run()
	if parent.end != nil {
		parent.end()
	}
	os.Exit(code)
}

// runFakeWorker starts a program, prints its PID and blocks.
func runFakeWorker(parent string) {
	p, err := program.Start(context.Background(), program.Config{
		Program: model.Program{Class: "net:Net"}, Schema: schema(7, 3), Dir: "testdata", Parent: parent,
	})
	if err != nil {
		panic(err)
	}
	fmt.Println(p.PID())
	select {}
}

type region struct{ Offset, Bytes int64 }

// runLinearModel implements the model a·x + b. A label of -1 causes an error, and -2 an exit. When predicting, an input
// of -2 always causes an exit, and -1 does so once.
func runLinearModel() {
	requests, responses, memory := bufio.NewScanner(os.NewFile(3, "")), os.NewFile(4, ""), os.NewFile(5, "")
	read := func(p region) []float64 {
		bytes := make([]byte, p.Bytes)
		if _, err := memory.ReadAt(bytes, p.Offset); err != nil {
			panic(err)
		}
		values := make([]float64, len(bytes)/4)
		for i := range values {
			values[i] = float64(math.Float32frombits(binary.LittleEndian.Uint32(bytes[4*i:])))
		}
		return values
	}
	write := func(offset int64, values ...float64) {
		var bytes []byte
		for _, x := range values {
			bytes = binary.LittleEndian.AppendUint32(bytes, math.Float32bits(float32(x)))
		}
		if _, err := memory.WriteAt(bytes, offset); err != nil {
			panic(err)
		}
	}
	for requests.Scan() {
		var r struct {
			Verb                       string
			Arguments                  struct{ Slope float64 }
			Parameters, Result, Target region
			Inputs                     []region
		}
		if err := json.Unmarshal(requests.Bytes(), &r); err != nil {
			panic(err)
		}
		fmt.Println("stdout must not interfere with the protocol")
		response := "{}"
		switch r.Verb {
		case "describe":
			write(0, r.Arguments.Slope, 1)
			response = `{"tensors": [{"name": "a", "shape": [1]}, {"name": "b", "shape": []}], "outputs": 1}`
		case "gradient":
			p, x, y := read(r.Parameters), read(r.Inputs[0]), read(r.Target)
			loss, a, b := 0.0, 0.0, 0.0
			for i := range x {
				residual := p[0]*x[i] + p[1] - y[i]
				loss, a, b = loss+residual*residual, a+2*residual*x[i], b+2*residual
			}
			write(r.Result.Offset, a, b)
			response = fmt.Sprintf(`{"loss": %g}`, loss)
			switch y[0] {
			case -1:
				response = `{"error": "Oops: no such number", "traceback": "Traceback (most recent call last):\n  File \"line.py\", line 7, in forward\nOops: no such number"}`
			case -2:
				fmt.Fprintln(os.Stderr, "out of paper")
				os.Exit(3)
			}
		case "outputs":
			p, x := read(r.Parameters), read(r.Inputs[0])
			if x[0] == -2 || (x[0] == -1 && os.Mkdir("ended", 0o700) == nil) {
				os.Exit(3)
			}
			for i := range x {
				x[i] = p[0]*x[i] + p[1]
			}
			write(r.Result.Offset, x...)
		default:
			response = `{"error": "no such verb"}`
		}
		fmt.Fprintln(responses, response)
	}
}

// syncBuffer is a Config.Output that can be read while the program runs.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (sb *syncBuffer) Write(b []byte) (int, error) {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	return sb.text.Write(b)
}

func (sb *syncBuffer) String() string {
	sb.mu.Lock()
	defer sb.mu.Unlock()
	return sb.text.String()
}

func startLinearModel(t *testing.T) (p *program.Program, output *syncBuffer) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	output = new(syncBuffer)
	p, err = program.Start(t.Context(), program.Config{
		Program: model.Program{Command: []string{self, "model"}, Arguments: json.RawMessage(`{"slope": 2}`)},
		Schema:  model.Schema{Features: []model.Feature{{Name: "x", Scale: 1}}, Label: "y", Target: &model.Feature{Name: "y", Scale: 1}},
		Output:  output,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	})
	d, err := p.Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(d.Layout.Tensors) != 2 || len(d.Start) != 2 || d.Start[0] != 2 || d.Start[1] != 1 {
		t.Fatalf("Describe returned %+v", d)
	}
	return p, output
}

func points(targets ...float32) program.Batch {
	b := program.Batch{Arrays: model.Arrays{Rows: len(targets)}, Targets: targets}
	for i := range targets {
		b.Features = append(b.Features, float32(i+1))
	}
	return b
}

func TestAnyProgramCanBeAModel(t *testing.T) {
	p, _ := startLinearModel(t)
	gradient := make([]float32, 2)
	loss, err := p.Gradient([]float32{2, 1}, points(3, 4, 8), gradient)
	if err != nil || loss != 2 || gradient[0] != -2 || gradient[1] != 0 {
		t.Errorf("loss %g, gradient %v, %v", loss, gradient, err)
	}
	if loss, err := p.Gradient([]float32{2, 1}, points(), gradient); err != nil || loss != 0 || gradient[0] != 0 {
		t.Errorf("empty batch: loss %g, gradient %v, %v", loss, gradient, err)
	}
	out := make([]float32, 3)
	if err := p.With([]float32{3, 0}).Outputs(points(0, 0, 0).Arrays, out); err != nil || out[2] != 9 {
		t.Errorf("outputs %v, %v", out, err)
	}
	var fault *program.Fault
	if _, err := p.Network(t.Context()); !errors.As(err, &fault) || fault.Message != "no such verb" {
		t.Errorf("a program without a network: %v", err)
	}
}

// An error in a program is reported with its traceback, and the program keeps running. An exit is reported with the
// last line of output.
func TestUserErrorsAndExitsAreReported(t *testing.T) {
	p, output := startLinearModel(t)
	gradient := make([]float32, 2)
	var fault *program.Fault
	if _, err := p.Gradient([]float32{2, 1}, points(-1), gradient); !errors.As(err, &fault) || fault.Message != "Oops: no such number" {
		t.Errorf("user error: got %v", err)
	}
	if !strings.Contains(output.String(), "\n  File \"line.py\", line 7, in forward\nOops: no such number\n") {
		t.Errorf("got output %q, want the traceback", output)
	}
	if _, err := p.Gradient([]float32{2, 1}, points(3), gradient); err != nil {
		t.Errorf("after a user error: %v", err)
	}
	_, err := p.Gradient([]float32{2, 1}, points(-2), gradient)
	if err == nil || errors.As(err, &fault) || !strings.Contains(err.Error(), "exited (exit status 3): out of paper") {
		t.Errorf("exit: got %v", err)
	}
}
