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
	root := parseDocument(newReporter("", source))
	for _, name := range workflowFiles(root.get("steps")) {
		key := resolvePath(from, name)
		if _, known := sources[key]; known || len(sources) == maxSteps {
			continue
		}
		if text, err := read(key); err == nil {
			sources[key] = text
			gather(key, text, sources, read)
		}
	}
	for _, name := range scriptFiles(root.get("steps")) {
		if key := resolvePath(from, name); len(sources) < maxSteps {
			if text, err := read(key); err == nil {
				sources[key] = text
			}
		}
	}
}

// workflowFiles returns the workflow files that steps use as operators.
func workflowFiles(steps *node) (names []string) {
	if steps == nil {
		return nil
	}
	for _, f := range steps.fields {
		if op := f.value.get("operator"); op != nil && op.form == formString {
			if name := op.value.(string); isWorkflow(name) && !isRegistered(name) {
				names = append(names, name)
			}
		}
		names = append(names, workflowFiles(f.value.get("steps"))...)
	}
	return names
}

// isRegistered reports whether an operator names a registered workflow, such as train@3, rather than a file.
func isRegistered(op string) bool {
	return strings.Contains(op, "@") && !strings.ContainsAny(op, "/") && !strings.HasSuffix(op, ".yaml") && !strings.HasSuffix(op, ".yml")
}
