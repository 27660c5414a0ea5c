package e2e

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
)

const clicksSpec = `
apiVersion: weir/v1
kind: Workflow
name: daily
inputs:
  logs: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.logs}", label: click, categories: [item], ignore: [buy]}}
  train:
    operator: train
    with: {data: "${steps.split.train}", from: clicks@champion or none, optimizer: {name: adagrad, learning_rate: 0.2}, epochs: 1, batch: 25}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks, alias: champion}}
  deploy: {operator: deploy, with: {model: "${steps.export.model}"}}
`

// clickSite is a cluster with the click logs and the client of a website.
type clickSite struct {
	*cluster
	app churnApp
	dir string
}

func newClickSite(t *testing.T) *clickSite {
	s := &clickSite{cluster: newCluster(t), app: churnApp{random: rand.New(rand.NewPCG(1, 2))}, dir: t.TempDir()}
	s.write(t, "daily.yaml", clicksSpec)
	s.mustSucceed(t, filepath.Join(s.dir, "daily.yaml"), "-p", "logs="+s.writeDay(t, "logs", 1, 1))
	s.app.gateway = regexp.MustCompile(`http://127\.0\.0\.1:\d+`).FindString(s.outputOrFail(t, "deployment", "ls"))
	return s
}

func (s *clickSite) write(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

// impression draws the values of views, price and item, and the label. About 15% are clicks, whatever the views.
func (s *clickSite) impression() (values []any, click int) {
	item, price := s.app.random.IntN(10), s.app.random.NormFloat64()
	if s.app.random.Float64() < 1/(1+math.Exp(3-price-1.5*float64(item%2))) {
		click = 1
	}
	return []any{s.app.random.IntN(6000), price, fmt.Sprint("i", item)}, click
}

// writeDay adds a day to a directory, which it returns. Only one click in keep is logged as a click.
func (s *clickSite) writeDay(t *testing.T, dir string, day, keep int) string {
	lines := []string{"views,price,item,click,buy"}
	for i := range 10_000 {
		values, click := s.impression()
		if i%keep != 0 {
			click = 0
		}
		lines = append(lines, fmt.Sprintf("%d,%.6f,%s,%d,0", values[0], values[1], values[2], click))
	}
	return filepath.Dir(s.write(t, fmt.Sprintf("%s/%d.csv", dir, day), strings.Join(lines, "\n")))
}

// predict returns the version that responded to a V1 request, and its probability of a click.
func (s *clickSite) predict(t *testing.T, model string, instance any) (version string, probability float64) {
	t.Helper()
	var response struct {
		Predictions []struct{ Probabilities [2]float64 }
	}
	header := s.app.post(t, "/v1/models/"+model+":predict", "", map[string]any{"instances": []any{instance}}, &response)
	return header.Get("Weir-Version"), response.Predictions[0].Probabilities[1]
}

// The second day ignores the first column. Clients keep sending it, by name or by position.
func TestCanaryDropsAnInput(t *testing.T) {
	t.Parallel()
	s := newClickSite(t)
	spec := filepath.Join(s.dir, "daily.yaml")
	named := map[string]any{"views": 5000, "price": 0.5, "item": "i1"}
	expect := func(versions ...string) {
		t.Helper()
		for _, version := range versions {
			_, want := s.predict(t, "clicks/versions/"+version, named)
			for _, instance := range []any{named, []any{5000, 0.5, "i1"}, map[string]any{"features": []any{5000, 0.5}, "item": "i1"}} {
				responder, got := "", 0.0
				for attempt := 0; responder != version && attempt < 100; attempt++ {
					responder, got = s.predict(t, "clicks", instance)
				}
				if responder != version || got != want {
					t.Errorf("%v: version %s predicts %g, want %g from version %s", instance, responder, got, want, version)
				}
			}
		}
	}
	s.mustSucceed(t, spec, "-p", "logs="+s.writeDay(t, "logs", 2, 1), "--set", "split.ignore=[buy, views]", "--set", "deploy.canary={steps: [0.5]}")
	expect("1", "2")
	s.outputOrFail(t, "deployment", "promote", "clicks")
	expect("2")
	s.mustSucceed(t, spec, "-p", "logs="+s.writeDay(t, "logs", 3, 1), "--set", "split.ignore=[buy, views]")
	expect("3")
	s.outputOrFail(t, "predict", "clicks", "5000,0.5,i1")
	if r := s.weir(t, "predict", "clicks", "0.5,i1"); r.code == 0 {
		t.Errorf("a record without the dropped position is accepted: %s", r.stdout)
	}

	s.outputOrFail(t, "deploy", "clicks@1", "--name", "plain")
	s.outputOrFail(t, "deploy", "clicks@2", "--name", "plain")
	_, want := s.predict(t, "clicks/versions/2", named)
	if _, got := s.predict(t, "plain", []any{5000, 0.5, "i1"}); got != want {
		t.Errorf("after a deploy without a rollout: got %g, want %g", got, want)
	}
	s.outputOrFail(t, "deploy", "clicks@2", "--name", "plain", "--change-inputs")
	if _, got := s.predict(t, "plain", []any{0.5, "i1"}); got != want {
		t.Errorf("after --change-inputs: got %g, want %g", got, want)
	}
}

const calibrationSpec = `
apiVersion: weir/v1
kind: Workflow
name: lost-clicks
inputs:
  logs: {type: file}
  exam: {type: file}
steps:
  split: {operator: split, with: {data: "${inputs.logs}", label: click, categories: [item], ignore: [buy]}}
  train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: adagrad, learning_rate: 0.2}, epochs: 1, batch: 25}}
  evaluate: {operator: evaluate, with: {data: "${inputs.exam}", model: "${steps.train.model}", importance: false}}
  first: {operator: compare, with: {data: "${inputs.exam}", model: "${steps.train.model}", calibration: 0.2}}
  strict: {operator: compare, with: {data: "${inputs.exam}", model: "${steps.train.model}", against: clicks@1, metric: auc, tolerance: 0.1, calibration: 0.2}}
  loose: {operator: compare, with: {data: "${inputs.exam}", model: "${steps.train.model}", against: clicks@1, metric: auc, tolerance: 0.1, calibration: 0.9}}
  export: {operator: export, with: {model: "${steps.train.model}", name: clicks}}
  deploy:
    operator: deploy
    with: {model: "${steps.export.model}", below_baseline: true, canary: {steps: [0.5], pause: 11s, window: 10s, slower: 0, calibration: 0.2}}
`

// The second version was trained on logs that lost two thirds of their clicks. It still ranks well.
func TestCalibrationStopsAComparisonAndACanary(t *testing.T) {
	t.Parallel()
	s := newClickSite(t)
	run := s.mustSucceed(t, s.write(t, "lost.yaml", calibrationSpec), "-p", "logs="+s.writeDay(t, "lost", 2, 3), "-p", "exam="+s.writeDay(t, "exam", 3, 1))
	var want float64
	run.step(t, "evaluate").output(t, "calibration", &want)
	for name, wantBetter := range map[string]bool{"first": false, "strict": false, "loose": true} {
		var better bool
		var calibration float64
		run.step(t, name).output(t, "better", &better)
		run.step(t, name).output(t, "calibration", &calibration)
		if better != wantBetter || calibration != want {
			t.Errorf("%s: better is %t with a calibration of %g; evaluate reports %g", name, better, calibration, want)
		}
	}
	if report := s.outputOrFail(t, "run", "show", "last"); !strings.Contains(report, "outside the limit of 0.8 to 1.2") {
		t.Errorf("the run does not give the reason:\n%s", report)
	}

	for request := range 200 {
		id, instances, labels := fmt.Sprint("page-", request), [][]any{}, []int{}
		for range 50 {
			values, click := s.impression()
			instances, labels = append(instances, values), append(labels, click)
		}
		s.app.post(t, "/v1/models/clicks:predict", id, map[string]any{"id": id, "instances": instances}, new(struct{}))
		s.app.post(t, "/v2/models/clicks/feedback", "", map[string]any{"id": id, "labels": labels}, new(struct{}))
	}
	// Labels count half a minute after their window. The table of both versions appears earlier.
	const table = `(?s)SAME PERIOD.*\nlog loss +0\.\d+ +0\.\d+\ncalibration of 1 +[01]\.\d+ +0\.[2-5]`
	// The status shows the verdict before the leader has acted on it.
	for _, pattern := range []string{table, `Miscalibrated: the candidate's calibration is 0\.[2-5]`, `^clicks is serving version 1\.`} {
		for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(time.Second) {
			status := s.outputOrFail(t, "deployment", "show", "clicks")
			if regexp.MustCompile(pattern).MatchString(status) {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("the status lacks %s:\n%s", pattern, status)
			}
		}
	}
}
