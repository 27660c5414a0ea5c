package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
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
	if p.stages != nil {
		return nil, "it runs stage by stage", nil
	}
	if d.Layout.Prepares() {
		return nil, preparedReason, nil
	}
	if d.IsStored && p.isPlainModule() { // The exporter copies the parameters, so the module frees its own copy first.
		if err := p.releaseParameters(&plugin.Region{Offset: startOffset, Bytes: 4 * int64(p.size)}); err != nil {
			return nil, "", err
		}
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
	if err := p.releaseParameters(nil); err != nil {
		return nil, "", err
	}
	// Requests place the parameters at the start of the memory, so this is their only copy.
	parameters := perturb(raw.Floats(p.memory.Bytes()[:4*p.size]), d.Start)
	if d.IsStored {
		discard(p.memory.Bytes()[startOffset:baseOffset])
	}
	network, err := onnx.OpenNetworkWithBase(content, m, parameters, p.Base())
	if err != nil {
		return nil, err.Error(), nil
	}
	if reason, err = p.compare(m, parameters, network); reason != "" || err != nil {
		return nil, reason, err
	}
	return content, "", nil
}

// perturb fills parameters with values that differ from start, and returns parameters. This reveals values that were
// baked into a graph. Values are only increased, so variances stay positive.
func perturb(parameters, start []float32) []float32 {
	random.Uniform(parameters, random.Key{Stream: 1}, 0)
	for i, v := range parameters {
		parameters[i] = start[i] + max(v, -v)/8
	}
	return parameters
}

// compare describes how the network's outputs differ from the program's, or returns "" if they match.
func (p *Program) compare(m *model.Model, parameters []float32, network model.Network) (reason string, err error) {
	all, width := p.sampleInputs(m, SampleRecords), m.NumOutputs()
	size := min(max(cmp.Or(p.cfg.MaxRecords, SampleRecords), 2), SampleRecords) // It takes two to see if records affect each other.
	for first := 0; first+size <= SampleRecords; first += size {
		in, single := recordsOf(all, first, size), recordsOf(all, first, 1)
		want, unbatched := make([]float32, size*width), make([]float32, width)
		if err := p.Outputs(parameters, in, want); err != nil {
			return "", err
		}
		if err := p.Outputs(parameters, single, unbatched); err != nil {
			return "", err
		}
		if differ(unbatched, want[:width]) {
			return "what it says of a record depends on the records beside it", nil
		}
		reason = mismatch(network, in, want, width)
		if reason == "" && size <= maxTracedRecords { // The graph may fit only its traced size.
			reason = mismatch(network, single, unbatched, width)
		}
		if reason != "" {
			return reason, nil
		}
	}
	if !p.cfg.Schema.Edition.Has(edition.EmptyListChecks) {
		return "", nil
	}
	return p.compareEmptyLists(m, parameters, network, size)
}

// compareEmptyLists is compare for batches in which every other record has an empty list, or only empty lists. A module often
// has a branch for those, which tracing omits. It ignores the batches for which the program fails or returns NaN.
func (p *Program) compareEmptyLists(m *model.Model, parameters []float32, network model.Network, size int) (reason string, err error) {
	var lists []int
	for i, e := range m.Embeddings() {
		if e.Length > 0 {
			lists = append(lists, i)
		}
	}
	cases := slices.Collect(slices.Chunk(lists, 1))
	if len(lists) > 1 {
		cases = append(cases, lists)
	}
	for _, emptied := range cases {
		in, want := p.sampleInputs(m, size), make([]float32, size*m.NumOutputs())
		for record := 0; record < size; record += 2 {
			for _, i := range emptied {
				list := recordsOf(in, record, 1).Embedded[i]
				clear(list.Values)
				clear(list.Mask)
			}
		}
		if err := p.Outputs(parameters, in, want); errors.As(err, new(*Fault)) || (err == nil && !kernel.Finite(want)) {
			continue
		} else if err != nil {
			return "", err
		}
		if reason := mismatch(network, in, want, m.NumOutputs()); reason != "" {
			name := m.Embeddings()[emptied[0]].Name
			return fmt.Sprintf("if the list %s is empty, %s; replace an 'if' on the values of a tensor by torch.where", name, reason), nil
		}
	}
	return "", nil
}

// maxTracedRecords is the largest batch with which the Python package traces a module.
const maxTracedRecords = 3

// mismatch describes how a network's outputs differ from want, or returns "".
func mismatch(network model.Network, in model.Arrays, want []float32, width int) string {
	got := make([]float32, len(want))
	if err := network.Outputs(in, got); err != nil {
		return err.Error()
	}
	if differ(got, want) {
		return fmt.Sprintf("its graph says %v of a record, and the program %v", got[:min(width, 3)], want[:min(width, 3)])
	}
	return ""
}

// recordsOf returns count records of the result of sampleInputs.
func recordsOf(all model.Arrays, first, count int) model.Arrays {
	part := func(values []float32) []float32 {
		each := len(values) / all.Rows
		return values[first*each:][:count*each]
	}
	in := model.Arrays{Rows: count, Features: part(all.Features)}
	for _, e := range all.Embedded {
		in.Embedded = append(in.Embedded, model.Embedded{Values: part(e.Values), Mask: part(e.Mask)})
	}
	return in
}

// sampleInputs returns the sample's features, repeated as needed, with random embedding rows.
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
