package format

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm"
)

// AccountingOptions are the options of sacct.
var AccountingOptions = slices.Concat(slurm.Options{
	{Long: "jobs", Short: 'j', Value: "IDS", Help: "only these jobs or steps, such as 17,18_3,19.0, regardless of their age"},
	{Long: "starttime", Short: 'S', Value: "TIME", Help: "start of the time range (default: midnight)"},
	{Long: "endtime", Short: 'E', Value: "TIME", Help: "end of the time range"},
	{Long: "state", Short: 's', Value: "STATES", Help: "only jobs that were in these states between -S and -E; without -S and -E, match the current state"},
	{Long: "user", Short: 'u', Value: "NAMES", Aliases: []string{"uid"}, Help: "only jobs of these users (default: you)"},
	{Long: "allusers", Short: 'a', Help: "show the jobs of all users"},
	{Long: "account", Short: 'A', Value: "TEAMS", Aliases: []string{"accounts"}, Help: "only jobs of these teams"},
	{Long: "name", Value: "NAMES", Help: "only jobs with these names"},
	{Long: "nodelist", Short: 'N', Value: "HOSTS", Help: "only jobs that ran on these nodes"},
	{Long: "partition", Short: 'r', Value: "NAMES", Help: "only jobs in these partitions"},
	{Long: "qos", Short: 'q', Value: "NAMES", Help: "only jobs with these priorities: low, normal, high"},
	{Long: "nnodes", Short: 'i', Value: "MIN[-MAX]", Help: "only jobs with this number of nodes"},
	{Long: "ncpus", Short: 'I', Value: "MIN[-MAX]", Help: "only jobs with this number of CPUs"},
	{Long: "allocations", Short: 'X', Help: "show only jobs, not their steps"},
	{Long: "format", Short: 'o', Value: "FIELDS", Aliases: []string{"fields"}, Help: "columns, such as JobID%20,Elapsed,MaxRSS"},
	{Long: "helpformat", Short: 'e', Aliases: []string{"help-fields"}, Help: "list the available fields"},
	{Long: "brief", Short: 'b', Help: "show only the job ID, state and exit code"},
	{Long: "long", Short: 'l', Help: "show more columns"},
	{Long: "noheader", Short: 'n', Help: "omit the header"},
	{Long: "parsable", Short: 'p', Help: "end every field with |"},
	{Long: "parsable2", Short: 'P', Help: "separate fields with |"},
	{Long: "delimiter", Value: "TEXT", Help: "field separator to use instead of |"},
	{Long: "array", Help: "show one line per pending array task"},
	{Long: "truncate", Short: 'T', Help: "truncate job times to the range between -S and -E"},
	{Long: "units", Value: "K|M|G|T|P", Help: "show memory in this unit"},
	{Long: "noconvert", Help: "show memory in megabytes"},
	{Long: "json", Help: "print JSON"},
	{Long: "yaml", Help: "print YAML"},
	{Long: "duplicates", Short: 'D'},
	{Long: "wckey", Short: 'W', Value: "NAMES", Aliases: []string{"wckeys"}},
	{Long: "allclusters", Short: 'L'},
	{Long: "use-local-uid"},
	{Long: "verbose", Short: 'v'},
}, federationOptions)

// Accounting is one invocation of sacct.
type Accounting struct {
	line    slurm.Line
	filter  Filter
	columns sheet[entry]
	// states, if not empty, selects the jobs that were in one of these states between from and until.
	states      []string
	from, until time.Time
	// openEnded is set if the time range ends now or later. It then has no upper bound, in case the coordinator's clock is
	// ahead of this one.
	openEnded   bool
	nodes, cpus countRange
	// unit is the unit for all memory sizes, or 0 to choose one per value.
	unit byte
}

// countRange is an inclusive range of counts.
type countRange struct{ lo, hi uint64 }

func (s countRange) contains(count uint32) bool {
	return s.lo <= uint64(count) && uint64(count) <= s.hi
}

func parseCountRange(text string) (countRange, error) {
	if text == "" {
		return countRange{0, 1 << 32}, nil
	}
	from, to, _ := strings.Cut(text, "-")
	lo, loErr := strconv.ParseUint(from, 10, 32)
	hi, hiErr := strconv.ParseUint(cmp.Or(to, from), 10, 32)
	if cmp.Or(loErr, hiErr) != nil {
		return countRange{}, fmt.Errorf("invalid value %q; use a number, or a range such as 2-8", text)
	}
	return countRange{lo, hi}, nil
}

// NewAccounting parses an sacct command line. defaultFormat is the value of SACCT_FORMAT.
func NewAccounting(line slurm.Line, defaultFormat string, now time.Time) (a *Accounting, err error) {
	if len(line.Args) > 0 {
		return nil, fmt.Errorf("Unknown arguments: %s", strings.Join(line.Args, " ")) //lint:ignore ST1005 Slurm's wording
	}
	line = joinRepeated(line, "jobs", "format", "state", "user", "account", "name", "partition", "qos")
	a = &Accounting{line: line}
	if a.filter, err = NewFilter(line); err != nil {
		return nil, err
	}
	if a.filter.IDs, err = slurm.ParseJobIDs(line.Value("jobs")); err != nil {
		return nil, err
	}
	if line.Has("allusers") {
		a.filter.users = nil
	}
	if a.states, err = ParseStates(line.List("state")); err != nil {
		return nil, err
	}
	if a.nodes, err = parseCountRange(line.Value("nnodes")); err != nil {
		return nil, err
	}
	if a.cpus, err = parseCountRange(line.Value("ncpus")); err != nil {
		return nil, err
	}
	if a.columns, err = sacctFields.selectColumns(sacctFormat(line, defaultFormat)); err != nil {
		return nil, err
	}
	return a, cmp.Or(a.parseWindow(now.Truncate(time.Second)), a.parseUnit())
}

// joinRepeated merges the values of each repeated option into one comma-separated list.
func joinRepeated(line slurm.Line, names ...string) slurm.Line {
	joined := slurm.Line{Settings: slices.Clone(line.Settings), Args: line.Args}
	for _, name := range names {
		var values []string
		for _, setting := range line.Settings {
			if setting.Name == name {
				values = append(values, setting.Value)
			}
		}
		if len(values) > 1 {
			joined.Settings = append(joined.Settings, slurm.Setting{Name: name, Value: strings.Join(values, ",")})
		}
	}
	return joined
}

func sacctFormat(line slurm.Line, defaultFormat string) string {
	var lists []string
	if line.Has("brief") {
		lists = append(lists, "JobID,State,ExitCode")
	}
	if line.Has("long") {
		lists = append(lists, longSacctFormat)
	}
	if line.Has("format") {
		lists = append(lists, line.Value("format"))
	}
	return cmp.Or(strings.Join(lists, ","), defaultFormat, "JobID,JobName,Partition,Account,AllocCPUS,State,ExitCode")
}

// parseWindow sets the time range as described under "DEFAULT TIME WINDOW" in sacct's manual.
func (a *Accounting) parseWindow(now time.Time) (err error) {
	a.until = now
	switch {
	case a.line.Has("starttime"):
		if a.from, err = slurm.ParseTime(a.line.Value("starttime"), now, slurm.Past); err != nil {
			return err
		}
		if len(a.states) > 0 {
			a.until = a.from
		}
	case len(a.filter.IDs) > 0:
		a.from = time.Unix(0, 0)
	case len(a.states) > 0:
		a.from = now
	default:
		a.from = midnight(now)
	}
	if a.line.Has("endtime") {
		if a.until, err = slurm.ParseTime(a.line.Value("endtime"), now, slurm.Past); err != nil {
			return err
		}
	}
	a.openEnded = !a.until.Before(now)
	if a.until.Before(a.from) {
		return fmt.Errorf("the start time (%s) is after the end time (%s)", slurm.FormatTime(a.from), slurm.FormatTime(a.until))
	}
	return nil
}

func (a *Accounting) parseUnit() error {
	switch unit := strings.ToUpper(a.line.Value("units")); {
	case unit == "" && a.line.Has("noconvert"):
		a.unit = 'M'
	case unit == "":
	case strings.Contains("KMGTP", unit[:1]):
		a.unit = unit[0]
	default:
		return fmt.Errorf("invalid unit %q; use K, M, G, T or P", unit)
	}
	return nil
}

// Warnings lists the requested options that the output does not honor.
func (a *Accounting) Warnings() []string {
	if a.line.Has("duplicates") {
		return []string{"--duplicates: a requeued job has only one record, for its most recent start"}
	}
	return nil
}

// filterFor restricts the filter to the caller's jobs, unless the caller is an admin or selects users or jobs.
func (a *Accounting) filterFor(view View) Filter {
	filter := a.filter
	filter.me = !view.Admin && !a.line.Has("allusers") && !a.line.Has("user") && !a.line.Has("jobs")
	return filter
}

// Request returns the request for the jobs that Print needs.
func (a *Accounting) Request(view View) *weirv1.ListJobsRequest {
	request := a.filterFor(view).Request(view)
	request.EndedSince, request.Steps = timestamppb.New(a.from), true // The derived exit code needs the steps.
	if !a.openEnded {
		request.SubmittedUntil = timestamppb.New(a.until.Add(time.Second))
	}
	return request
}

// Print formats the response to Request.
func (a *Accounting) Print(records []*weirv1.Job, view View) (string, error) {
	var jobs []job
	for _, j := range a.filterFor(view).selectJobs(records, view) {
		switch {
		case !a.inWindow(j) || !a.nodes.contains(j.GetNodeCount()) || !a.cpus.contains(j.GetCpus()):
		case a.line.Has("array"):
			jobs = append(jobs, j.expandArray()...)
		default:
			jobs = append(jobs, j)
		}
	}
	slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(a.rank(), b.rank()) })
	if wantsStructured(a.line) {
		return printStructured(a.line, "jobs", jobs, accountedData)
	}
	var entries []entry
	for _, j := range jobs {
		entries = append(entries, a.entries(j)...)
	}
	return a.columns.print(a.line, entries), nil
}

// inWindow reports whether a job was eligible during the time range or, with --state, was in one of those states.
func (a *Accounting) inWindow(j job) bool {
	eligible := timeOf(j.GetEligibleAt())
	start := timeOf(j.GetStartedAt())
	end := timeOf(j.GetEndedAt())
	overlaps := func(first, last time.Time) bool {
		return !first.IsZero() && (a.openEnded || !first.After(a.until)) && (last.IsZero() || !last.Before(a.from))
	}
	isDue := j.GetReason() != "BeginTime" || !eligible.After(a.until)
	if len(a.states) == 0 {
		if len(a.filter.IDs) > 0 {
			return overlaps(timeOf(j.GetSubmittedAt()), end)
		}
		return isDue && overlaps(cmp.Or(eligible, start, end), end)
	}
	return slices.ContainsFunc(a.states, func(state string) bool {
		switch state {
		case "PENDING":
			return isDue && overlaps(eligible, cmp.Or(start, end))
		case "RUNNING":
			return overlaps(start, end)
		}
		return j.outcome() == state && overlaps(cmp.Or(end, start), end)
	})
}

// entries returns the rows for a job and its steps.
func (a *Accounting) entries(j job) (entries []entry) {
	if a.filter.selects(j, "") || a.line.Has("allocations") {
		entries = append(entries, entry{job: j, command: a})
	}
	for _, record := range j.GetSteps() {
		if s := (step{record, j}); !a.line.Has("allocations") && a.filter.selects(j, s.suffix()) {
			entries = append(entries, entry{j, &s, a})
		}
	}
	return entries
}
