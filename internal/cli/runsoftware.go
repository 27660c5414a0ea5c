package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/software"
	"github.com/weir-ml/weir/internal/humanize"
)

// fewPackages are listed without --packages.
const fewPackages = 8

// printSoftware shows the interpreters and packages of a run, once for all steps that share them.
func printSoftware(w io.Writer, run *weirv1.Run, allPackages bool) {
	var distinct []*weirv1.Software
	steps := make(map[string][]string) // by digest
	for _, step := range run.GetSteps() {
		s := step.GetSoftware()
		if s.GetPython() == "" {
			continue
		}
		if steps[s.GetDigest()] == nil {
			distinct = append(distinct, s)
		}
		steps[s.GetDigest()] = append(steps[s.GetDigest()], step.GetName())
	}
	for _, s := range distinct {
		fmt.Fprintf(w, "python    %s (%s) with %s, in %s\n", oneLine(s.GetPython()), oneLine(s.GetExecutable()),
			humanize.Amount(int(s.GetPackageCount()), "package"), strings.Join(steps[s.GetDigest()], ", "))
		if !allPackages && len(s.GetPackages()) > fewPackages {
			fmt.Fprintf(w, "          'weir run show %d --packages' lists their versions\n", run.GetNumber())
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(s.GetPackages())) {
			fmt.Fprintf(w, "          %s %s\n", oneLine(name), oneLine(s.GetPackages()[name]))
		}
	}
}

// softwareWarning returns why the software of a step is not fully known, or "".
func softwareWarning(step *weirv1.Step) string {
	s := step.GetSoftware()
	var editable []string
	for _, name := range slices.Sorted(maps.Keys(s.GetPackages())) {
		if strings.HasSuffix(s.GetPackages()[name], software.Editable) {
			editable = append(editable, name)
		}
	}
	switch {
	case s.GetProblem() != "":
		return "the step cache does not apply, because the installed software could not be recorded: " + s.GetProblem()
	case s.GetMixed():
		return "the tasks had different software installed, so the result is not cached; only the first task's software is shown"
	case step.GetReusedFrom() != "" && len(editable) > 0:
		return fmt.Sprintf("the result is cached, and the cache does not detect changes in editable packages (%s); submit with --fresh if you changed them",
			strings.Join(editable, ", "))
	}
	return ""
}
