package summary

import (
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// softwareRows returns rows for the versions of Python and of each package. Runs that recorded no software have empty
// values, which do not count as a difference. If a run's steps used different versions, all are listed.
func softwareRows(runs []*weirv1.Run, all bool) []row {
	versions := make([]map[string]string, len(runs))
	for i, run := range runs {
		versions[i] = versionsOf(run)
	}
	lined := rows(versions, func(v map[string]string) map[string]string { return v }, func(version string) string { return version })
	return slices.DeleteFunc(lined, func(r row) bool {
		known := row{name: r.name}
		for i, value := range r.values {
			if r.name == pythonRow && value != "" || r.name != pythonRow && hasPackages(runs[i]) {
				known.values = append(known.values, value)
			}
		}
		return !all && !known.differs()
	})
}

const pythonRow = "Python"

// hasPackages reports whether the packages of a run are known.
func hasPackages(run *weirv1.Run) bool {
	return slices.ContainsFunc(run.GetSteps(), func(step *weirv1.Step) bool {
		s := step.GetSoftware()
		return s.GetPython() != "" && len(s.GetPackages()) == int(s.GetPackageCount())
	})
}

func versionsOf(run *weirv1.Run) map[string]string {
	found := make(map[string][]string)
	for _, step := range run.GetSteps() {
		if python := step.GetSoftware().GetPython(); python != "" {
			found[pythonRow] = append(found[pythonRow], python)
		}
		for name, version := range step.GetSoftware().GetPackages() {
			found["package "+name] = append(found["package "+name], version)
		}
	}
	versions := make(map[string]string, len(found))
	for name := range found {
		slices.Sort(found[name])
		versions[name] = strings.Join(slices.Compact(found[name]), ", ")
	}
	return versions
}
