package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/text/textfile"
	"github.com/weir-ml/weir/state/schedule"
	"github.com/weir-ml/weir/workflow"
)

// queueFile is the YAML form of weirv1.QueueSettings. Scalars are kept as AST nodes, so that errors can report their
// position.
type queueFile struct {
	HalfLife ast.Node                  `yaml:"half_life"`
	MaxWait  ast.Node                  `yaml:"max_wait"`
	Patience ast.Node                  `yaml:"patience"` // another name for max_wait
	Order    ast.Node                  `yaml:"order"`
	Backfill ast.Node                  `yaml:"backfill"`
	Teams    map[string]*allowanceFile `yaml:"teams"`
	People   map[string]*allowanceFile `yaml:"people"`

	CrossTeamPreemption ast.Node `yaml:"cross_team_preemption"`
}

type allowanceFile struct {
	Weight          ast.Node    `yaml:"weight"`
	Quota           *amountFile `yaml:"quota"`
	Limit           *amountFile `yaml:"limit"`
	HighestPriority ast.Node    `yaml:"highest_priority"`
}

type amountFile struct {
	CPU    ast.Node `yaml:"cpu"`
	Memory ast.Node `yaml:"memory"`
	GPUs   ast.Node `yaml:"gpus"`
	Steps  ast.Node `yaml:"steps"`
}

const (
	maxQueueFileBytes = 1 << 20
	queueFileFields   = `valid fields: half_life, max_wait, order, backfill, cross_team_preemption, teams, people
for a team or user: weight, quota, limit, highest_priority
for a quota or limit: cpu, memory, gpus, steps
write "*" in quotes`
)

var crossTeamPreemptions = map[string]weirv1.CrossTeamPreemption{
	"restricted": weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_RESTRICTED,
	"open":       weirv1.CrossTeamPreemption_CROSS_TEAM_PREEMPTION_OPEN,
}

// readQueueSettings reads a file of settings; "-" is standard input.
func readQueueSettings(path string) (*weirv1.QueueSettings, error) {
	in := os.Stdin
	if path != "-" {
		var err error
		if in, err = os.Open(path); err != nil {
			return nil, err
		}
		defer in.Close() // read-only
	}
	content, err := io.ReadAll(io.LimitReader(in, maxQueueFileBytes+1))
	switch {
	case err != nil:
		return nil, err
	case len(content) > maxQueueFileBytes:
		return nil, fmt.Errorf("%s: the file is larger than 1 MiB; move shared settings to the default entry \"*\"", path)
	}
	return parseQueueSettings(path, content)
}

func parseQueueSettings(name string, content []byte) (*weirv1.QueueSettings, error) {
	var file queueFile
	text := strings.ReplaceAll(textfile.Decode(string(content)), "\r\n", "\n")
	decoder := yaml.NewDecoder(strings.NewReader(text), yaml.Strict())
	if err := decoder.Decode(&file); errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s is empty; to restore the defaults, use a file that contains {}", name)
	} else if err != nil {
		if yamlErr, ok := errors.AsType[yaml.Error](err); ok && yamlErr.GetToken() != nil {
			pos := yamlErr.GetToken().Position
			return nil, fmt.Errorf("%s:%d:%d: %s\n%s", name, pos.Line, pos.Column, yamlErr.GetMessage(), queueFileFields)
		}
		return nil, fmt.Errorf("%s: %w\n%s", name, err, queueFileFields)
	}
	if !errors.Is(decoder.Decode(new(any)), io.EOF) {
		return nil, fmt.Errorf("%s: found a second document after ---; put all settings in one document", name)
	}
	if file.MaxWait != nil && file.Patience != nil {
		pos := file.Patience.GetToken().Position
		return nil, fmt.Errorf("%s:%d:%d: max_wait and patience are the same setting; remove one", name, pos.Line, pos.Column)
	}
	r := &settingsReader{name: name}
	settings := &weirv1.QueueSettings{
		HalfLife: r.duration("half_life", file.HalfLife), Patience: cmp.Or(r.duration("max_wait", file.MaxWait), r.duration("patience", file.Patience)),
		ByArrival: r.choice("order", file.Order, "fair", "arrival") == "arrival", NoBackfill: r.choice("backfill", file.Backfill, "true", "false") == "false",
		Teams: r.allowances(file.Teams), People: r.allowances(file.People),
		CrossTeamPreemption: crossTeamPreemptions[r.choice("cross_team_preemption", file.CrossTeamPreemption, "restricted", "open")],
	}
	if r.err != nil {
		return nil, r.err
	}
	if err := schedule.CheckSettings(settings); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return settings, nil
}

// settingsReader parses YAML values and records the first error.
type settingsReader struct {
	name string
	err  error
}

// read calls parse with the text of a scalar, unless the value is absent. If parse returns false, it records an error
// that describes the expected value with want.
func (r *settingsReader) read(field string, node ast.Node, want string, parse func(text string) bool) {
	if node == nil || node.Type() == ast.NullType || r.err != nil {
		return
	}
	_, isScalar := node.(ast.ScalarNode)
	if token := node.GetToken(); !isScalar || !parse(token.Value) {
		r.err = fmt.Errorf("%s:%d:%d: %s must be %s, got %s", r.name, token.Position.Line, token.Position.Column, field, want, output.Excerpt(node.String()))
	}
}

func (r *settingsReader) duration(field string, node ast.Node) (d *durationpb.Duration) {
	r.read(field, node, "a duration such as 30m, 12h or 7d", func(text string) bool {
		value, err := workflow.ParseDuration(text)
		d = durationpb.New(value)
		return err == nil && value >= time.Second
	})
	return d
}

func (r *settingsReader) choice(field string, node ast.Node, words ...string) (word string) {
	r.read(field, node, strings.Join(words, " or "), func(text string) bool {
		word = strings.ToLower(text)
		return slices.Contains(words, word)
	})
	return word
}

// number parses a nonnegative number and multiplies it by scale. The product must be an integer.
func (r *settingsReader) number(field string, node ast.Node, want string, scale float64) (n *uint64) {
	r.read(field, node, want, func(text string) bool {
		x, err := strconv.ParseFloat(text, 64)
		n = new(uint64(math.Round(x * scale)))
		return err == nil && x >= 0 && x < 1e12 && math.Abs(x*scale-float64(*n)) < 1e-3
	})
	return n
}

func (r *settingsReader) amount(file *amountFile) *weirv1.Amount {
	if file == nil {
		return nil
	}
	a := &weirv1.Amount{
		CpuMillis: r.number("cpu", file.CPU, "a number of cores, such as 64 or 0.5", 1000),
		Gpus:      r.number("gpus", file.GPUs, "a whole number", 1), Steps: r.number("steps", file.Steps, "a whole number", 1),
	}
	r.read("memory", file.Memory, "a size with a unit, such as 512GiB", func(text string) bool {
		size, ok := workflow.ParseSize(text)
		a.MemoryBytes = new(uint64(size))
		return ok && (size == 0 || size >= 1<<20)
	})
	return a
}

func (r *settingsReader) allowances(files map[string]*allowanceFile) map[string]*weirv1.Allowance {
	all := make(map[string]*weirv1.Allowance)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		file := cmp.Or(files[name], new(allowanceFile))
		a := &weirv1.Allowance{Quota: r.amount(file.Quota), Limit: r.amount(file.Limit)}
		r.read("weight", file.Weight, "a number above 0", func(text string) bool {
			var err error
			a.Weight, err = strconv.ParseFloat(text, 64)
			return err == nil && a.Weight > 0
		})
		if word := r.choice("highest_priority", file.HighestPriority, "low", "normal", "high"); word != "" {
			a.HighestPriority, _ = workflow.ParsePriority(word) // validated by choice
		}
		all[name] = a
	}
	return all
}

// formatQueueSettings is the inverse of parseQueueSettings, with the defaults filled in.
func formatQueueSettings(s *weirv1.QueueSettings) string {
	order := "fair"
	if s.GetByArrival() {
		order = "arrival"
	}
	var text strings.Builder
	fmt.Fprintf(&text, "order: %s\nbackfill: %t\nhalf_life: %s\npatience: %s\n", order, !s.GetNoBackfill(),
		exactDuration(cmp.Or(s.GetHalfLife().AsDuration(), schedule.DefaultHalfLife)),
		exactDuration(cmp.Or(s.GetPatience().AsDuration(), schedule.DefaultMaxWait)))
	if value := s.GetCrossTeamPreemption(); value != 0 {
		fmt.Fprintf(&text, "cross_team_preemption: %s\n", output.Enum(value))
	}
	for i, all := range []map[string]*weirv1.Allowance{s.GetTeams(), s.GetPeople()} {
		text.WriteString([...]string{"teams:", "people:"}[i])
		if len(all) == 0 {
			text.WriteString(" {}")
		}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			fmt.Fprintf(&text, "\n  %q: {%s}", name, strings.Join(allowanceFields(all[name]), ", "))
		}
		text.WriteString("\n")
	}
	return text.String()
}

func allowanceFields(a *weirv1.Allowance) (fields []string) {
	if a.GetWeight() != 0 {
		fields = append(fields, "weight: "+strconv.FormatFloat(a.Weight, 'f', -1, 64))
	}
	for i, amount := range []*weirv1.Amount{a.GetQuota(), a.GetLimit()} {
		if amount != nil {
			fields = append(fields, fmt.Sprintf("%s: {%s}", [...]string{"quota", "limit"}[i], strings.Join(amountFields(amount), ", ")))
		}
	}
	if a.GetHighestPriority() != 0 {
		fields = append(fields, "highest_priority: "+workflow.PriorityName(a.HighestPriority))
	}
	return fields
}

func amountFields(a *weirv1.Amount) (fields []string) {
	if a.CpuMillis != nil {
		fields = append(fields, "cpu: "+strconv.FormatFloat(float64(*a.CpuMillis)/1000, 'f', -1, 64))
	}
	if a.MemoryBytes != nil {
		size := *a.MemoryBytes
		units := []string{"B", "KiB", "MiB", "GiB", "TiB"}
		for size > 0 && size%1024 == 0 && len(units) > 1 {
			size, units = size/1024, units[1:]
		}
		fields = append(fields, fmt.Sprintf("memory: %d%s", size, units[0]))
	}
	if a.Gpus != nil {
		fields = append(fields, fmt.Sprint("gpus: ", *a.Gpus))
	}
	if a.Steps != nil {
		fields = append(fields, fmt.Sprint("steps: ", *a.Steps))
	}
	return fields
}

// exactDuration formats d in the largest unit that divides it evenly.
func exactDuration(d time.Duration) string {
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute} {
		if d%unit == 0 {
			return fmt.Sprintf("%d%c", d/unit, "dhm"[i])
		}
	}
	return d.String()
}

// PreemptionWarning returns a warning for an upgraded cluster whose admin has not yet decided on cross-team preemption.
func PreemptionWarning(ctx context.Context, client weirv1.ControlClient) string {
	response, err := client.ShowShares(ctx, &weirv1.ShowSharesRequest{})
	// Other checks report an unreachable cluster.
	if err != nil || response.GetSettings().GetCrossTeamPreemption() != 0 {
		return ""
	}
	return "any user can preempt other teams' work by submitting with a high priority; add 'cross_team_preemption: restricted' (or 'open', to keep " +
		"this behavior) to the output of 'weir queue settings', and apply it with 'weir queue set'"
}
