package workflow

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// CheckCredentials refuses a workflow whose files or input values contain a credential. A run stores both, and shows them
// to its whole team. Call it before Compile, whose messages quote the source. It is separate from Compile, so that
// existing runs and schedules continue. Of o, it reads Inputs and Workflows.
func CheckCredentials(file, source string, o Options) error {
	problems := credentialsIn(file, source)
	for _, name := range slices.Sorted(maps.Keys(o.Workflows)) {
		problems = append(problems, credentialsIn(name, o.Workflows[name])...)
	}
	if len(problems) > 0 {
		return problems
	}
	for _, name := range slices.Sorted(maps.Keys(o.Inputs)) {
		value := o.Inputs[name]
		_ = json.Unmarshal([]byte(value), &value) // A value of another type is searched as JSON.
		if operator.IsCredential(name, value) {
			return fmt.Errorf("input %s: the value is a credential, and a run shows its inputs to the whole team; %s", name, operator.CredentialAdvice)
		}
	}
	return nil
}

// credentialsIn returns the credentials in one file, without excerpts.
func credentialsIn(file, source string) Problems {
	p := syntax.NewReporter(file, source)
	root := syntax.Parse(syntax.NewReporter(file, source)) // Compile reports syntax errors.
	for _, step := range allSteps(root) {
		operator.ReportCredentials(step, p)
	}
	if len(p.Reported) == 0 {
		operator.ReportKnownCredentials(p)
	}
	return withoutExcerpts(p)
}

// credentialWarnings returns the values that are named like a credential, but may be ordinary words.
func (w *Workflow) credentialWarnings() Problems {
	p := syntax.NewReporter(w.document.File, w.document.Source)
	for _, step := range allSteps(w.document.root) {
		operator.WarnOfCredentials(step, p)
	}
	return withoutExcerpts(p)
}

func withoutExcerpts(p *syntax.Reporter) Problems {
	problems, _ := p.Err().(Problems)
	for i := range problems {
		problems[i].Excerpt = ""
	}
	return problems
}
