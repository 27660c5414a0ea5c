package batch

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

// Request is a job request parsed from options.
type Request struct {
	// Line holds all settings in ascending order of precedence.
	slurm.Line
	Spec  *weirv1.JobSpec
	Terms *weirv1.JobTerms
	// Priority is "low", "normal", "high", or empty.
	Priority string
	// Notes warns about options that were ignored or adjusted.
	Notes []string
}

// UsageError is an invalid option value, with Slurm's message and exit code.
type UsageError struct {
	Text string
	Code int
	// Fatal is set for errors that Slurm labels "fatal".
	Fatal bool
}

func (e UsageError) Error() string { return e.Text }

func invalid(option string) error {
	return UsageError{Text: "Invalid --" + option + " specification", Code: 255}
}

const (
	// maxCount limits the numbers of nodes, tasks, CPUs and devices, so that their products do not overflow.
	maxCount = 1 << 20
	// defaultWarning is how long before the time limit --signal is sent.
	defaultWarning = time.Minute
	maxWarning     = 65535 // seconds
)

// Read builds a request from settings. Later sources take precedence, so pass the script's, the environment's and the
// command line's in that order.
func Read(now time.Time, sources ...[]slurm.Setting) (*Request, error) {
	r := &Request{Settings: slices.Concat(sources...), Spec: new(weirv1.JobSpec), Terms: new(weirv1.JobTerms)}
	for _, source := range sources {
		if countSet(slurm.Line{Settings: source}, "mem", "mem-per-cpu", "mem-per-gpu") > 1 {
			return nil, UsageError{Text: "--mem, --mem-per-cpu, and --mem-per-gpu are mutually exclusive.", Code: 1, Fatal: true}
		}
	}
	for _, setting := range r.Settings {
		if err := r.apply(setting, now); err != nil {
			return nil, err
		}
	}
	if perNode := r.Value("gpus-per-node"); perNode != "" {
		r.Spec.Gres = strings.TrimPrefix(r.Spec.Gres+",gpu:"+perNode, ",")
	}
	if _, err := devicesOf(r.Spec); err != nil {
		return nil, UsageError{Text: BadGres, Code: 1}
	}
	if spec := r.Spec; spec.Tasks > 0 && spec.Tasks < spec.Nodes {
		r.notef("Warning: can't run %d processes on %d nodes, setting nnodes to %[1]d", spec.Tasks, spec.Nodes)
		spec.Nodes = spec.Tasks
	}
	if r.Spec.Warning != nil && r.Spec.TimeLimitMs == 0 && !r.Spec.GetRequeue() {
		r.notef("--signal has no effect without a time limit")
	}
	return r, nil
}

// ExitCode returns the exit code of a command that has waited for job.
func ExitCode(job *weirv1.Job) int32 {
	if job.GetExitCode() == 0 && job.GetOutcome() != weirv1.JobState_JOB_STATE_COMPLETED {
		return 1
	}
	return job.GetExitCode()
}

func countSet(line slurm.Line, names ...string) (n int) {
	for _, name := range names {
		if line.Has(name) {
			n++
		}
	}
	return n
}

func (r *Request) notef(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, note) {
		r.Notes = append(r.Notes, note)
	}
}

// apply applies one setting.
func (r *Request) apply(setting slurm.Setting, now time.Time) (err error) {
	spec, name, value := r.Spec, setting.Name, setting.Value
	stringFields := map[string]*string{
		"job-name": &spec.Name, "partition": &spec.Partition, "constraint": &spec.Constraint, "gres": &spec.Gres, "gpus": &spec.Gpus,
		"gpus-per-task": &spec.GpusPerTask, "comment": &spec.Comment, "chdir": &spec.Directory, "input": &spec.Input, "output": &spec.Output,
		"error": &spec.Error, "export": &spec.Export, "dependency": &r.Terms.Dependency, "qos": &r.Priority,
	}
	counts := map[string]*uint32{
		"ntasks": &spec.Tasks, "ntasks-per-node": &spec.TasksPerNode, "cpus-per-task": &spec.CpusPerTask, "cpus-per-gpu": &spec.CpusPerGpu,
		"mincpus": &spec.MinCpus,
	}
	flags := map[string]*bool{"hold": &r.Terms.Held, "exclusive": &spec.Exclusive, "overcommit": &spec.Overcommit}
	switch {
	case stringFields[name] != nil:
		*stringFields[name] = strings.ToValidUTF8(value, "?")
	case flags[name] != nil:
		*flags[name] = true
	case counts[name] != nil:
		var ok bool
		if *counts[name], ok = parseCount(value); !ok {
			return UsageError{Text: fmt.Sprintf("Invalid numeric value %q for --%s.", value, name), Code: 1}
		}
	case name == "nodes":
		return r.applyNodes(value)
	case name == "mem" || name == "mem-per-cpu" || name == "mem-per-gpu":
		return r.applyMemory(name, value)
	case name == "signal":
		return r.applySignal(value)
	case name == "nodelist":
		spec.RequiredNodes, err = slurm.ExpandHosts(strings.ToValidUTF8(value, "?"))
	case name == "exclude":
		spec.ExcludedNodes, err = slurm.ExpandHosts(strings.ToValidUTF8(value, "?"))
	case name == "time":
		var limit time.Duration
		limit, err = slurm.ParseDuration(value)
		spec.TimeLimitMs = uint64(limit.Milliseconds())
	case name == "begin":
		var begin time.Time
		begin, err = slurm.ParseTime(value, now, slurm.Future)
		r.Terms.Begin = timestamppb.New(begin)
	default:
		return r.applyChoice(name, value)
	}
	if err != nil {
		return invalid(name)
	}
	return nil
}

// applyChoice applies a setting that has a fixed set of values, or that is ignored or unsupported.
func (r *Request) applyChoice(name, value string) error {
	switch name {
	case "requeue", "no-requeue":
		r.Spec.Requeue = new(name == "requeue")
	case "open-mode":
		r.Spec.Append = strings.HasPrefix(value, "a")
		if !r.Spec.Append && !strings.HasPrefix(value, "t") {
			return invalid(name)
		}
	case "kill-on-invalid-dep":
		r.Terms.KillOnInvalidDependency = value == "yes"
		if value != "yes" && value != "no" {
			return invalid(name)
		}
	case "nice":
		nice, err := strconv.Atoi(cmp.Or(value, "100"))
		if err != nil {
			return UsageError{Text: "Invalid --nice value", Code: 255}
		}
		if nice != 0 {
			r.Priority = map[bool]string{true: "low", false: "high"}[nice > 0]
		}
	case "distribution":
		if method, _, _ := strings.Cut(value, ":"); method != "block" && method != "*" && method != "cyclic" {
			r.notef("--distribution=%s is ignored: only 'block' is supported (srun also supports 'cyclic')", value)
		}
	case "mpi":
		if value != "none" {
			r.notef("--mpi=%s is ignored: tasks get SLURM_PROCID and related variables, but no PMI", value)
		}
	}
	hasName := func(o slurm.Option) bool { return o.Long == name }
	for _, group := range ignoredOptions {
		if slices.ContainsFunc(group.options, hasName) {
			r.notef("--%s is ignored: %s", name, group.alternative)
		}
	}
	for _, group := range unsupportedOptions {
		if slices.ContainsFunc(group.options, hasName) {
			return UsageError{Text: fmt.Sprintf("--%s is not supported; %s", name, group.alternative), Code: 1}
		}
	}
	return nil
}

// parseCount parses an integer from 1 to maxCount.
func parseCount(text string) (uint32, bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return uint32(n), err == nil && n >= 1 && n <= maxCount
}

// applyNodes parses N or MIN-MAX. A job always gets the minimum, as with --use-min-nodes.
func (r *Request) applyNodes(value string) error {
	minText, maxText, isRange := strings.Cut(value, "-")
	nodes, ok := parseCount(minText)
	if limit, valid := parseCount(maxText); !ok || (isRange && (!valid || limit < nodes)) {
		return UsageError{Text: fmt.Sprintf("%q is not a valid node count", value), Code: 255}
	}
	r.Spec.Nodes = nodes
	return nil
}

// maxMemory is 1 PiB. Multiplying it by maxCount would overflow, so Fit uses saturatingMul.
const maxMemory = 1 << 50

func (r *Request) applyMemory(name, value string) error {
	bytes, err := slurm.ParseSize(value)
	if err != nil || bytes > maxMemory {
		return invalid(name)
	}
	spec := r.Spec
	spec.MemoryPerNode = 0
	spec.MemoryPerCpu = 0
	spec.MemoryPerGpu = 0
	spec.AllMemory = bytes == 0
	*map[string]*uint64{"mem": &spec.MemoryPerNode, "mem-per-cpu": &spec.MemoryPerCpu, "mem-per-gpu": &spec.MemoryPerGpu}[name] = bytes
	return nil
}

// applySignal parses [[R][B]:]SIG[@SECONDS].
func (r *Request) applySignal(value string) error {
	signal := new(weirv1.JobSignal)
	if flags, rest, ok := strings.Cut(value, ":"); ok {
		flags = strings.ToUpper(flags)
		if flags == "" || strings.Trim(flags, "RB") != "" {
			return invalid("signal")
		}
		value = rest
		if strings.Contains(flags, "B") {
			signal.Target = weirv1.JobSignal_TARGET_BATCH
		}
	}
	name, leadTime, hasLeadTime := strings.Cut(value, "@")
	warning := defaultWarning
	if hasLeadTime {
		seconds, err := strconv.ParseUint(leadTime, 10, 32)
		if err != nil || seconds > maxWarning {
			return invalid("signal")
		}
		warning = time.Duration(seconds) * time.Second
	}
	var err error
	if signal.Name, err = slurm.ParseSignal(name); err != nil {
		return invalid("signal")
	}
	r.Spec.Warning, r.Spec.WarningMs = signal, uint64(warning.Milliseconds())
	return nil
}
