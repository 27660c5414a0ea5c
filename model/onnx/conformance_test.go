package onnx

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"gorgonia.org/tensor"

	"github.com/weir-ml/weir/model/onnxpb"
	"github.com/weir-ml/weir/test/python"
)

// nodeCase is one line of output from testdata/node_cases.py. Tensors are serialized TensorProtos.
type nodeCase struct {
	Name    string
	Model   []byte
	Inputs  [][]byte
	Results [][][]byte // alternative correct results
}

// Each case must either be reported as unsupported before it runs, or match the standard or onnxruntime. WEIR_SEED
// varies the random values and attributes.
func TestPythonNodeCases(t *testing.T) {
	seed := cmp.Or(os.Getenv("WEIR_SEED"), "1")
	arguments := append([]string{"testdata/node_cases.py", seed}, operatorNames(t)...)
	generate := exec.CommandContext(t.Context(), python.With(t, "onnx", "onnxruntime"), arguments...)
	generate.Stderr = os.Stderr
	output, err := generate.Output()
	if err != nil {
		t.Fatal(err)
	}
	counts := make(map[string]int)
	for cases := json.NewDecoder(bytes.NewReader(output)); cases.More(); {
		var c nodeCase
		if err := cases.Decode(&c); err != nil {
			t.Fatal(err)
		}
		kind := "extended"
		if strings.HasPrefix(c.Name, "test_") && !strings.Contains(c.Name, "/") {
			kind = "standard"
		}
		outcome, err := c.run(t)
		counts[kind+" "+outcome]++
		if err != nil {
			t.Errorf("seed %s: %s: %v", seed, c.Name, err)
		}
	}
	t.Log(counts)
	if counts["standard native"] < 950 || counts["extended native"] < 3000 {
		t.Errorf("too few cases run in the built-in runtime: %v", counts)
	}
}

// operatorNames returns all operators that the package implements.
func operatorNames(t *testing.T) (names []string) {
	source, err := os.ReadFile("operators.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range regexp.MustCompile(`\b[A-Z]\w+`).FindAllString(string(source), -1) {
		if standardOperator(name).exists() || classicOperator(name) != nil {
			names = append(names, name)
		}
	}
	return names
}

func (c *nodeCase) run(t *testing.T) (outcome string, err error) {
	m, err := Open(c.Model, nil)
	if err == nil {
		err = m.Check()
	}
	if errors.As(err, new(*UnsupportedError)) {
		return "fallback", nil
	}
	if err != nil {
		return "error", err
	}
	got, err := m.Run(decodeAll(t, c.Inputs))
	if err != nil {
		return "error", err
	}
	for _, result := range slices.Backward(c.Results) {
		if err = difference(got, decodeAll(t, result)); err == nil {
			return "native", nil
		}
	}
	return "wrong", err
}

func decodeAll(t *testing.T, serialized [][]byte) (tensors []tensor.Tensor) {
	for _, content := range serialized {
		message := new(onnxpb.TensorProto)
		if err := proto.Unmarshal(content, message); err != nil {
			t.Fatal(err)
		}
		decoded, err := new(tensorLoader).tensor(message)
		if err != nil {
			t.Fatal(err)
		}
		tensors = append(tensors, decoded)
	}
	return tensors
}

// difference compares floats with a tolerance of 1e-5, relative for magnitudes above 1, and other values exactly.
func difference(got, want []tensor.Tensor) error {
	for i, w := range want {
		g := got[i]
		if g.Dtype() != w.Dtype() || !slices.Equal(g.Shape(), w.Shape()) {
			return fmt.Errorf("output %d is %v%v, want %v%v", i, g.Dtype(), g.Shape(), w.Dtype(), w.Shape())
		}
		if w.Dtype() != tensor.Float32 && w.Dtype() != tensor.Float64 {
			x, y := values[string](cast(g, tensor.String)), values[string](cast(w, tensor.String))
			for j := range x {
				if x[j] != y[j] {
					return fmt.Errorf("element %d of output %d is %s, want %s", j, i, x[j], y[j])
				}
			}
			continue
		}
		x, y := values[float64](cast(g, tensor.Float64)), values[float64](cast(w, tensor.Float64))
		for j := range x {
			near := !math.IsInf(y[j], 0) && math.Abs(x[j]-y[j]) <= 1e-5*max(1, math.Abs(y[j]))
			if !near && cmp.Compare(x[j], y[j]) != 0 {
				return fmt.Errorf("element %d of output %d is %v, want %v", j, i, x[j], y[j])
			}
		}
	}
	return nil
}
