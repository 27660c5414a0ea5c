package program

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/kernel/random"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/onnx"
)

// towersRequest is the part of a describeRequest that makes the Python package expect the methods query and item.
type towersRequest struct {
	ItemFeatures int `json:"item_features"`
}

func (p *Program) towersRequest() *towersRequest {
	if p.cfg.Catalog == nil {
		return nil
	}
	return &towersRequest{len(p.cfg.Catalog.Numbers)}
}

// checkTowers returns a *Fault if a method of the module uses an embedding of the other tower. used lists the embeddings
// that item() calls.
func (p *Program) checkTowers(m *model.Model, used []string) error {
	p.towers = m.Towers()
	if p.towers == nil {
		return nil
	}
	for _, e := range m.Embeddings() {
		switch isItem := slices.Contains(p.towers.Item.Embeddings(), e); {
		case isItem && !slices.Contains(used, e.Name):
			return p.faultf("query() uses embedding %s, but %s describes the item; use it only in item()", e.Name, e.Category)
		case !isItem && slices.Contains(used, e.Name):
			return p.faultf("item() uses embedding %s, but %s is part of the query; list item features in catalog.categories", e.Name, e.Category)
		}
	}
	return nil
}

// TowerGraphs is Graph for a module with a catalog. Such a module is never run for predictions, so it is a *Fault if a
// tower has no graph.
func (p *Program) TowerGraphs(ctx context.Context, d *Description) (query, item []byte, err error) {
	parameters := perturb(make([]float32, len(d.Start)), d.Start)
	if query, err = p.towerGraph(ctx, "query", &p.towers.Query, parameters); err == nil {
		item, err = p.towerGraph(ctx, "item", &p.towers.Item, parameters)
	}
	return query, item, err
}

func (p *Program) towerGraph(ctx context.Context, name string, tower *model.Tower, parameters []float32) ([]byte, error) {
	refuse := func(reason string) error {
		reason = (&model.Layout{NoNetwork: reason}).WhyNoNetwork()
		return p.faultf("%s() has no ONNX graph, which a model with a catalog needs: %s; use other operations", name, reason)
	}
	restore, err := p.selectTower(name, tower)
	if err != nil {
		return nil, err
	}
	defer restore()
	content, err := p.Network(ctx)
	if fault, ok := errors.AsType[*Fault](err); ok {
		return nil, refuse(fault.Message)
	} else if err != nil {
		return nil, err
	}
	network, err := onnx.OpenNetwork(content, tower.Model, parameters)
	if err != nil {
		return nil, refuse(err.Error())
	}
	reason, err := p.compare(tower.Model, parameters, network)
	if err == nil && reason != "" {
		err = refuse(reason)
	}
	return content, err
}

// selectTower makes p a program that consists of one tower, until restore is called.
func (p *Program) selectTower(name string, tower *model.Tower) (restore func(), err error) {
	if err := p.call(map[string]string{"verb": "tower", "name": name}, new(plugin.Reply)); err != nil {
		return nil, err
	}
	embeddings := p.embeddings
	outputs := p.outputs
	features := p.cfg.Sample.Features
	p.embeddings, p.outputs = tower.Embeddings(), tower.NumOutputs()
	if tower == &p.towers.Item {
		p.cfg.Sample.Features = []float32{0.5, -1, 0, 2, -0.25}
	}
	return func() { p.embeddings, p.outputs, p.cfg.Sample.Features = embeddings, outputs, features }, nil
}

// recordTower is record for one tower.
func (p *Program) recordTower(name string, tower *model.Tower, hidden *model.HiddenState, parameters []float32) (*Verification, string, error) {
	restore, err := p.selectTower(name, tower)
	if err != nil {
		return nil, "", err
	}
	defer restore()
	return p.record(tower.Model, hidden, parameters)
}

// TowerBatch is the input of one tower, with the buffers that receive the gradients of its embeddings.
type TowerBatch struct {
	model.Arrays
	EmbeddedGradients [][]float32
}

type towerInputs struct {
	Inputs         []plugin.Tensor  `json:"inputs"`
	InputGradients []*plugin.Region `json:"input_gradients,omitempty"`
}

// pairRequest is the gradient request for a module with a catalog; see retrieval.Pairs.
type pairRequest struct {
	Verb       string         `json:"verb"`
	Parameters plugin.Region  `json:"parameters"`
	Result     plugin.Region  `json:"result"`
	Query      towerInputs    `json:"query"`
	Item       towerInputs    `json:"item"`
	Candidates *plugin.Tensor `json:"candidates,omitempty"`
	Offsets    *plugin.Tensor `json:"offsets"`
	Positives  *plugin.Tensor `json:"positives"`
	Weights    *plugin.Tensor `json:"weights,omitempty"`
	Softmax    bool           `json:"softmax"`
	Seed       uint64         `json:"seed"`
}

// PairGradient is GradientWithAbsent for a module with a catalog. The batch must not be empty.
func (p *Program) PairGradient(
	parameters []float32, pairs *retrieval.Pairs, query, item TowerBatch, gradient []float32,
) (loss float64, absent []int, err error) {
	head, copyBack := p.newRequest("gradient", parameters, gradient)
	copies := []func(){copyBack}
	place := func(datatype string, values []byte, shape ...int) *plugin.Tensor {
		t := &plugin.Tensor{Datatype: datatype, Region: p.inputRegion(values)}
		for _, n := range shape {
			t.Shape = append(t.Shape, int64(n))
		}
		return t
	}
	inputsOf := func(tower *model.Tower, b TowerBatch) (in towerInputs) {
		in.Inputs = append(in.Inputs, *place("FP32", raw.Bytes(b.Features), b.Rows, tower.NumFeatures()))
		for i, e := range tower.Embeddings() {
			region, copyBack := p.outputRegion(b.EmbeddedGradients[i])
			copies = append(copies, copyBack)
			in.InputGradients = append(in.InputGradients, &region)
			in.Inputs = append(in.Inputs, *place("FP32", raw.Bytes(b.Embedded[i].Values), e.Shape(b.Rows)...))
			if e.Length > 0 {
				in.Inputs = append(in.Inputs, *place("FP32", raw.Bytes(b.Embedded[i].Mask), b.Rows, e.Length))
				in.InputGradients = append(in.InputGradients, nil)
			}
		}
		return in
	}
	r := pairRequest{
		Verb: head.Verb, Parameters: head.Parameters, Result: head.Result, Softmax: pairs.Softmax, Seed: random.Uint64(pairs.Queries.Draws, 0) >> 11,
		Query: inputsOf(&p.towers.Query, query), Item: inputsOf(&p.towers.Item, item),
		Offsets: place("FP32", raw.Bytes(pairs.Offsets), query.Rows, pairs.Width), Positives: place("INT32", raw.Bytes(pairs.Positives), query.Rows),
	}
	if len(pairs.Candidates) > 0 {
		r.Candidates = place("INT32", raw.Bytes(pairs.Candidates), query.Rows, pairs.Width)
	}
	if pairs.Queries.Weights != nil {
		r.Weights = place("FP32", raw.Bytes(pairs.Queries.Weights), query.Rows)
	}
	var reply struct {
		plugin.Reply
		Loss   plugin.Number `json:"loss"`
		Absent []int         `json:"absent"`
	}
	if err := p.call(r, &reply); err != nil {
		return 0, nil, err
	}
	for _, copyBack := range copies {
		copyBack()
	}
	return float64(reply.Loss), reply.Absent, nil
}
