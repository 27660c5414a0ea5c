package trace

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/state/schedule/replay"
)

// SacctCommand is the command that exports a trace with all useful columns.
const SacctCommand = "sacct -aXP -S now-30days -o JobID,User,Account,QOS,Submit,Eligible,Start,End,Elapsed,Timelimit,State,AllocTRES"

// requiredColumns lists sets of alternative columns. A trace needs one column from each set.
var requiredColumns = [][]string{
	{"JobID", "JobIDRaw"},
	{"Submit", "Eligible"},
	{"Elapsed", "ElapsedRaw", "End"},
	{"Elapsed", "ElapsedRaw", "Start"},
	{"AllocTRES", "AllocCPUS", "NCPUS", "ReqTRES", "ReqCPUS"},
}

// freeTextColumns may contain the delimiter, which sacct does not escape.
var freeTextColumns = []string{"jobname", "comment", "constraints", "submitline", "workdir", "admincomment", "extra"}

// sacctParser parses the output of Slurm's sacct -P or -p: a header, then one line per job and per job step.
type sacctParser struct {
	collector
	names             interner
	header, delimiter string
	// columns maps lowercase names to indexes. freeText is the index of the free-text column, or -1 unless there is
	// exactly one.
	columns              map[string]int
	numColumns, freeText int
	seen                 map[execution]bool
}

// execution identifies a line. The id alone does not: ids wrap around, and a requeued job has one line per start.
type execution struct {
	id                 string
	submitted, started time.Duration
}

func newSacctParser(header string) (parser, error) {
	s := &sacctParser{header: header, delimiter: "|", columns: make(map[string]int), freeText: -1, seen: make(map[execution]bool)}
	if !strings.Contains(header, "|") { // --delimiter
		i := strings.IndexFunc(header, func(r rune) bool { return r < unicode.MaxASCII && r != ' ' && r != '"' && !unicode.IsLetter(r) })
		if i < 0 {
			return nil, fmt.Errorf("fixed-width columns truncate values; export delimited columns with -P: %s", SacctCommand)
		}
		s.delimiter = header[i : i+1]
	}
	var freeTextIndexes []int
	for _, name := range s.split(strings.ToLower(header)) {
		name = strings.TrimSpace(name)
		s.columns[name] = s.numColumns
		if slices.Contains(freeTextColumns, name) {
			freeTextIndexes = append(freeTextIndexes, s.numColumns)
		}
		s.numColumns++
	}
	if len(freeTextIndexes) == 1 && s.delimiter == "|" { // Other delimiters may also occur in list columns.
		s.freeText = freeTextIndexes[0]
	}
	for _, alternatives := range requiredColumns {
		if !slices.ContainsFunc(alternatives, s.has) {
			return nil, fmt.Errorf("missing column %s; export all required columns with: %s", strings.Join(alternatives, " or "), SacctCommand)
		}
	}
	return s, nil
}

// split splits a line into values. sacct never quotes values, but programs that re-export its output do.
func (s *sacctParser) split(line string) []string {
	if strings.Contains(line, `"`) && (s.delimiter != "|" || s.header[0] == '"') {
		reader := csv.NewReader(strings.NewReader(line))
		reader.Comma = rune(s.delimiter[0])
		if values, err := reader.Read(); err == nil {
			return values
		}
	}
	return strings.Split(line, s.delimiter)
}

func (s *sacctParser) has(column string) bool {
	_, found := s.columns[strings.ToLower(column)]
	return found
}

func (s *sacctParser) end() (*Trace, error) { return s.finish("sacct"), nil }

func (s *sacctParser) parseLine(text string) error {
	if text == s.header { // Several exports were concatenated.
		return nil
	}
	r := &row{columns: s.columns, values: s.split(text)}
	if surplus := len(r.values) - s.numColumns; surplus > 0 && s.freeText >= 0 {
		r.values = slices.Delete(r.values, s.freeText, s.freeText+surplus)
	}
	if len(r.values) != s.numColumns {
		return fmt.Errorf("the header has %d columns, but this line has %d; omit columns such as JobName and SubmitLine, which may contain %q or line breaks",
			s.numColumns, len(r.values), s.delimiter)
	}
	id := cmp.Or(r.value("JobID"), r.value("JobIDRaw"))
	switch {
	case strings.Contains(id, ".") || !slices.ContainsFunc(r.values, func(value string) bool { return value != "" }): // a step, or an empty row
		return nil
	case id == "" || id[0] < '0' || id[0] > '9':
		return fmt.Errorf("invalid job id %.40q; remove lines that are not sacct output", id)
	}
	// A job with a hold or dependencies enters the queue when it becomes eligible.
	submitted, started, ended := max(r.timestamp("Submit"), r.timestamp("Eligible")), r.timestamp("Start"), r.timestamp("End")
	runs := r.elapsed()
	if runs == unknown && started != unknown && ended >= started {
		runs = min(ended-started, maxTime)
	}
	limit := r.limit()
	resources := r.allocation()
	key := execution{id, submitted, started}
	if r.err != nil {
		return r.err
	}
	switch state, _, _ := strings.Cut(strings.ToUpper(r.value("State")), " "); {
	case state == "PENDING" || (s.has("Start") && started == unknown),
		runs == 0 && (state == "CANCELLED" || r.value("NodeList") == "None assigned" || (s.has("AllocTRES") && r.value("AllocTRES") == "")):
		s.skip(NeverStarted)
	case state == "RUNNING" || state == "SUSPENDED" || (s.has("End") && ended == unknown):
		s.skip(NotEnded)
	case submitted == unknown || runs == unknown:
		s.skip(NoTimes)
	case resources.cpus == 0:
		s.skip(NoCPUs)
	case s.seen[key]:
		s.skip(Repeated)
	default:
		key.id = strings.Clone(id)
		s.seen[key] = true
		job := replay.Job{
			Team:     s.names.intern(cmp.Or(r.value("Account"), r.value("Group"), anonymous)),
			User:     s.names.intern(cmp.Or(r.value("User"), r.value("UID"), anonymous)),
			Priority: priorities[strings.ToLower(r.value("QOS"))], Submitted: submitted, RunTime: runs, Limit: limit,
		}
		job.Groups, job.PerNode = resources.groups()
		if started == unknown {
			return s.add(job, unknown)
		}
		if started-submitted > maxTime {
			return errors.New("the job starts more than ten years after its submission; correct Submit or Start")
		}
		return s.add(job, max(started-submitted, 0)) // Local time jumps back when daylight saving time ends.
	}
	return nil
}

// priorities maps the QOS names that Weir's Slurm commands support. All others have normal priority.
var priorities = map[string]weirv1.Priority{"low": weirv1.Priority_PRIORITY_LOW, "high": weirv1.Priority_PRIORITY_HIGH}

// allocation is a job's total resources across its nodes. nodes is 0 if unknown.
type allocation struct{ nodes, cpus, gpus, memoryBytes int64 }

// groups divides the allocation evenly among its nodes, because sacct reports only totals. If the node count is
// unknown, there is one process per GPU or, without GPUs, per CPU.
func (a allocation) groups() (groups []replay.Group, perNode int) {
	count := int(cmp.Or(a.nodes, a.gpus, a.cpus))
	bounds := []int{0, int(a.cpus) % count, int(a.gpus) % count, count}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	for i, from := range bounds[:len(bounds)-1] {
		perUnit := schedule.Resources{
			CPUMillis: 1000 * portion(a.cpus, count, from), GPUs: portion(a.gpus, count, from), MemoryBytes: a.memoryBytes / int64(count),
		}
		groups = append(groups, replay.Group{Role: weirv1.Role_ROLE_COMMAND, Count: bounds[i+1] - from, Each: perUnit})
	}
	return groups, int(min(a.nodes, 1))
}
