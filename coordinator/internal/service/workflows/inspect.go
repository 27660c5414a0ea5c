package workflows

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/proposal"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// profilesPrefix is where table profiles are cached by content digest. An entry may be lost at any time. Increment
	// the number when the profile of the same content changes.
	profilesPrefix = "profiles/4/"
	// maxProfiledValues limits profiling to a second or two.
	maxProfiledValues = 5_000_000
	// maxProfileBytes exceeds the profile of the widest table.
	maxProfileBytes = 64 << 20
)

// tableProfile is the cached form of a table's profile.
type tableProfile struct {
	*dataloader.Profile
	// Share is the fraction of the content that was read.
	Share float64 `json:"share"`
	// Samples holds the sampled hashes of each column, four bytes per record.
	Samples [][]byte `json:"samples"`
	// SampleNumbers holds the sampled numeric values of each column, eight bytes per record.
	SampleNumbers [][]byte `json:"sample_numbers"`
}

// InspectData returns the profile of a table in the blob store.
func (h Handler) InspectData(ctx context.Context, request *weirv1.InspectDataRequest) (*weirv1.InspectDataResponse, error) {
	c := h.newCall(ctx)
	data, file, err := c.storedData(ctx, request.GetData())
	if err != nil {
		return nil, err
	}
	profile, err := c.profileOf(ctx, file)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, tableError(data, err)
	}
	response := describeProfile(profile)
	response.Data = data
	p, err := proposal.Options{Label: request.GetLabel()}.New(data, profile.Profile)
	if err != nil {
		response.Problem = strings.TrimPrefix(err.Error(), data+": ")
		return response, nil
	}
	if response.Workflow, err = p.WorkflowFor(proposal.Overrides{Name: nameOfData(data), CannotDeploy: !c.mayDeploy()}); err != nil {
		response.Problem = err.Error()
	}
	response.Label = p.Label
	response.Notes = slices.Concat(response.Notes, profile.Notes, p.Warnings)
	return response, nil
}

// nameOfData derives a workflow name from a dataset name or path.
func nameOfData(data string) string {
	base, _, _ := strings.Cut(path.Base(data), "@")
	base, _, _ = strings.Cut(base, ".")
	return proposal.NameOf(base)
}

// ProposeWorkflow generates a starter workflow for a table in the blob store.
func (h Handler) ProposeWorkflow(ctx context.Context, request *weirv1.ProposeWorkflowRequest) (*weirv1.ProposeWorkflowResponse, error) {
	c := h.newCall(ctx)
	data, file, err := c.storedData(ctx, request.GetData())
	if err != nil {
		return nil, err
	}
	name := cmp.Or(request.GetPath(), data)
	p, notes, err := c.propose(ctx, request, name, file)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	if request.GetTrial() != "" && request.GetClass() == "" {
		var board proposal.Leaderboard
		if err := json.Unmarshal([]byte(request.GetTrial()), &board); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "trial: %v; pass the output of 'weir trial'", err)
		}
		p.Adopt(board)
	}
	overrides := proposal.Overrides{
		Name: cmp.Or(request.GetName(), nameOfData(name)), Class: request.GetClass(), Deploy: request.Deploy, Settings: request.GetSettings(),
		CannotDeploy: !c.mayDeploy(),
	}
	text, err := p.WorkflowFor(overrides)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	response := &weirv1.ProposeWorkflowResponse{Workflow: text, Label: p.Label, Notes: slices.Concat(notes, p.Warnings, p.ColumnWarnings(overrides.Settings))}
	if p.Deviation == 0 {
		response.Classes = uint32(p.Classes)
	}
	return response, nil
}

// propose returns a proposal and notes for a stored table or, if the request has a module, a directory of files.
func (c *call) propose(
	ctx context.Context, request *weirv1.ProposeWorkflowRequest, name string, file cas.File,
) (p *proposal.Proposal, notes []string, err error) {
	options := proposal.Options{
		Label: request.GetLabel(), Categorical: request.GetCategorical(), Class: request.GetClass(), Settings: request.GetSettings(),
	}
	_ = json.Unmarshal([]byte(request.GetSettings()["split.text"]), &options.Text) // WorkflowFor reports an invalid value.
	for _, setting := range []string{"split.weight", "split.group"} {
		if column := ""; json.Unmarshal([]byte(request.GetSettings()[setting]), &column) == nil {
			options.Roles = append(options.Roles, column)
		}
	}
	if file.Folder && request.GetClass() != "" {
		label := cmp.Or(options.Label, "label")
		records, err := source.New(c.Blobs(), nil).Within(source.Access{StoredOnly: true}).Records(ctx, source.PathOf(file), label)
		if err != nil {
			return nil, nil, tableError(name, err)
		}
		if len(records.Files) > 0 {
			classes := make(map[string]int)
			for _, f := range records.Files {
				classes[f.Options.Constants[0].Value]++ // See dataloader.AsRecord.
			}
			options.Label = label
			if p, err = options.ForFiles(name, classes); err != nil {
				return nil, nil, status.Error(codes.InvalidArgument, err.Error())
			}
			return p, nil, nil // The split step reports the notes.
		}
	}
	profile, err := c.profileOf(ctx, file, options.Text...)
	if err != nil {
		return nil, nil, tableError(name, err)
	}
	if p, err = options.New(name, profile.Profile); err != nil {
		return nil, nil, status.Error(codes.InvalidArgument, err.Error())
	}
	notes = slices.Clone(profile.Notes)
	if warning := proposal.HeaderWarning(profile.Profile); warning != "" {
		notes = append(notes, warning)
	}
	return p, notes, nil
}

// tableError reports an unreadable table as an invalid argument. gRPC errors and cancellations pass through, so that
// clients retry.
func tableError(data string, err error) error {
	if _, isStatus := status.FromError(err); isStatus || errors.Is(err, context.Canceled) {
		return err
	}
	return status.Errorf(codes.InvalidArgument, "%s: %v", data, err)
}

// uploadPath matches a path that PUT /api/v1/files/{name} returned. A trailing slash marks a tar archive of a
// directory.
var uploadPath = lazyregexp.New(`^/stored/([0-9a-f]{64})/([^/]+)(/?)$`)

// storedData resolves a dataset name or upload path to its file. data is the reference to use in a workflow.
func (c *call) storedData(ctx context.Context, name string) (data string, file cas.File, err error) {
	if parts := uploadPath().FindStringSubmatch(name); parts != nil {
		return name, cas.File{Name: parts[2], Digest: parts[1], Folder: parts[3] != ""}, nil
	}
	parsed, ok := workflow.ParseName(name)
	if !ok {
		if parsed, ok = workflow.ParseName(name + "@" + workflow.Latest); !ok {
			return "", file, status.Errorf(codes.InvalidArgument, "invalid dataset %q; use a name such as clicks or clicks@3", name)
		}
	}
	use, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.NameUse, error) { return m.Find(access.KindData, parsed) })
	if err != nil {
		return "", file, err
	}
	value, err := cas.New(c.Blobs()).Resolve(ctx, use.Value)
	if err == nil {
		err = json.Unmarshal([]byte(value), &file)
	}
	if err != nil || file.Digest == "" {
		return "", file, status.Errorf(codes.InvalidArgument, "%s is not a stored table", name)
	}
	return fmt.Sprintf("%s@%d", use.Name, use.Version), file, nil
}

// profileOf returns the profile of a table, from the cache if possible. The columns in text are not read as numbers.
func (c *call) profileOf(ctx context.Context, file cas.File, text ...string) (*tableProfile, error) {
	key := profilesPrefix + file.Digest + "/" + fileFormat(file.Name)
	if len(text) > 0 {
		key += fmt.Sprintf("-%x", sha256.Sum256(fmt.Appendf(nil, "%q", text)))
	}
	key += ".json"
	if known, err := c.cachedProfile(ctx, key); known != nil || err != nil {
		return known, err
	}
	return c.inspector.profile(ctx, key, file, text...)
}

// inspect profiles a table and caches the result.
func (c *call) inspect(ctx context.Context, job *inspection) (*tableProfile, error) {
	profile, err := readProfile(ctx, c.Blobs(), job.file, job.text...)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(profile)
	if err == nil && len(content) <= maxProfileBytes {
		err = c.Blobs().Put(ctx, job.key, content)
	}
	if err != nil && ctx.Err() == nil {
		c.Logger().Info("cannot cache the table profile", "error", err)
	}
	return profile, nil
}

// fileFormat returns the format part of the cache key, because the same content can be read in different formats.
func fileFormat(name string) string {
	format, err := dataloader.FormatOf(name)
	if err != nil {
		return "folder"
	}
	return format
}

func (c *call) cachedProfile(ctx context.Context, key string) (*tableProfile, error) {
	content, err := c.Blobs().Get(ctx, key, maxProfileBytes)
	if blob.IsLost(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	known := &tableProfile{Profile: new(dataloader.Profile)}
	if json.Unmarshal(content, known) != nil || len(known.Samples) != len(known.Columns) ||
		len(known.SampleNumbers) != len(known.Columns) {
		return nil, nil
	}
	for i, sample := range known.Samples {
		for ; len(sample) >= 4; sample = sample[4:] {
			known.Columns[i].Sample = append(known.Columns[i].Sample, uint64(binary.LittleEndian.Uint32(sample)))
		}
		for numbers := known.SampleNumbers[i]; len(numbers) >= 8; numbers = numbers[8:] {
			x := math.Float64frombits(binary.LittleEndian.Uint64(numbers))
			known.Columns[i].SampleNumbers = append(known.Columns[i].SampleNumbers, x)
		}
	}
	return known, nil
}

// readProfile profiles a table, reading at most maxProfiledValues values.
func readProfile(ctx context.Context, store blob.Store, file cas.File, text ...string) (*tableProfile, error) {
	files := source.New(store, nil).Within(source.Access{StoredOnly: true})
	table, err := files.Table(ctx, edition.Newest, dataloader.Preparation{Verbatim: text}, source.PathOf(file))
	if err != nil {
		return nil, err
	}
	var read, size atomic.Int64
	open := func(ctx context.Context, path string) (dataloader.Input, error) {
		in, err := files.Open(ctx, path)
		if err != nil {
			return nil, err
		}
		size.Add(in.Size())
		return &countedInput{in, &read}, nil
	}
	profile, err := dataloader.Look{Values: maxProfiledValues}.InspectFiles(ctx, open, table.Files, table.Notes)
	if err != nil {
		return nil, err
	}
	p := &tableProfile{Profile: profile, Share: 1}
	if profile.Partial {
		p.Share = min(float64(read.Load())/float64(max(size.Load(), file.Bytes, 1)), 0.99)
	}
	for _, c := range profile.Columns {
		sample := make([]byte, 0, 4*len(c.Sample))
		for _, hash := range c.Sample {
			hash32 := uint32(hash)
			if hash != 0 { // 0 is a missing value.
				hash32 = max(hash32, 1)
			}
			sample = binary.LittleEndian.AppendUint32(sample, hash32)
		}
		var numbers []byte
		for _, x := range c.SampleNumbers {
			numbers = binary.LittleEndian.AppendUint64(numbers, math.Float64bits(x))
		}
		p.Samples = append(p.Samples, sample)
		p.SampleNumbers = append(p.SampleNumbers, numbers)
	}
	return p, nil
}

// countedInput counts the bytes that were read.
type countedInput struct {
	dataloader.Input
	read *atomic.Int64
}

// Read implements io.Reader.
func (c *countedInput) Read(p []byte) (int, error) {
	n, err := c.Input.Read(p)
	c.read.Add(int64(n))
	return n, err
}

// ReadAt implements io.ReaderAt.
func (c *countedInput) ReadAt(p []byte, offset int64) (int, error) {
	n, err := c.Input.ReadAt(p, offset)
	c.read.Add(int64(n))
	return n, err
}

// describeProfile converts a profile to its API form.
func describeProfile(p *tableProfile) *weirv1.InspectDataResponse {
	response := &weirv1.InspectDataResponse{Format: p.Format, Records: uint64(p.Records), Share: p.Share}
	numFlagged := 0
	for _, c := range p.Columns {
		column := &weirv1.DataColumn{
			Name: c.Name, Type: c.Type, Missing: uint64(c.Missing), Distinct: uint64(c.Distinct), Estimated: c.Estimated,
			Remarks: proposal.Remarks(c, p.Records),
		}
		if n := c.Numbers; n != nil {
			column.Min = &n.Min
			column.Mean = &n.Mean
			column.Max = &n.Max
			column.Deviation = &n.Deviation
		}
		if h := c.Histogram; h != nil {
			column.Histogram = &weirv1.DataHistogram{From: h.From, To: h.To, Shares: h.Shares}
		}
		for _, value := range c.Frequent {
			column.Frequent = append(column.Frequent, &weirv1.DataValue{Value: value.Value, Records: uint64(value.Records)})
		}
		if len(column.Remarks) > 0 {
			numFlagged++
		}
		response.Columns = append(response.Columns, column)
	}
	response.Summary = summarizeTable(p, numFlagged)
	if p.Unreadable > 0 {
		response.Notes = append(response.Notes, fmt.Sprintf("%s cannot be read, for example: %s", pluralize(p.Unreadable, "record"), p.Errors[0]))
	}
	if len(p.Empty) > 0 {
		response.Notes = append(response.Notes, fmt.Sprintf("%s with no content, such as %s", pluralize(len(p.Empty), "file"), path.Base(p.Empty[0])))
	}
	if warning := proposal.HeaderWarning(p.Profile); warning != "" {
		response.Notes = append(response.Notes, warning)
	}
	return response
}

// summarizeTable describes a table in one sentence.
func summarizeTable(p *tableProfile, numFlagged int) string {
	records := pluralize(p.Records, "record")
	if p.Partial {
		records = "The first " + records + " of about " + humanize.Count(roundedUp(float64(p.Records)/max(p.Share, 1e-6)))
	}
	text := fmt.Sprintf("%s with %s", records, pluralize(len(p.Columns), "column"))
	switch numFlagged {
	case 0:
		return text + "." // The checks that need a label, such as for leakage, come later.
	case 1:
		return text + "; 1 column needs attention."
	}
	return fmt.Sprintf("%s; %d columns need attention.", text, numFlagged)
}

// roundedUp rounds an estimate up to two significant digits.
func roundedUp(x float64) int {
	unit := math.Pow(10, max(math.Floor(math.Log10(max(x, 1)))-1, 0))
	return int(math.Ceil(x/unit) * unit)
}

func pluralize(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return humanize.Count(n) + " " + noun + "s"
}

// inspector profiles one table at a time in the background. That can outlast a client's timeout, so a retry joins the
// inspection in progress or collects its result.
type inspector struct {
	queue chan *inspection // requests are rejected when it is full
	mu    sync.Mutex       // guards byKey
	byKey map[string]*inspection
}

type inspection struct {
	key  string
	file cas.File
	text []string // raw text columns
	// done is closed when profile and err are set.
	done    chan struct{}
	profile *tableProfile
	err     error
}

// maxInspections is the capacity of the queue.
const maxInspections = 16

func newInspector() *inspector {
	return &inspector{queue: make(chan *inspection, maxInspections), byKey: make(map[string]*inspection)}
}

// profile waits for the profile of a file.
func (i *inspector) profile(ctx context.Context, key string, file cas.File, text ...string) (*tableProfile, error) {
	i.mu.Lock()
	job := i.byKey[key]
	if job == nil {
		job = &inspection{key: key, file: file, text: text, done: make(chan struct{})}
		select {
		case i.queue <- job:
			i.byKey[key] = job
		default:
			i.mu.Unlock()
			return nil, status.Error(codes.ResourceExhausted, "too many tables are queued for inspection; try again in a minute")
		}
	}
	i.mu.Unlock()
	select {
	case <-job.done:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	i.forget(job)
	return job.profile, job.err
}

func (i *inspector) forget(job *inspection) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.byKey[job.key] == job {
		delete(i.byKey, job.key)
	}
}

// run processes the queue until ctx is canceled.
func (i *inspector) run(ctx context.Context, read func(context.Context, *inspection) (*tableProfile, error)) {
	var last *inspection
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-i.queue:
			if last != nil {
				i.forget(last) // Drop a result that no caller collected.
			}
			job.profile, job.err = read(ctx, job)
			close(job.done)
			last = job
		}
	}
}
