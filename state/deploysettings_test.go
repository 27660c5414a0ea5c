package state_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
)

// stepDeploying returns a deploy step for a version of the model price. extra holds further JSON settings, each
// preceded by a comma.
func stepDeploying(version int, extra string) *weirv1.Step {
	config := edit.First(deployVersion(version, extra).Config, `,"replicas":1`, "")
	return &weirv1.Step{Name: "deploy", Operator: "deploy", Config: config}
}

// requestDeploying returns the entry that a leader proposes for the same settings in a request.
func requestDeploying(d *weirv1.Deployment, version int, more string) *weirv1.Entry {
	config := stepDeploying(version, more).Config
	keep := `"` + strings.Join(workflow.UnnamedSettings(config), `","`) + `"`
	return deployEntry(d.Digest, &weirv1.Deploying{Config: strings.TrimSuffix(config, "}") + `,"keep":[` + keep + "]}", Secret: []byte("s")})
}

func shownSettings(d *weirv1.Deployment) map[string]string {
	replicas := fmt.Sprint(d.Replicas)
	if d.MostReplicas > d.LeastReplicas {
		replicas = fmt.Sprintf("%d..%d", d.LeastReplicas, d.MostReplicas)
	}
	return map[string]string{"replicas": replicas, "log": fmt.Sprint(d.Settings.Log), "slices": fmt.Sprint(d.Settings.Measures.GetSlices())}
}

// The reference is a map in which only the named settings are assigned.
func TestOnlyNamedSettingsChangeAndEachChangeIsRecorded(t *testing.T) {
	options := []struct{ name, json, shown string }{
		{"replicas", "0", "0"},
		{"replicas", "2", "2"},
		{"replicas", `"2..4"`, "2..4"},
		{"log", "0", "0"},
		{"log", "0.5", "0.5"},
		{"slices", "[]", "[]"},
		{"slices", `["city"]`, "[city]"},
	}
	for seed := range uint64(20) {
		r, l := rand.New(rand.NewPCG(seed, 0)), priceCluster(t)
		d := l.want(t, "1")
		want := shownSettings(d)
		for i := range 15 {
			version, extra, change := 1+(int(d.Version)+r.IntN(2))%3, "", ""
			if r.IntN(2) == 0 {
				o := options[r.IntN(len(options))]
				extra = fmt.Sprintf(",%q:%s", o.name, o.json)
				if want[o.name] != o.shown {
					change = fmt.Sprintf("%s %s -> %s", o.name, want[o.name], o.shown)
				}
				want[o.name] = o.shown
			}
			rollout, byStep, id, first := r.IntN(2) == 0, r.IntN(2) == 0, fmt.Sprint("D", i), l.index+1
			if rollout {
				extra += `,"traffic":0.1`
			}
			if byStep {
				entry := submit(id, stepDeploying(version, extra)) // Only its number deploys a version that was rolled back.
				entry.GetSubmit().Names = []*weirv1.NameUse{{Kind: "model", Name: "price", Version: uint64(version), Written: fmt.Sprint("price@", version)}}
				l.mustApply(t, entry)
			} else {
				l.mustApply(t, requestDeploying(d, version, extra))
			}
			l.serve(t, uint64(version))
			if rollBack := r.IntN(3) == 0; rollBack {
				l.mustApply(t, deploymentAction(rollback, nil))
				l.serve(t, d.Version)
				version = int(d.Version)
			} else if rollout {
				l.mustApply(t, deploymentAction(promote, nil))
				l.serve(t, uint64(version))
			}
			d = l.want(t, fmt.Sprint(version))
			recorded := ""
			for _, note := range d.Notes {
				if note.What == "settings" && note.Change >= first {
					recorded += note.Text
				}
			}
			if got := shownSettings(d); fmt.Sprint(got) != fmt.Sprint(want) || recorded != change {
				t.Fatalf("seed %d, deploy %d with %q: settings %v, recorded %q; want %v, %q", seed, i, extra, got, recorded, want, change)
			}
			if byStep && change != "" && !strings.Contains(l.run(t, id).Steps[0].Outputs["notes"], strings.Fields(change)[0]) {
				t.Fatalf("seed %d, deploy %d: the step does not report %q", seed, i, change)
			}
		}
	}
}

func TestDriftSettingsStayUntilReplaced(t *testing.T) {
	l := priceCluster(t)
	for i, c := range []struct{ more, want string }{
		{`,"drift":{"thresholds":{"age":0.3},"mute":["zip"]}`, "{thresholds: {age: 0.3}, mute: [zip]}"},
		{"", "{thresholds: {age: 0.3}, mute: [zip]}"},
		{`,"drift":{}`, "{}"},
	} {
		version := 2 + i%2
		l.mustApply(t, submit(fmt.Sprint("D", i), stepDeploying(version, c.more)))
		l.serve(t, uint64(version))
		if got := workflow.DescribeDrift(l.want(t, fmt.Sprint(version)).Settings.Drift); got != c.want {
			t.Errorf("deploy %d: got %s, want %s", i, got, c.want)
		}
	}
}

func TestFormat5ResetsUnnamedSettings(t *testing.T) {
	l := newLog()
	l.format = 5
	l.mustApply(t, nodeJoined("n1"))
	for i, more := range []string{`,"replicas":2,"log":1`, ""} {
		l.mustApply(t, submit(fmt.Sprint("D", i), stepDeploying(i+1, more)))
		l.serve(t, uint64(i+1))
	}
	if d := l.want(t, "2"); d.Replicas != 1 || d.Settings.Log != 0 || len(d.Notes) != 2 {
		t.Errorf("%v", d)
	}
}

func TestExportUnderItsOwnNameOnlyMovesTheAlias(t *testing.T) {
	const exported = `{"name":"price","version":1,"prefix":"models/price/1","digest":"d1"}`
	for _, c := range []struct {
		format uint32
		alias  string
		want   uint64
	}{{6, "champion", 1}, {6, "", 2}, {5, "champion", 2}} {
		l := newLog()
		l.format = c.format
		l.mustApply(t, nodeJoined("n1"))
		reexport := exportStep()
		reexport.Config = fmt.Sprintf(`{"model":%s,"name":"price","alias":%q}`, exported, c.alias)
		reexport.Config = strings.ReplaceAll(reexport.Config, `,"alias":""`, "")
		for i, step := range []*weirv1.Step{exportStep(), reexport} {
			l.mustApply(t, submit(fmt.Sprint("R", i), step))
			ids := l.start(t)
			l.mustApply(t, outputs(ids[len(ids)-1], map[string]string{"model": exported}))
		}
		m := stateview.ServedModel(l.Machine, "price")
		output := l.run(t, "R1").Steps[0].Outputs["model"]
		if len(m.Versions) != int(c.want) || (c.alias != "" && m.Aliases[c.alias] != c.want) || !strings.Contains(output, fmt.Sprintf(`"version":%d`, c.want)) {
			t.Errorf("%+v: model %v, output %s", c, m, output)
		}
	}
}

// The stored settings of a follower are text in the state, which a log from before notifications must reproduce.
func TestFollowerStoresItsSettingsAsBefore(t *testing.T) {
	l := priceCluster(t)
	alias := &weirv1.SetAliasRequest{Kind: "model", Name: "price", Alias: "champion", Version: 2}
	l.mustApply(t, &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: alias}})
	step := stepDeploying(2, `,"follow":true,"change_inputs":true`)
	entry := submit("D", step)
	entry.GetSubmit().Names = []*weirv1.NameUse{{Kind: "model", Name: "price", Version: 2, Written: "price@champion"}}
	l.mustApply(t, entry)
	l.serve(t, 2)
	if got, want := l.want(t, "2").Settings.Config, `"keep":["replicas","log","metrics","slices","keep_columns","labels"]`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
