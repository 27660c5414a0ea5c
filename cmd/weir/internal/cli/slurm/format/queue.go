package format

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// QueueOptions are the options of squeue.
var QueueOptions = slices.Concat(slurm.Options{
	{Long: "account", Short: 'A', Value: "TEAMS", Aliases: []string{"accounts"}, Variable: "SQUEUE_ACCOUNT", Help: "only jobs of these teams"},
	{Long: "jobs", Short: 'j', Value: "IDS", Optional: true, Help: "only these jobs, such as 17,18_3"},
	{Long: "me", Help: "only your own jobs"},
	{Long: "name", Short: 'n', Value: "NAMES", Variable: "SQUEUE_NAMES", Help: "only jobs with these names"},
	{Long: "nodelist", Short: 'w', Value: "HOSTS", Aliases: []string{"node", "nodes"}, Help: "only jobs on these nodes"},
	{Long: "partition", Short: 'p', Value: "NAMES", Aliases: []string{"partitions"}, Variable: "SQUEUE_PARTITION", Help: "only jobs in these partitions"},
	{Long: "qos", Short: 'q', Value: "NAMES", Variable: "SQUEUE_QOS", Help: "only jobs with these priorities: low, normal, high"},
	{Long: "states", Short: 't', Value: "STATES", Variable: "SQUEUE_STATES", Help: "only jobs in these states, or all (default: unfinished jobs)"},
	{Long: "user", Short: 'u', Value: "NAMES", Aliases: []string{"users"}, Variable: "SQUEUE_USERS", Help: "only jobs of these users"},
	{Long: "steps", Short: 's', Value: "IDS", Optional: true, Help: "list running job steps instead of jobs"},
	{Long: "start", Help: "show the expected start times of pending jobs"},
	{Long: "array", Short: 'r', Variable: "SQUEUE_ARRAY", Aliases: []string{"array-unique"}, Help: "show one line per array task"},
	{Long: "long", Short: 'l', Help: "show more columns"},
	{Long: "Format", Short: 'O', Value: "FIELDS", Variable: "SQUEUE_FORMAT2", Help: "columns by name, such as JobID,Name:30,State"},
	{Long: "format", Short: 'o', Value: "FORMAT", Variable: "SQUEUE_FORMAT", Help: "columns as a format string, such as \"%.18i %30j %T\""},
	{Long: "sort", Short: 'S', Value: "LETTERS", Variable: "SQUEUE_SORT", Help: "sort by these fields, such as u,-M"},
	{Long: "noheader", Short: 'h', Help: "omit the header"},
	{Long: "noconvert", Help: "show memory in megabytes"},
	{Long: "iterate", Short: 'i', Value: "SECONDS", Help: "repeat the output at this interval"},
	{Long: "json", Help: "print JSON"},
	{Long: "yaml", Help: "print YAML"},
	{Long: "priority", Short: 'P', Variable: "SQUEUE_PRIORITY", Help: "for jobs pending in multiple partitions, show one line per partition"},
	{Long: "reservation", Short: 'R', Value: "NAME"},
	{Long: "licenses", Short: 'L', Value: "NAMES"},
	{Long: "all", Short: 'a'},
	{Long: "hide"},
	{Long: "sibling"},
	{Long: "verbose", Short: 'v'},
}, federationOptions)

// ErrUnknownJob is returned for a single requested job that does not exist or ended more than MinJobAge ago.
var ErrUnknownJob = errors.New("slurm_load_jobs error: Invalid job id specified")

// Queue is one invocation of squeue.
type Queue struct {
	line   slurm.Line
	filter Filter
	jobs   table[job]
	steps  table[step]
}

// table is a layout with a sort order.
type table[R any] struct {
	layout[R]
	order func(a, b R) int
}

func newTable[R any](f fields[R], line slurm.Line, format, order string) (t table[R], err error) {
	t.layout = f.parseFormat(line, format)
	t.order, err = f.parseOrder(cmp.Or(line.Value("sort"), order))
	return t, err
}

func (t table[R]) write(out *strings.Builder, rows []R, header bool) {
	slices.SortStableFunc(rows, t.order)
	t.layout.write(out, rows, header)
}

// NewQueue parses an squeue command line.
func NewQueue(line slurm.Line) (q *Queue, err error) {
	q = &Queue{line: line}
	if q.filter, err = NewFilter(line); err != nil {
		return nil, err
	}
	ids, rest := line.Value("jobs")+","+line.Value("steps"), line.Args
	if len(rest) > 0 && (line.Has("jobs") || line.Has("steps")) { // In "-j 17", the optional value is parsed as a positional argument.
		ids, rest = ids+","+rest[0], rest[1:]
	}
	if len(rest) > 0 {
		return nil, fmt.Errorf("Unrecognized option: %s", rest[0]) //lint:ignore ST1005 Slurm's wording
	}
	if q.filter.IDs, err = slurm.ParseJobIDs(ids); err != nil {
		return nil, errors.New(strings.Replace(err.Error(), "job id", "job id:", 1))
	}
	if q.filter.States, err = ParseStates(line.List("states")); err != nil {
		return nil, err
	}
	format, order := "%.18i %.9P %.8j %.8u %.2t %.10M %.6D %R", "P,t,-p"
	switch {
	case line.Has("steps"):
		q.steps, err = newTable(stepFields, line, "%.15i %.8j %.9P %.8u %.9M %N", "P,i")
		return q, err
	case line.Has("start"):
		format, order = "%.18i %.9P %.8j %.8u %.2t %.19S %.6D %20Y %R", "S,-p"
		if len(q.filter.States) == 0 {
			q.filter.States = []string{"PENDING"}
		}
	case line.Has("long"):
		format = "%.18i %.9P %.8j %.8u %.8T %.10M %.9l %.6D %R"
	}
	q.jobs, err = newTable(jobFields(line.Has("noconvert")), line, format, order)
	return q, err
}

// Warnings returns the nonfatal errors in the command line.
func (q *Queue) Warnings() []string { return append(q.jobs.warnings(), q.steps.warnings()...) }

// Request returns the request for the jobs that Print needs.
func (q *Queue) Request(view View) *weirv1.ListJobsRequest {
	request := q.filter.Request(view)
	if len(request.GetJobs()) > 0 {
		request.Users = nil // Another user's job is filtered out later, but must not be reported as unknown.
	}
	if q.line.Has("states") || wantsStructured(q.line) {
		request.EndedSince = timestamppb.New(view.Now.Add(-MinJobAge))
	}
	request.Steps = q.line.Has("steps") || q.line.Has("Format")
	return request
}

// Print formats the response to Request.
func (q *Queue) Print(records []*weirv1.Job, view View) (string, error) {
	records = slices.DeleteFunc(slices.Clone(records), func(record *weirv1.Job) bool {
		return !(job{Job: record}).isActive() && view.Now.Sub(timeOf(record.GetEndedAt())) > MinJobAge
	})
	if len(q.filter.IDs) == 1 && len(q.filter.IDs[0].Indices) == 0 && len(records) == 0 {
		return "", ErrUnknownJob
	}
	jobs := q.filter.selectJobs(records, view)
	if wantsStructured(q.line) {
		return printStructured(q.line, "jobs", jobs, queuedData)
	}
	if !q.line.Has("states") {
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return !j.isActive() })
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(a.rank(), b.rank()) })
	var out strings.Builder
	header := !q.line.Has("noheader")
	if header && (q.line.Has("long") || q.line.Has("iterate")) {
		out.WriteString(view.dateLine())
	}
	if q.line.Has("steps") {
		q.steps.write(&out, runningSteps(jobs, q.filter), header)
	} else {
		q.jobs.write(&out, q.rows(jobs), header)
	}
	return out.String(), nil
}

// rows expands jobs into rows according to --array and --priority.
func (q *Queue) rows(jobs []job) (rows []job) {
	for _, j := range jobs {
		parts := []job{j}
		if q.line.Has("priority") && j.isPending() {
			parts = j.byPartition()
		}
		for _, part := range parts {
			if q.line.Has("array") {
				rows = append(rows, part.expandArray()...)
			} else {
				rows = append(rows, part)
			}
		}
	}
	return rows
}

func runningSteps(jobs []job, filter Filter) (steps []step) {
	for _, j := range jobs {
		for _, record := range j.GetSteps() {
			if s := (step{record, j}); s.GetEndedAt() == nil && j.isActive() && filter.selects(j, s.suffix()) {
				steps = append(steps, s)
			}
		}
	}
	return steps
}
