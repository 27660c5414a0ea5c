package workflows

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/proposal"
)

// What a table holds is found out once for each content, by reading it as 'weir data inspect' does, and kept in the blob store. It may be lost
// at any time. The folder has a number that grows when the same content is looked at in another way.

const (
	profilesFolder = "profiles/3/"
	// maxProfiledValues bounds how long the leader reads: a second or two.
	maxProfiledValues = 5_000_000
	// maxProfileBytes is more than the widest table needs.
	maxProfileBytes = 64 << 20
)

// tableProfile is what is kept of a table.
type tableProfile struct {
	*dataloader.Profile
	// Share of the content that was read.
	Share float64 `json:"share"`
	// Samples are those of the columns, four bytes for each record.
	Samples [][]byte `json:"samples"`
	// SampleNumbers are those of the columns, eight bytes for each record.
	SampleNumbers [][]byte `json:"sample_numbers"`
}

// InspectData answers for tables in the blob store.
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
		return nil, aboutTable(data, err)
	}
	response := describeProfile(profile)
	response.Data = data
	p, err := proposal.Options{Label: request.GetLabel(), Edition: c.Edition()}.New(data, profile.Profile)
	if err != nil {
		response.Problem = strings.TrimPrefix(err.Error(), data+": ")
		return response, nil
	}
	response.Label, response.Workflow = p.Label, p.Workflow(nameOfData(data))
	response.Notes = slices.Concat(response.Notes, profile.Notes, p.Warnings)
	return response, nil
}

// nameOfData returns what a workflow for some data is called.
func nameOfData(data string) string {
	base, _, _ := strings.Cut(path.Base(data), "@")
	base, _, _ = strings.Cut(base, ".")
	return proposal.NameOf(base)
}

// ProposeWorkflow writes a workflow for a table in the blob store.
func (h Handler) ProposeWorkflow(ctx context.Context, request *weirv1.ProposeWorkflowRequest) (*weirv1.ProposeWorkflowResponse, error) {
	c := h.newCall(ctx)
	data, file, err := c.storedData(ctx, request.GetData())
	if err != nil {
		return nil, err
	}
	profile, err := c.profileOf(ctx, file)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	name := cmp.Or(request.GetPath(), data)
	if err != nil {
		return nil, aboutTable(name, err)
	}
	options := proposal.Options{Label: request.GetLabel(), Categorical: request.GetCategorical(), Edition: c.Edition()}
	p, err := options.New(name, profile.Profile)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	wishes := proposal.Wishes{
		Name: cmp.Or(request.GetName(), nameOfData(name)), Class: request.GetClass(), Deploy: request.Deploy, Settings: request.GetSettings(),
	}
	text, err := p.WorkflowFor(wishes)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	response := &weirv1.ProposeWorkflowResponse{Workflow: text, Label: p.Label, Notes: slices.Concat(profile.Notes, p.Warnings)}
	response.Notes = append(response.Notes, p.ColumnWarnings(wishes.Settings)...)
	if p.Deviation == 0 {
		response.Classes = uint32(p.Classes)
	}
	if doubt := proposal.Doubt(profile.Profile); doubt != "" {
		response.Notes = append(response.Notes, doubt)
	}
	return response, nil
}

// aboutTable says which table cannot be read. What keeps a leader from reading it stays what it is, so that callers come back.
func aboutTable(data string, err error) error {
	if _, isStatus := status.FromError(err); isStatus || errors.Is(err, context.Canceled) {
		return err
	}
	return status.Errorf(codes.InvalidArgument, "%s: %v", data, err)
}

// uploaded matches the path that PUT /api/v1/files/{name} has answered. A trailing slash marks a tar archive of a directory.
var uploaded = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^/stored/([0-9a-f]{64})/([^/]+)(/?)$`)
})

// storedData finds what a data set consists of. data is how a workflow names it.
func (c *call) storedData(ctx context.Context, name string) (data string, file cas.File, err error) {
	if parts := uploaded().FindStringSubmatch(name); parts != nil {
		return name, cas.File{Name: parts[2], Digest: parts[1], Folder: parts[3] != ""}, nil
	}
	parsed, ok := workflow.ParseName(name)
	if !ok {
		if parsed, ok = workflow.ParseName(name + "@" + workflow.Latest); !ok {
			return "", file, status.Errorf(codes.InvalidArgument, "invalid dataset %q; use a name such as clicks or clicks@3", name)
		}
	}
	use, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*weirv1.NameUse, error) { return m.Find(state.KindData, parsed) })
	if err != nil {
		return "", file, err
	}
	value, err := cas.In(c.Blobs()).Resolve(ctx, use.Value)
	if err == nil {
		err = json.Unmarshal([]byte(value), &file)
	}
	if err != nil || file.Digest == "" {
		return "", file, status.Errorf(codes.InvalidArgument, "%s is not a stored table", name)
	}
	return fmt.Sprintf("%s@%d", use.Name, use.Version), file, nil
}

// profileOf returns what a table holds.
func (c *call) profileOf(ctx context.Context, file cas.File) (*tableProfile, error) {
	key := profilesFolder + file.Digest + "/" + fileFormat(file.Name) + ".json"
	if known, err := c.knownProfile(ctx, key); known != nil || err != nil {
		return known, err
	}
	return c.inspector.profile(ctx, key, file)
}

// inspect reads a table and keeps what it holds.
func (c *call) inspect(ctx context.Context, job *inspection) (*tableProfile, error) {
	profile, err := readProfile(ctx, c.Blobs(), job.file)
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

// fileFormat tells formats apart that the same content may be read in.
func fileFormat(name string) string {
	format, err := dataloader.FormatOf(name)
	if err != nil {
		return "folder"
	}
	return format
}

func (c *call) knownProfile(ctx context.Context, key string) (*tableProfile, error) {
	content, err := c.Blobs().Get(ctx, key, maxProfileBytes)
	if errors.Is(err, blob.ErrNotFound) {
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

// readProfile reads a table, and not more of it than takes some seconds.
func readProfile(ctx context.Context, store blob.Store, file cas.File) (*tableProfile, error) {
	files := source.New(store, nil).Within(source.Access{StoredOnly: true})
	table, err := files.Table(ctx, edition.Newest, dataloader.Preparation{}, source.PathOf(file))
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
			short := uint32(hash)
			if hash != 0 { // 0 is a missing value.
				short = max(short, 1)
			}
			sample = binary.LittleEndian.AppendUint32(sample, short)
		}
		var numbers []byte
		for _, x := range c.SampleNumbers {
			numbers = binary.LittleEndian.AppendUint64(numbers, math.Float64bits(x))
		}
		p.Samples, p.SampleNumbers = append(p.Samples, sample), append(p.SampleNumbers, numbers)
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

// describeProfile writes a profile as people read it.
func describeProfile(p *tableProfile) *weirv1.InspectDataResponse {
	response := &weirv1.InspectDataResponse{Format: p.Format, Records: uint64(p.Records), Share: p.Share}
	remarkable := 0
	for _, c := range p.Columns {
		column := &weirv1.DataColumn{
			Name: c.Name, Type: c.Type, Missing: uint64(c.Missing), Distinct: uint64(c.Distinct), Estimated: c.Estimated,
			Remarks: proposal.Remarks(c, p.Records),
		}
		if n := c.Numbers; n != nil {
			column.Min, column.Mean, column.Max, column.Deviation = &n.Min, &n.Mean, &n.Max, &n.Deviation
		}
		if h := c.Histogram; h != nil {
			column.Histogram = &weirv1.DataHistogram{From: h.From, To: h.To, Shares: h.Shares}
		}
		for _, value := range c.Frequent {
			column.Frequent = append(column.Frequent, &weirv1.DataValue{Value: value.Value, Records: uint64(value.Records)})
		}
		if len(column.Remarks) > 0 {
			remarkable++
		}
		response.Columns = append(response.Columns, column)
	}
	response.Summary = summarizeTable(p, remarkable)
	if p.Unreadable > 0 {
		response.Notes = append(response.Notes, fmt.Sprintf("%s cannot be read, for example: %s", counted(p.Unreadable, "record"), p.Errors[0]))
	}
	if len(p.Empty) > 0 {
		response.Notes = append(response.Notes, fmt.Sprintf("%s with no content, such as %s", counted(len(p.Empty), "file"), path.Base(p.Empty[0])))
	}
	if doubt := proposal.Doubt(p.Profile); doubt != "" {
		response.Notes = append(response.Notes, doubt)
	}
	return response
}

// summarizeTable says in a sentence what a table is like.
func summarizeTable(p *tableProfile, remarkable int) string {
	records := counted(p.Records, "record")
	if p.Partial {
		records = "The first " + records + " of about " + humanize.Count(roundedUp(float64(p.Records)/max(p.Share, 1e-6)))
	}
	text := fmt.Sprintf("%s with %s", records, counted(len(p.Columns), "column"))
	switch remarkable {
	case 0:
		return text + "; no issues found."
	case 1:
		return text + "; 1 column needs attention."
	}
	return fmt.Sprintf("%s; %d columns need attention.", text, remarkable)
}

// roundedUp keeps two digits of an estimate.
func roundedUp(x float64) int {
	unit := math.Pow(10, max(math.Floor(math.Log10(max(x, 1)))-1, 0))
	return int(math.Ceil(x/unit) * unit)
}

func counted(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return humanize.Count(n) + " " + thing + "s"
}

// inspector reads one table after the other. That takes longer than some callers wait: who comes back finds it going on, or done.
type inspector struct {
	queue chan *inspection // when it is full, more are refused
	mu    sync.Mutex       // guards byKey
	byKey map[string]*inspection
}

type inspection struct {
	key  string
	file cas.File
	// done is closed when the others are set.
	done    chan struct{}
	profile *tableProfile
	err     error
}

// maxInspections is how many tables may wait.
const maxInspections = 16

func newInspector() *inspector {
	return &inspector{queue: make(chan *inspection, maxInspections), byKey: make(map[string]*inspection)}
}

// profile waits for the profile of a file.
func (i *inspector) profile(ctx context.Context, key string, file cas.File) (*tableProfile, error) {
	i.mu.Lock()
	job := i.byKey[key]
	if job == nil {
		job = &inspection{key: key, file: file, done: make(chan struct{})}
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

// run reads what is asked for until ctx ends.
func (i *inspector) run(ctx context.Context, read func(context.Context, *inspection) (*tableProfile, error)) {
	var last *inspection
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-i.queue:
			if last != nil {
				i.forget(last) // Nobody has come back for it.
			}
			job.profile, job.err = read(ctx, job)
			close(job.done)
			last = job
		}
	}
}
