package runs

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/cmd/weir/internal/filediff"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
)

// maxListedFiles bounds the rows for the files of one output that differ but have no tensors.
const maxListedFiles = 20

// fileResults compares the output files of a step of the second run with those of the first. It downloads only the outputs
// whose digests differ.
func fileResults(ctx context.Context, client weirv1.ControlClient, prefix string, runs [2]*weirv1.Run, step *weirv1.Step) (results []result, err error) {
	before := runview.Step(runs[0], step.GetName())
	mustMatch := step.GetReproducible() || workflow.TraitsOf(step.GetOperator()).Trains
	for _, key := range slices.Sorted(maps.Keys(step.GetOutputs())) {
		name := step.GetName() + "." + key
		first, second := digestOfFile(before.GetOutputs()[key]), digestOfFile(step.GetOutputs()[key])
		if first == "" || second == "" {
			continue
		}
		if first == second {
			results = append(results, result{name: prefix + name, first: output.ShortDigest(first), second: output.ShortDigest(second)})
			continue
		}
		var summaries [2]filediff.Summary
		for i, run := range runs {
			if summaries[i], err = summarizeOutput(ctx, client, run, name); err != nil {
				return nil, fmt.Errorf("compare %s of run %d: %w", name, run.GetNumber(), err)
			}
		}
		results = append(results, differingFiles(prefix+name, summaries, mustMatch)...)
	}
	return results, nil
}

// digestOfFile returns the digest of an output, or "" if it is not a file or a directory.
func digestOfFile(value string) string {
	var file cas.File
	if json.Unmarshal([]byte(value), &file) != nil || file.Name == "" {
		return ""
	}
	return file.Digest
}

func summarizeOutput(ctx context.Context, client weirv1.ControlClient, run *weirv1.Run, name string) (filediff.Summary, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	file, content, err := transfer.OpenDownload(ctx, client, &weirv1.ReadFileRequest{Run: run.GetId(), Output: name})
	if err != nil {
		return nil, err
	}
	return filediff.Summarize(content, file.GetFolder())
}

// differingFiles returns a result for each file of an output that differs, and one for the rest. Only tensors count as a
// difference, and only if they must match.
func differingFiles(name string, summaries [2]filediff.Summary, mustMatch bool) (results []result) {
	const onlyListed = "other bytes (only listed)"
	differences, same := filediff.Compare(summaries[0], summaries[1])
	listed := 0
	for _, d := range differences {
		r := result{name: path.Join(name, d.Path), first: output.ShortDigest(d.Digests[0]), second: output.ShortDigest(d.Digests[1])}
		switch d.Kind {
		case filediff.Tensors:
			tensors := output.OneLine(d.Tensors[0])
			if len(d.Tensors) > 1 {
				tensors += " and " + humanize.Amount(len(d.Tensors)-1, "other tensor")
			}
			r.differs, r.verdict = mustMatch, "DIFFERENT: "+tensors
			if !mustMatch {
				r.verdict = "other values (only listed without 'reproducible: true'): " + tensors
			}
		case filediff.Metadata:
			r.verdict = "same tensors"
		case filediff.Unreadable:
			r.exemption = "its bytes differ, and its tensors cannot be read: " + output.OneLine(d.Err.Error())
		case filediff.Bytes:
			listed++
			if listed > maxListedFiles {
				continue
			}
			r.verdict = onlyListed
		}
		results = append(results, r)
	}
	if listed > maxListedFiles {
		results = append(results, result{name: name + ": " + humanize.Amount(listed-maxListedFiles, "more file"), verdict: onlyListed})
	}
	if same > 0 {
		results = append(results, result{name: name + ": " + humanize.Amount(same, "file")})
	}
	return results
}
