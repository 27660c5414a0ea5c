package worker_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// fakeScript is a training script that implements the protocol of docs/reference/plugins.md. Its gradients depend on the
// values, the step and the replica. failure is the step in which it exits with an error, "nan" to send invalid JSON, or
// "no stop" to ignore the stop field. With "epochs", it has loops of five steps. "uneven" also does, but only replica 0
// runs the last. "interrupted" also does, but is interrupted at the end of the second, unless it has started there. With
// "late:PIPE", replica 3 reads its exit code from a named pipe after the last step.
func fakeScript(failure string) {
	const steps, first, second = 40, 0, 4096
	responses, output, memory := bufio.NewScanner(os.NewFile(3, "")), os.NewFile(4, ""), os.NewFile(5, "")
	lines := json.NewEncoder(output)
	must := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	values := make([]float32, 18)
	for i := range values {
		values[i] = float32(i) / 10
	}
	_, err := memory.WriteAt(raw.Bytes(values), first)
	must(err)
	end, isFirst := steps, true
	if failure == "epochs" || failure == "uneven" || failure == "interrupted" {
		end = 5
	}
	index := func(offset int) map[string]int { return map[string]int{"offset": offset, "bytes": 4 * len(values)} }
	must(lines.Encode(map[string]any{
		"verb": "join", "steps": end, "optimizer": optim.Spec{Name: "adam", Rate: 0.1}, "values": index(first), "gradient": index(second),
		"tensors": []any{map[string]any{"name": "bias", "shape": []int{3}}, map[string]any{"name": "weight", "shape": []int{5, 3}}},
	}))
	rank := float64(os.Getenv("WEIR_RANK")[0])
	for responses.Scan() {
		var a struct{ Version, Stop int }
		must(json.Unmarshal(responses.Bytes(), &a))
		if fmt.Sprint(a.Version) == failure {
			fmt.Fprintln(os.Stderr, "nothing left to learn")
			os.Exit(3)
		}
		if failure == "nan" {
			fmt.Fprintln(output, `{"verb": "step", "records": 1, "loss": NaN}`)
			continue
		}
		if failure == "uneven" && a.Version == steps-5 && rank != '0' {
			return
		}
		if failure == "interrupted" && a.Version == 10 && !isFirst {
			must(os.WriteFile(os.Getenv("WEIR_INTERRUPTED"), nil, 0o600))
			return
		}
		for isFirst = false; end <= a.Version && end < steps; {
			end += 5
			must(lines.Encode(map[string]any{"verb": "extend", "steps": end}))
		}
		if a.Version == steps || (a.Stop > 0 && a.Version == a.Stop && failure != "no stop") {
			if path := os.Getenv("WEIR_OUTPUTS"); path != "" {
				must(os.WriteFile(path, []byte(`{"said": "done"}`), 0o600))
			}
			if pipe, isLate := strings.CutPrefix(failure, "late:"); isLate && rank == '3' {
				code, err := os.ReadFile(pipe)
				must(err)
				os.Exit(int(code[0]))
			}
			return
		}
		_, err := memory.ReadAt(raw.Bytes(values), first)
		must(err)
		for i := range values {
			values[i] -= float32(math.Sin(rank + float64(a.Version*i)))
		}
		_, err = memory.WriteAt(raw.Bytes(values), second)
		must(err)
		request := map[string]any{"verb": "step", "records": 1, "loss": values[0] * values[0]}
		if failure == "no loss" {
			delete(request, "loss")
		}
		must(lines.Encode(request))
	}
}

// newScriptGang returns a gang whose replicas run fakeScript.
func newScriptGang(t *testing.T, arguments ...string) *gang {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	g := newGang(t, workflow.TrainConfig{Replicas: 4, Partitions: 6})
	encoded, err := json.Marshal(workflow.ReplicateConfig{Command: append([]string{self, "loop"}, arguments...), Replicas: 4, Partitions: 6, CheckpointEvery: 7})
	if err != nil {
		t.Fatal(err)
	}
	g.spec.Operator, g.spec.Config, g.spec.Edition = "replicate", string(encoded), uint32(edition.Newest)
	return g
}

func TestScriptsAreDeterministicUnderFaults(t *testing.T) {
	var want result
	for name, injectFault := range map[string]func(g *gang){
		"": func(*gang) {},
		"losses": func(g *gang) {
			<-g.afterCheckpoint(7)
			g.replaceWorker(0)
			<-g.afterCheckpoint(14)
			g.replaceServer(1)
			<-g.afterCheckpoint(21)
			g.replaceWorker(1)
		},
	} {
		for _, form := range []string{"one loop", "epochs", "interrupted"} {
			synctest.Test(t, func(t *testing.T) {
				g := newScriptGang(t, form)
				g.begin(2, 2)
				injectFault(g)
				got := g.wait()
				if g.allOutputs["said"] != `"done"` || got.Versions != "40" || got.Digest == "" {
					t.Errorf("%s, %s: got outputs %v", form, name, g.allOutputs)
				}
				if want.Digest != "" && got != want {
					t.Errorf("%s, %s: got %+v, want %+v", form, name, got, want)
				}
				if g.progress.GetVersion() == 0 || g.progress.GetEpoch() != 0 {
					t.Errorf("%s, %s: got the progress %v, want steps without an epoch", form, name, g.progress)
				}
				want = got
			})
		}
	}
}

func TestScriptWithoutLossHasNoLossMetric(t *testing.T) {
	for form, want := range map[string]bool{"one loop": true, "no loss": false} {
		synctest.Test(t, func(t *testing.T) {
			g := newScriptGang(t, form)
			g.begin(2, 2)
			g.wait()
			stored, err := series.Read(t.Context(), g.store, "01TEST", "train")
			if err != nil {
				t.Fatal(err)
			}
			points, _ := stored.Points(0, 0)
			if got := slices.ContainsFunc(points, func(p series.Point) bool { _, ok := p.Values["loss"]; return ok }); got != want {
				t.Errorf("%s: got the points %v", form, points)
			}
			if norms := stored.Count("gradient_norm"); norms != int(stored.Last()) {
				t.Errorf("%s: %d gradient norms for %d steps", form, norms, stored.Last())
			}
		})
	}
}

func TestHalvingPausesCustomLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newScriptGang(t)
		g.spec.Fraction = 3
		g.begin(2, 2)
		if got := g.wait(); got.Versions != "14" || g.allOutputs["said"] != `"done"` {
			t.Errorf("got outputs %v, want 14 of 40 steps and the script's output", g.allOutputs)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		g := newScriptGang(t, "no stop")
		g.spec.Fraction = 3
		g.begin(1, 1)
		if failure := <-g.failure; !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), "continued after step 14") {
			t.Errorf("got failure %v, want a permanent one for a script that ignores the stop field", failure)
		}
		for _, tk := range g.tasks() {
			tk.kill()
		}
	})
}

func TestScriptFailureIncludesItsOutput(t *testing.T) {
	for fails, want := range map[string]string{
		"12": "failed (exit status 3): nothing left to learn", "nan": `": invalid character 'N'`,
		"uneven": "all replicas must run the same loops",
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newScriptGang(t, fails)
			g.begin(1, 1)
			if failure := <-g.failure; !failure.GetPermanent() || !strings.Contains(failure.GetMessage(), want) {
				t.Errorf("got failure %v, want %q", failure, want)
			}
			for _, tk := range g.tasks() {
				tk.kill()
			}
		})
	}
}
