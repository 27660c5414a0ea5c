package program

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// Description is a program's response to Describe.
type Description struct {
	// Layout is complete except for Start, Network and NoNetwork, which the caller sets.
	Layout model.Layout
	// Start holds the initial parameters. It may be part of the program's memory, and is valid until Release or Close.
	// A pipeline has StageStart instead.
	Start []float32
	// IsStored is set by a caller that no longer needs Start, so that Graph can free it.
	IsStored bool
	// Findings are the results of a module's check, for Join. They are nil if every process must run the check.
	Findings json.RawMessage
	// Notes are warnings for the user.
	Notes []string
	// UnsharedBytes is the part of the base of which the process needs its own copy.
	UnsharedBytes int64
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
	Sample    *sample        `json:"sample,omitempty"`
	Base      *baseRequest   `json:"base,omitempty"`
	Device    string         `json:"device,omitempty"`
	KeepsTF32 bool           `json:"keeps_tf32,omitempty"`
	Scaled    bool           `json:"scaled,omitempty"` // whether normalization changes any feature
	Towers    *towersRequest `json:"towers,omitempty"`
	// Processing enables the methods prepare and finish. Raw are the columns that prepare receives unparsed.
	Processing bool              `json:"processing,omitempty"`
	Raw        []model.RawColumn `json:"raw,omitempty"`
	// Batches enables loss(outputs, batch). Labels is set if there are several labels, and Groups is set if batches have
	// groups.
	Batches bool    `json:"batches,omitempty"`
	Labels  []label `json:"labels,omitempty"`
	Groups  bool    `json:"groups,omitempty"`
	// Unlabeled makes forward return the loss (PG21).
	Unlabeled      bool `json:"unlabeled,omitempty"`
	PipelineShards int  `json:"pipeline_shards,omitempty"`
	// SharedWeights is the rule encoding.SharedWeights.
	SharedWeights bool `json:"shared_weights,omitempty"`
	// SeparateTables is the rule encoding.SeparateTables.
	SeparateTables bool `json:"separate_tables,omitempty"`
	// Hidden requests Layout.Hidden.
	Hidden bool `json:"hidden,omitempty"`
	// NewJob makes the module's mistakes errors. A job that has begun, and a trained model, must still be able to load it.
	NewJob bool `json:"new_job,omitempty"`
	// Limit is the argument of Build. Start is the offset for the initial parameters, or 0 to omit them.
	Limit    int64           `json:"limit,omitempty"`
	Start    int64           `json:"start,omitempty"`
	Findings json.RawMessage `json:"findings,omitempty"`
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
	Records    int       `json:"records"`
	Limit      int       `json:"limit,omitempty"`
	MicroBatch int       `json:"micro_batch,omitempty"` // the limit for a pipeline
	Features   []float32 `json:"features,omitempty"`
	Labels     []int32   `json:"labels,omitempty"`
	Targets    []float32 `json:"targets,omitempty"`
	Missing    []int     `json:"missing,omitempty"` // indexes of the targets that are NaN
	Raw        [][]byte  `json:"raw,omitempty"`
}

type description struct {
	recordReply
	model.Layout
	Notes          []string         `json:"notes"`
	ItemEmbeddings []string         `json:"item_embeddings"`
	Unshared       int64            `json:"unshared"`
	Findings       *json.RawMessage `json:"findings"`
}

// MaxSeed is the mask for the bits of a seed that a program receives. They are exact in any language's JSON parser.
const MaxSeed = 1<<53 - 1

// newDescribeRequest returns what a program needs to build its model.
func (p *Program) newDescribeRequest() *describeRequest {
	schema := &p.cfg.Schema
	r := &describeRequest{
		Verb: "describe", Class: p.cfg.Program.Class, Arguments: p.cfg.Program.Arguments,
		Features: len(schema.Features), Outputs: max(len(schema.Classes), schema.NumTargets()), Label: schema.Label, Classes: len(schema.Classes),
		Seed: p.cfg.Seed & MaxSeed, Threads: p.cfg.Threads,
	}
	if seed := p.cfg.Program.Seed; seed != nil {
		r.Seed, r.Hidden = *seed, r.Class != ""
	}
	r.Unlabeled = schema.Unlabeled
	if r.Unlabeled {
		r.Outputs = model.OwnLossOutputs
	}
	for _, f := range schema.Features {
		r.Columns = append(r.Columns, f.Name)
	}
	if r.Class != "" {
		r.Base, r.Device, r.Towers = p.baseRequest(), p.cfg.Device, p.towersRequest()
		r.PipelineShards = p.cfg.PipelineShards
		r.SharedWeights = r.PipelineShards > 0 && schema.Edition.Has(encoding.SharedWeights)
		r.SeparateTables = schema.Edition.Has(encoding.SeparateTables)
		r.KeepsTF32 = r.Device != ""
		r.Scaled = slices.ContainsFunc(schema.Features, func(f model.Feature) bool { return f.Offset != 0 || f.Scale != 1 })
		if s := p.cfg.Sample; s.Rows > 0 {
			r.Sample = &sample{
				Records: s.Rows, Limit: p.cfg.MaxRecords, MicroBatch: p.cfg.MaxStageRecords,
				Features: s.Features, Labels: s.Labels, Targets: slices.Clone(s.Targets),
			}
			for i, target := range s.Targets {
				if target != target { // JSON has no NaN.
					r.Sample.Targets[i], r.Sample.Missing = 0, append(r.Sample.Missing, i)
				}
			}
			for _, value := range s.Raw {
				r.Sample.Raw = append(r.Sample.Raw, []byte(value))
			}
		}
		r.Batches, r.Labels, r.Groups = true, labelsOf(schema, p.cfg.LabelWeights), schema.Group != ""
		r.Processing = schema.Edition.Has(encoding.RawRecords)
		r.Raw = schema.Raw
	}
	return r
}

// startOffset is the position of a module's initial parameters in its memory, between the regions of requests and the
// base.
const startOffset = memoryBytes / 4

// isPlainModule reports whether the program is a PyTorch module without a catalog.
func (p *Program) isPlainModule() bool { return p.cfg.Program.Class != "" && p.cfg.Catalog == nil }

// Build makes the program build a module without running it, and returns the module's size. If the parameters take more
// than limit bytes, the module is only measured: isBuilt is false, and the program must be closed. A limit of 0 means no
// limit. Programs that are not modules are built by Describe, and have size 0.
func (p *Program) Build(ctx context.Context, limit int64) (size Size, isBuilt bool, err error) {
	if !p.isPlainModule() {
		return size, true, nil
	}
	r := p.newDescribeRequest()
	r.Verb, r.Limit = "build", limit
	defer context.AfterFunc(ctx, p.process.Kill)()
	var reply struct {
		recordReply
		Size     Size `json:"size"`
		TooLarge bool `json:"too_large"`
	}
	if err := p.call(r, &reply); err != nil {
		return size, false, reply.blame(err, p.cfg.Sample.Rows)
	}
	return reply.Size, !reply.TooLarge, nil
}

// Describe has the program build and check its model, and returns the description. It must be called once, before any
// request other than Build.
func (p *Program) Describe(ctx context.Context) (*Description, error) {
	return p.describe(ctx, true, nil)
}

// Join is Describe for a model that another process has described, so it omits Start. Given that process's findings, a
// module is not checked again.
func (p *Program) Join(ctx context.Context, findings json.RawMessage) (*Description, error) {
	return p.describe(ctx, false, findings)
}

func (p *Program) describe(ctx context.Context, withStart bool, findings json.RawMessage) (*Description, error) {
	schema := &p.cfg.Schema
	r := p.newDescribeRequest()
	r.Findings, r.NewJob = findings, withStart && r.Class != ""
	if withStart && p.isPlainModule() {
		r.Start = startOffset
	}
	defer context.AfterFunc(ctx, p.process.Kill)()
	var desc description
	if err := p.call(r, &desc); err != nil {
		return nil, desc.blame(err, p.cfg.Sample.Rows)
	}
	desc.Base = p.base // The digest grants access to stored content, so it is never taken from the program.
	if !r.Hidden {
		desc.Hidden = nil
	}
	desc.Vectors = "" // A blob key is never taken from the program either.
	for i := range desc.Embeddings {
		desc.Embeddings[i] = declared(desc.Embeddings[i], schema.Edition)
	}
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
	p.size = m.NumParameters()
	p.outputs = r.Outputs
	p.embeddings = desc.Embeddings
	if unused := unusedCategories(schema, desc.Embeddings); p.cfg.Program.Class != "" && len(unused) > 0 {
		desc.Notes = append(desc.Notes, fmt.Sprintf(
			"the model does not use %s: forward() receives only numeric columns; read a categorical column with weir.Embedding(%q, 8)",
			strings.Join(unused, ", "), unused[0]))
	}
	d := &Description{Layout: desc.Layout, Notes: desc.Notes, UnsharedBytes: min(max(desc.Unshared, 0), p.base.Bytes)}
	if desc.Findings != nil && p.isPlainModule() {
		d.Findings = *desc.Findings
	}
	p.stages = desc.StageRanges()
	if p.stages != nil {
		whole, err := m.Divide(model.Parallel{}, model.Spec{Program: &spec})
		if err != nil {
			return nil, err
		}
		p.loans = whole.Loans()
	}
	if withStart && p.stages == nil {
		d.Start = raw.Floats(p.memory.Bytes()[r.Start:][:4*p.size])
		if r.Start == 0 { // The next request overwrites them.
			d.Start = raw.Clone(d.Start)
		}
	}
	return d, nil
}

// declared returns an embedding with only those fields that a program may set in edition e.
func declared(embedding model.Embedding, e edition.Edition) model.Embedding {
	embedding.Table, embedding.Variant, embedding.Optimizer = 0, 0, ""
	if !e.Has(encoding.SeparateTables) {
		embedding.Frozen, embedding.Initializer = false, model.Initializer{}
	}
	return embedding
}

// Release frees the memory that is needed only at startup, including Description.Start. Graph must not be called after
// Release.
func (p *Program) Release() error {
	discard(p.memory.Bytes()[:baseOffset])
	return p.releaseParameters(nil)
}

// releaseParameters makes a module free the parameters that its constructor has created. Until the next request, the
// module uses the parameters in region, or zeros if region is nil.
func (p *Program) releaseParameters(region *plugin.Region) error {
	if p.cfg.Program.Class == "" {
		return nil
	}
	return p.call(map[string]any{"verb": "release", "parameters": region}, new(plugin.Reply))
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
