package workflow

import (
	"encoding/json"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/internal/expression"
	"github.com/weir-ml/weir/workflow/internal/operator"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// TableName returns the file name in the setting "to", and whether the setting is the URL of an object in a bucket.
func TableName(to string) (name string, isURL bool) { return operator.TableName(to) }

// CheckTo returns an error unless a table can be written under a value of the setting "to".
func CheckTo(to string) error { return operator.CheckTo(to) }

// tableTarget returns the setting "to" of a step that writes a table, or "". The value may contain references until the
// step is queued.
func tableTarget(step *weirv1.Step) string {
	var config struct{ To string }
	if TraitsOf(step.Operator).WritesTable {
		_ = json.Unmarshal([]byte(step.Config), &config) // Other settings do not matter.
	}
	return config.To
}

// writesBucket reports whether a step is known to write its table to a bucket, which is a side effect.
func writesBucket(step *weirv1.Step) bool {
	_, isURL := TableName(tableTarget(step))
	return isURL
}

// checkBucketTarget checks a step that writes its table to a bucket, as far as the URL is known.
func (c *compiler) checkBucketTarget(step *weirv1.Step, f syntax.Field) {
	to, n := tableTarget(step), f.Value.Get("with").Get("to")
	found, _ := expression.References(to) // The checker has already reported any malformed reference.
	isURL := writesBucket(step)
	if isURL || (len(found) > 0 && found[0].Start == 0 && found[0].Path[0] != "run") {
		c.numBucketWriters++
	}
	if !isURL || n == nil {
		return
	}
	written, _ := expression.References(n.Text)
	varies := slices.ContainsFunc(written, func(r expression.Reference) bool { return r.Path[0] != "inputs" })
	for scope := c; scope != nil && !varies && step.When == ""; scope = scope.outer {
		if len(scope.loopVars) > 0 {
			c.Report(n.At, "every run of the loop would replace the same object; add the loop's variables to the URL, as in s3://BUCKET/part-${each}.parquet")
			return
		}
	}
	if url, ok := exampleURL(to, found); ok && c.Buckets != nil {
		if err := c.Buckets(url); err != nil {
			c.Report(n.At, "%v", err)
		}
	}
}

// exampleURL takes a URL with references, and returns an example URL that is covered by the same grants as every URL that
// the original can resolve to. It returns false if the values of the references could affect which grants apply. That is
// the case for a reference in the bucket or in the options, or one that selects a directory other than the run's own.
func exampleURL(to string, found []expression.Reference) (string, bool) {
	for _, r := range found {
		before := to[:r.Start]
		after, _, _ := strings.Cut(to[r.End:], "?")
		if strings.Count(before, "/") < 3 || strings.Contains(before, "?") || (r.Path[0] != "run" && (after == "" || strings.Contains(after, "/"))) {
			return "", false
		}
	}
	if len(found) > 0 {
		_, options, _ := strings.Cut(to, "?")
		to = strings.TrimSuffix(to[:found[0].Start]+"...?"+options, "?")
	}
	return expression.Unescape(to), true
}
