package program

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// Description is a program's response to Describe.
type Description struct {
	// Layout is complete except for Start, Network and NoNetwork, which the caller sets.
	Layout model.Layout
	// Start holds the initial parameters.
	Start []float32
	// Notes are warnings for the user.
	Notes []string
}

type describeRequest struct {
	Verb      string          `json:"verb"`
	Class     string          `json:"class,omitempty"`
	Arguments json.RawMessage `json:"arguments,omitempty"`
	Features  int             `json:"features"`
	Outputs   int             `json:"outputs"`
	Columns   []string        `json:"columns"`
	Label     string          `json:"label"`
	Classes   int             `json:"classes"`
	Seed      uint64          `json:"seed"`
	Threads   int             `json:"threads"`
	// Only the Python package receives these fields; they are not part of the public protocol.
	Sample       *sample        `json:"sample,omitempty"`
	Base         *baseRequest   `json:"base,omitempty"`
	Device       string         `json:"device,omitempty"`
	LazyFromData bool           `json:"lazy_from_data,omitempty"`
	Scaled       bool           `json:"scaled,omitempty"` // whether normalization changes any feature
	Towers       *towersRequest `json:"towers,omitempty"`
	// Processing enables the methods prepare and finish. Raw are the columns that prepare receives unparsed.
	Processing bool              `json:"processing,omitempty"`
	Raw        []model.RawColumn `json:"raw,omitempty"`
	// Batches enables loss(outputs, batch). Labels is set if there are several, and Groups if batches have groups.
	Batches bool    `json:"batches,omitempty"`
	Labels  []label `json:"labels,omitempty"`
	Groups  bool    `json:"groups,omitempty"`
	// Unlabeled makes forward return the loss (PG21).
	Unlabeled bool `json:"unlabeled,omitempty"`
}

// label is one of several labels. Classes is 2, or 0 for a number.
type label struct {
	Name    string  `json:"name"`
	Classes int     `json:"classes"`
	Weight  float32 `json:"weight"`
}

// labelsOf returns the labels of a schema that has several. model.New validates the weights.
func labelsOf(schema *model.Schema, weights map[string]float32) (labels []label) {
	for i, t := range schema.Tasks {
		weight, isSet := weights[t.Name]
		if !isSet {
			weight = 1
		}
		labels = append(labels, label{t.Name, len(schema.ForTask(i).Classes), weight})
	}
	return labels
}

// sample is the wire form of Config.Sample.
type sample struct {
	Records  int       `json:"records"`
	Features []float32 `json:"features,omitempty"`
	Labels   []int32   `json:"labels,omitempty"`
	Targets  []float32 `json:"targets,omitempty"`
	Missing  []int     `json:"missing,omitempty"` // indexes of the targets that are NaN
	Raw      [][]byte  `json:"raw,omitempty"`
}

type description struct {
	recordReply
	model.Layout
	Notes          []string `json:"notes"`
	ItemEmbeddings []string `json:"item_embeddings"`
}

// Describe has the program build its model and returns the description. It must be called once, before any other
// request.
func (p *Program) Describe(ctx context.Context) (*Description, error) {
	schema := &p.cfg.Schema
	if schema.Weight != "" && p.cfg.Program.Class == "" {
		return nil, p.faultf("the data has weights, which only built-in models and PyTorch modules support; remove 'weight' from the split step")
	}
	if schema.Tasks != nil && p.cfg.Program.Class == "" {
		return nil, p.faultf("the data has several labels, which only built-in models and PyTorch modules support; list one in the split step")
	}
	r := describeRequest{
		Verb: "describe", Class: p.cfg.Program.Class, Arguments: p.cfg.Program.Arguments,
		Features: len(schema.Features), Outputs: max(len(schema.Classes), schema.NumTargets()), Label: schema.Label, Classes: len(schema.Classes),
		Seed: p.cfg.Seed & (1<<53 - 1), Threads: p.cfg.Threads,
	}
	if r.Unlabeled = schema.Unlabeled; r.Unlabeled {
		r.Outputs = model.OwnLossOutputs
	}
	for _, f := range schema.Features {
		r.Columns = append(r.Columns, f.Name)
	}
	if r.Class != "" {
		r.Base, r.Device, r.Towers = p.baseRequest(), p.cfg.Device, p.towersRequest()
		r.LazyFromData = schema.Edition.Has(edition.LazyLayersFromData)
		r.Scaled = slices.ContainsFunc(schema.Features, func(f model.Feature) bool { return f.Offset != 0 || f.Scale != 1 })
		if s := p.cfg.Sample; s.Rows > 0 {
			r.Sample = &sample{Records: s.Rows, Features: s.Features, Labels: s.Labels, Targets: slices.Clone(s.Targets)}
			for i, target := range s.Targets {
				if target != target { // JSON has no NaN.
					r.Sample.Targets[i], r.Sample.Missing = 0, append(r.Sample.Missing, i)
				}
			}
			for _, value := range s.Raw {
				r.Sample.Raw = append(r.Sample.Raw, []byte(value))
			}
		}
		r.Batches, r.Labels, r.Groups = schema.Edition.Has(edition.SeveralLabels), labelsOf(schema, p.cfg.LabelWeights), schema.Group != ""
		r.Processing, r.Raw = schema.Edition.Has(edition.RawRecords), schema.Raw
	}
	defer context.AfterFunc(ctx, p.process.Kill)()
	var desc description
	if err := p.call(r, &desc); err != nil {
		return nil, desc.blame(err, p.cfg.Sample.Rows)
	}
	if err := p.adoptBase(desc.Base.Bytes); err != nil {
		return nil, err
	}
	desc.Base = p.base
	spec := p.cfg.Program
	if spec.Lock != "" { // Any package can change a result, not only PyTorch.
		desc.Layout.Numerics = strings.TrimSpace(fmt.Sprintf("%s lock %.12s", desc.Layout.Numerics, spec.Lock))
	}
	spec.Layout = &desc.Layout
	m, err := model.New(model.Spec{Catalog: p.cfg.Catalog, Program: &spec}, *schema)
	if err != nil {
		return nil, &Fault{p.cfg.Program.Title(), strings.TrimPrefix(err.Error(), "model: ")}
	}
	if err := p.checkTowers(m, desc.ItemEmbeddings); err != nil {
		return nil, err
	}
	p.size, p.outputs, p.embeddings = m.NumParameters(), r.Outputs, desc.Embeddings
	if unused := unusedCategories(schema, desc.Embeddings); p.cfg.Program.Class != "" && len(unused) > 0 {
		desc.Notes = append(desc.Notes, fmt.Sprintf(
			"the model does not use %s: forward() receives only numeric columns; read a categorical column with weir.Embedding(%q, 8)",
			strings.Join(unused, ", "), unused[0]))
	}
	return &Description{Layout: desc.Layout, Start: raw.Clone(raw.Floats(p.memory.Bytes()[:4*p.size])), Notes: desc.Notes}, nil
}

// unusedCategories returns the categories that no embedding reads.
func unusedCategories(schema *model.Schema, embeddings []model.Embedding) []string {
	read := schema.Reading(embeddings).Categories
	return slices.DeleteFunc(slices.Clone(schema.Categories), func(category string) bool { return slices.Contains(read, category) })
}

// Network exports the model as an ONNX graph whose parameters are inputs or external data. If the program cannot export
// it, the error is a *Fault.
func (p *Program) Network(ctx context.Context) ([]byte, error) {
	defer context.AfterFunc(ctx, p.process.Kill)()
	var a struct {
		plugin.Reply
		Bytes int `json:"bytes"`
	}
	if err := p.call(struct {
		Verb string `json:"verb"`
	}{"network"}, &a); err != nil {
		return nil, err
	}
	if a.Bytes < 0 || a.Bytes > model.MaxNetworkBytes { // Readers would reject it.
		return nil, p.faultf("a network of %d bytes", a.Bytes)
	}
	return raw.Clone(p.memory.Bytes()[:a.Bytes]), nil
}
