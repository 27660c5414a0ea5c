package workflow

import "strings"

// Gather reads the workflow files that a spec names as operators, those that these name, and the scripts for Slurm, as
// Options.Workflows takes them. read gets paths from the folder of the spec. What it cannot read is left out: Compile says where the spec names it.
func Gather(source string, read func(path string) (string, error)) map[string]string {
	texts := make(map[string]string)
	gather("", source, texts, read)
	return texts
}

func gather(from, source string, texts map[string]string, read func(path string) (string, error)) {
	root := parseDocument(newProblems("", source))
	for _, name := range namedFiles(root.get("steps")) {
		key := beside(from, name)
		if _, known := texts[key]; known || len(texts) == maxSteps {
			continue
		}
		if text, err := read(key); err == nil {
			texts[key] = text
			gather(key, text, texts, read)
		}
	}
	for _, name := range namedScripts(root.get("steps")) {
		if key := beside(from, name); len(texts) < maxSteps {
			if text, err := read(key); err == nil {
				texts[key] = text
			}
		}
	}
}

// namedFiles returns the operators of steps that are files.
func namedFiles(steps *node) (names []string) {
	if steps == nil {
		return nil
	}
	for _, f := range steps.fields {
		if operator := f.value.get("operator"); operator != nil && operator.form == formText {
			if name := operator.value.(string); isWorkflow(name) && !isRegistered(name) {
				names = append(names, name)
			}
		}
		names = append(names, namedFiles(f.value.get("steps"))...)
	}
	return names
}

// isRegistered reports whether an operator is the name of a registered workflow, such as train@3, and not of a file.
func isRegistered(operator string) bool {
	return strings.Contains(operator, "@") && !strings.ContainsAny(operator, "/") && !strings.HasSuffix(operator, ".yaml") && !strings.HasSuffix(operator, ".yml")
}
