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

// Description is what a program says of itself.
type Description struct {
	// Layout lacks Start, Network and NoNetwork: objects that the caller stores.
	Layout model.Layout
	// Start has the values of version 0.
	Start []float32
	// Notes are for people.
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
	// Only the Python package receives these; they are not part of the contract with other programs.
	Sample       *sample `json:"sample,omitempty"`
	LazyFromData bool    `json:"lazy_from_data,omitempty"`
	Scaled       bool    `json:"scaled,omitempty"` // whether normalization changes any feature
}

// sample is Config.Sample in a request.
type sample struct {
	Records  int       `json:"records"`
	Features []float32 `json:"features,omitempty"`
	Labels   []int32   `json:"labels,omitempty"`
	Targets  []float32 `json:"targets,omitempty"`
}

type description struct {
	plugin.Reply
	model.Layout
	Notes []string `json:"notes"`
}

// Describe makes the model and says what it has. It is called once, before all else.
func (p *Program) Describe(ctx context.Context) (*Description, error) {
	schema := &p.cfg.Schema
	r := describeRequest{
		Verb: "describe", Class: p.cfg.Program.Class, Arguments: p.cfg.Program.Arguments,
		Features: len(schema.Features), Outputs: max(len(schema.Classes), 1), Label: schema.Label, Classes: len(schema.Classes),
		Seed: p.cfg.Seed & (1<<53 - 1), Threads: p.cfg.Threads,
	}
	for _, f := range schema.Features {
		r.Columns = append(r.Columns, f.Name)
	}
	if r.Class != "" {
		r.LazyFromData = schema.Edition.Has(edition.LazyLayersFromData)
		r.Scaled = slices.ContainsFunc(schema.Features, func(f model.Feature) bool { return f.Offset != 0 || f.Scale != 1 })
		if s := p.cfg.Sample; s.Rows > 0 {
			r.Sample = &sample{s.Rows, s.Features, s.Labels, s.Targets}
		}
	}
	defer context.AfterFunc(ctx, p.process.Kill)()
	var a description
	if err := p.ask(r, &a); err != nil {
		return nil, err
	}
	described := p.cfg.Program
	described.Layout = &a.Layout
	m, err := model.New(model.Spec{Program: &described}, *schema)
	if err != nil {
		return nil, &Fault{p.cfg.Program.Title(), strings.TrimPrefix(err.Error(), "model: ")}
	}
	p.size, p.outputs, p.embeddings = m.NumParameters(), r.Outputs, a.Embeddings
	if unseen := unseen(schema, a.Embeddings); p.cfg.Program.Class != "" && len(unseen) > 0 {
		a.Notes = append(a.Notes, fmt.Sprintf("the model does not use %s: forward() receives only numeric columns; read a categorical column with weir.Embedding(%q, 8)",
			strings.Join(unseen, ", "), unseen[0]))
	}
	return &Description{Layout: a.Layout, Start: slices.Clone(raw.Floats(p.memory.Bytes()[:4*p.size])), Notes: a.Notes}, nil
}

// unseen returns the categories that no embedding looks at.
func unseen(schema *model.Schema, embeddings []model.Embedding) []string {
	read := schema.Reading(embeddings).Categories
	return slices.DeleteFunc(slices.Clone(schema.Categories), func(category string) bool { return slices.Contains(read, category) })
}

// Network returns the model as an ONNX graph whose parameters are inputs or lie in other files. A Fault says why there is none.
func (p *Program) Network(ctx context.Context) ([]byte, error) {
	defer context.AfterFunc(ctx, p.process.Kill)()
	var a struct {
		plugin.Reply
		Bytes int `json:"bytes"`
	}
	if err := p.ask(struct {
		Verb string `json:"verb"`
	}{"network"}, &a); err != nil {
		return nil, err
	}
	if a.Bytes < 0 || a.Bytes > model.MaxNetworkBytes { // Nobody would read it.
		return nil, &Fault{p.cfg.Program.Title(), fmt.Sprintf("a network of %d bytes", a.Bytes)}
	}
	return slices.Clone(p.memory.Bytes()[:a.Bytes]), nil
}
