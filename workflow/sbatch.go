package workflow

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/slurm/batch"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// maxStepScriptBytes bounds the batch script of a step, because every run of a loop has a copy in the replicated state.
const maxStepScriptBytes = 64 << 10

// unsupportedOptions are the sbatch options that a workflow expresses differently. Ignoring them would change what the
// step does.
var unsupportedOptions = []struct{ option, alternative string }{
	{"array", "the 'each' setting"}, {"dependency", "the 'after' setting"}, {"hold", "'sbatch --hold' on the workflow"}, {"begin", "the 'start' setting, or 'sbatch --begin' on the workflow"},
}

// ignoredOptions are the sbatch options that a step can safely ignore.
var ignoredOptions = []string{"output", "error", "input", "open-mode", "chdir", "export", "account", "qos", "nice", "wait", "parsable", "test-only"}

// scriptOf returns the node with the script path of a step that sets "sbatch", or nil for other steps.
func scriptOf(step *syntax.Node) *syntax.Node {
	with := step.Get("with")
	if sbatch, command := with.Get("sbatch"), with.Get("command"); sbatch != nil && sbatch.Value == true && command != nil && len(command.Items) > 0 {
		return command.Items[0]
	}
	return nil
}

// compileScript turns a command step into a batch job according to the #SBATCH directives of its script. It returns
// false after reporting a problem.
func (c *compiler) compileScript(step *weirv1.Step, f syntax.Field) bool {
	program := scriptOf(f.Value)
	if program == nil || program.Form != syntax.FormString || strings.Contains(program.Value.(string), "${") {
		c.Report(f.At, "'sbatch' and the script path must be literal values, because the #SBATCH directives are read before the run starts")
		return false
	}
	if n := f.Value.Get("with").Get("processes"); n != nil {
		c.Report(n.At, "'processes' cannot be combined with 'sbatch'; set #SBATCH --ntasks and start the tasks with srun")
		return false
	}
	if n := f.Value.Get("with").Get("stall"); n != nil {
		c.Report(n.At, "'stall' cannot be combined with 'sbatch'; set a time limit with #SBATCH --time")
		return false
	}
	name := program.Value.(string)
	key := resolvePath(c.path, name)
	text, ok := c.sources[key]
	if !ok {
		c.Report(program.At, "script %s not found next to the workflow file", name)
		return false
	}
	c.used[key] = text
	spec, err := readScript(name, []byte(text))
	var where []*weirv1.Where
	var shape batch.Shape
	if err == nil {
		where, err = batch.Where(spec, nil)
	}
	if err == nil {
		shape, err = batch.Fit(spec, nil)
	}
	if err != nil {
		c.Report(program.At, "%s: %s", name, strings.ReplaceAll(err.Error(), "\n", " "))
		return false
	}
	// The step's own fields override the directives, as the command line of sbatch does.
	requested := step.Groups[0].Resources
	explicit := f.Value.Get("resources")
	if explicit.Get("cpu") != nil {
		shape.Each.CpuMillis = requested.CpuMillis
	}
	if explicit.Get("memory") != nil {
		shape.Each.MemoryBytes = requested.MemoryBytes
		spec.MemoryPerNode = 0
		spec.MemoryPerCpu = 0
		spec.MemoryPerGpu = 0
	}
	if explicit.Get("gpus") != nil {
		shape.Each.Gpus = requested.Gpus
	}
	if explicit.Get("devices") != nil {
		shape.Each.Devices = requested.Devices
	}
	shape.Each.DiskBytes = requested.DiskBytes
	if step.TimeoutMs > 0 {
		spec.TimeLimitMs = step.TimeoutMs
	}
	where = slices.DeleteFunc(where, func(w *weirv1.Where) bool { return f.Value.Get("where").Get(w.Label) != nil })
	grace, preemptible := step.GraceMs, step.Preemptible
	shapeAsJob(step, spec, shape, append(where, step.Where...))
	if f.Value.Get("grace") != nil {
		step.GraceMs = grace
	}
	if preemptible != nil {
		step.Preemptible = preemptible
	}
	return true
}

// readScript parses the directives of a step's batch script.
func readScript(name string, script []byte) (*weirv1.JobSpec, error) {
	if len(script) > maxStepScriptBytes {
		return nil, fmt.Errorf("the script exceeds the limit of %d bytes for a step; move code into other files in the workflow's directory",
			maxStepScriptBytes)
	}
	if err := batch.CheckScript(script); err != nil {
		return nil, err
	}
	settings, notes, err := batch.Directives(script)
	if err != nil {
		return nil, err
	}
	request, err := batch.Read(time.Time{}, settings)
	if err != nil {
		return nil, err
	}
	for _, unsupported := range unsupportedOptions {
		if request.Has(unsupported.option) {
			return nil, fmt.Errorf("--%s is not supported in a workflow step; use %s", unsupported.option, unsupported.alternative)
		}
	}
	spec := request.Spec
	spec.Notes = append(notes, request.Notes...)
	if ignored := slices.DeleteFunc(slices.Clone(ignoredOptions), func(option string) bool { return !request.Has(option) }); len(ignored) > 0 {
		spec.Notes = append(spec.Notes, "a step has its own work directory, log, team and priority, so these options are ignored: --"+
			strings.Join(ignored, ", --"))
	}
	if spec.AllMemory && !spec.Exclusive {
		return nil, errors.New("--mem=0 is not supported in a workflow step; specify a size, or add --exclusive")
	}
	spec.Name = cmp.Or(spec.Name, path.Base(name))
	spec.Kind, spec.Script = weirv1.JobKind_JOB_KIND_BATCH, script
	spec.Directory = ""
	spec.Input = ""
	spec.Output = ""
	spec.Error = ""
	spec.Export = ""
	return spec, nil
}
