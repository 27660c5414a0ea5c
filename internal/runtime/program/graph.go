package program

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

// SampleRecords is the recommended size of Config.Sample, and the number of records on which Graph verifies an export.
const SampleRecords = 16

// Graph exports the model as an ONNX graph for onnx.OpenNetwork and verifies it against the program. It returns a
// reason instead if the export fails, Weir cannot run the graph, or the outputs differ.
func (p *Program) Graph(ctx context.Context, d *Description) (content []byte, reason string, err error) {
	if p.cfg.Sample.Rows == 0 {
		return nil, "", errors.New("cannot verify the exported graph: no sample records")
	}
	if d.Layout.Prepares() {
		return nil, preparedReason, nil
	}
	content, err = p.Network(ctx)
	if fault, ok := errors.AsType[*Fault](err); ok {
		return nil, fault.Message, nil
	} else if err != nil {
		return nil, "", err
	}
	spec := p.cfg.Program
	spec.Layout = &d.Layout
	m, err := model.New(model.Spec{Program: &spec}, p.cfg.Schema)
	if err != nil {
		return nil, "", err
	}
	parameters := perturb(d.Start)
	network, err := onnx.OpenNetworkWithBase(content, m, parameters, p.Base())
	if err != nil {
		return nil, err.Error(), nil
	}
	if reason, err = p.compare(m, parameters, network); reason != "" || err != nil {
		return nil, reason, err
	}
	return content, "", nil
}

// perturb returns other parameters, to detect values that were baked into a graph. They only increase, so variances stay
// positive.
func perturb(start []float32) []float32 {
	parameters := make([]float32, len(start))
	random.Uniform(parameters, random.Key{Stream: 1}, 0)
	for i, v := range parameters {
		parameters[i] = start[i] + max(v, -v)/8
	}
	return parameters
}

// compare describes how the network's outputs differ from the program's, or returns "" if they match.
func (p *Program) compare(m *model.Model, parameters []float32, network model.Network) (reason string, err error) {
	in := p.sampleInputs(m, SampleRecords)
	width := m.NumOutputs()
	want, got, unbatched := make([]float32, SampleRecords*width), make([]float32, SampleRecords*width), make([]float32, width)
	if err := p.Outputs(parameters, in, want); err != nil {
		return "", err
	}
	if err := p.Outputs(parameters, p.sampleInputs(m, 1), unbatched); err != nil {
		return "", err
	}
	if differ(unbatched, want[:width]) {
		return "what it says of a record depends on the records beside it", nil
	}
	if err := network.Outputs(in, got); err != nil {
		return err.Error(), nil
	}
	if differ(got, want) {
		return fmt.Sprintf("its graph says %v of a record, and the program %v", got[:min(width, 3)], want[:min(width, 3)]), nil
	}
	return "", nil
}

// sampleInputs returns the sample's features, repeated as needed, with random embedding rows. The leading records do
// not depend on the number requested.
func (p *Program) sampleInputs(m *model.Model, records int) model.Arrays {
	randomValues := func(size int, stream uint64) []float32 {
		values := make([]float32, size)
		random.Uniform(values, random.Key{Seed: 1, Stream: stream}, 0)
		return values
	}
	in := model.Arrays{Rows: records, Features: make([]float32, records*m.NumFeatures())}
	for i := range in.Features {
		in.Features[i] = p.cfg.Sample.Features[i%len(p.cfg.Sample.Features)]
	}
	for i, e := range m.Embeddings() {
		rows := model.Embedded{Values: randomValues(records*e.Rows()*e.Dimension, uint64(i+1)), Mask: make([]float32, records*e.Length)}
		for j := range rows.Mask { // Each record's list is one shorter than the previous, down to length 1.
			if record, pos := j/e.Length, j%e.Length; pos >= min(record, e.Length-1) {
				rows.Mask[j] = 1
				continue
			}
			clear(rows.Values[j*e.Dimension : (j+1)*e.Dimension])
		}
		in.Embedded = append(in.Embedded, rows)
	}
	return in
}

// differ reports whether a and b differ by more than rounding errors.
func differ(a, b []float32) bool {
	for i, x := range a {
		if diff := math.Abs(float64(x - b[i])); !(diff <= 1e-4*max(1, math.Abs(float64(x)))) {
			return true
		}
	}
	return false
}
