package fork_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/job/fork"
)

func TestAffecting(t *testing.T) {
	const plain = `{"mode": "sync", "epochs": 2, "batch": 4, "workers": 1, "non_finite": "fail", "optimizer": {"name": "sgd", "rate": 0.1}}`
	with := func(settings string) string { return edit.First(plain, `"batch"`, settings+`, "batch"`) }
	schedule := func(fields string) string { return edit.First(plain, `0.1}`, `0.1, "schedule": {`+fields+`}}`) }
	longer := func(settings string) string { return edit.First(settings, `"epochs": 2`, `"epochs": 3`) }
	skipping, cosine := edit.First(plain, "fail", "skip"), schedule(`"name": "cosine"`)
	for name, test := range map[string]struct{ before, now, want string }{
		"more workers":               {plain, edit.First(plain, `"workers": 1`, `"workers": 2`), ""},
		"skip from now on":           {plain, skipping, ""},
		"fail, after possible skips": {skipping, plain, "non_finite"},
		"longer":                     {plain, longer(plain), ""},
		"shorter":                    {longer(plain), plain, "epochs"},
		"longer under a cosine":      {cosine, longer(cosine), "epochs"},
		"longer with validation":     {with(`"validation": {}`), longer(with(`"validation": {}`)), "epochs"},
		"a later decay":              {plain, schedule(`"name": "step", "steps": 100`), ""},
		"an earlier decay":           {plain, schedule(`"name": "step", "steps": 99`), "optimizer"},
		"another rate":               {plain, edit.First(plain, "0.1", "0.2"), "optimizer"},
		"new clipping":               {plain, with(`"clip_norm": 1`), "clip_norm"},
		"a default of a release":     {plain, with(`"codec": "none", "model_parallel": {"shards": 1}`), ""},
		"more patience":              {with(`"patience": 2`), with(`"patience": 5`), ""},
		"a later stop":               {with(`"stop_after": 100`), with(`"stop_after": 200`), ""},
		"an earlier stop":            {plain, with(`"stop_after": 50`), "stop_after"},
	} {
		if got := strings.Join(fork.Affecting(8, 5, "train", test.before, test.now, 100), " "); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestRetryWithOtherShards(t *testing.T) {
	const (
		plain    = `"codec": "none"`
		module   = plain + `, "model": {"class": "net:Net"}`
		clipped  = plain + `, "clip_norm": 1`
		one      = `"shards": 1`
		two      = `"shards": 2, "split": "layers"`
		four     = `"shards": 4, "split": "layers"`
		pipeline = `"shards": 2, "split": "pipeline", "micro_batches": 4`
	)
	job := func(settings, parallel string) string {
		return `{` + settings + `, "model_parallel": {` + parallel + `}}`
	}
	for name, test := range map[string]struct {
		settings, before, now string
		resumes               bool
	}{
		"more shards":               {plain, two, four, true},
		"a first split of layers":   {plain, one, pipeline, true},
		"a first split of a module": {module, one, pipeline, false},
		"a pipeline of one shard":   {module, one + `, "split": "pipeline"`, pipeline, true},
		"other micro-batches":       {module, pipeline, edit.First(pipeline, "4", "8"), false},
		"int8":                      {`"codec": "int8"`, two, four, false},
		"clipping in shards":        {clipped, two, four, true},
		"clipping without shards":   {clipped, one, two, false},
		"clipping in a fork's past": {plain + `, "fork": {"earlier": [{"until": 5, "clip_norm": 1}]}`, one, two, false},
	} {
		changed := fork.Affecting(9, 6, "train", job(test.settings, test.before), job(test.settings, test.now), 100)
		if resumes := len(changed) == 0; resumes != test.resumes {
			t.Errorf("%s: the affecting settings are %q", name, changed)
		}
	}
	before, now := job(plain, two), job(plain, four)
	if len(fork.Affecting(8, 6, "train", before, now, 100)) == 0 || len(fork.Affecting(9, 5, "train", before, now, 100)) == 0 {
		t.Error("a released log format or edition resumes with other shards")
	}
}
