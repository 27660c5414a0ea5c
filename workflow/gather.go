package workflow

import "strings"

// Gather reads the workflow files that a spec references, directly or indirectly, and their Slurm scripts. The result
// is suitable for Options.Workflows. read is called with paths relative to the spec's directory. Unreadable files are
// omitted, and Compile then reports the reference to them.
func Gather(source string, read func(path string) (string, error)) map[string]string {
	sources := make(map[string]string)
	gather("", source, sources, read)
	return sources
}

func gather(from, source string, sources map[string]string, read func(path string) (string, error)) {
	steps := allSteps(parseDocument(newReporter("", source)))
	for _, step := range steps {
		name := step.value.get("operator").stringValue()
		key := resolvePath(from, name)
		if _, known := sources[key]; known || len(sources) == maxSteps || !isWorkflow(name) || isRegistered(name) {
			continue
		}
		if text, err := read(key); err == nil {
			sources[key] = text
			gather(key, text, sources, read)
		}
	}
	for _, step := range steps {
		if script := scriptOf(step.value); script != nil && script.form == formString && len(sources) < maxSteps {
			key := resolvePath(from, script.stringValue())
			if text, err := read(key); err == nil {
				sources[key] = text
			}
		}
	}
}

// isRegistered reports whether an operator names a registered workflow, such as train@3, rather than a file.
func isRegistered(op string) bool {
	return strings.Contains(op, "@") && !strings.ContainsAny(op, "/") && !strings.HasSuffix(op, ".yaml") && !strings.HasSuffix(op, ".yml")
}
