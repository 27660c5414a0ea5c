package workflow

import (
	"slices"
	"strings"
	"testing"
)

const flowersSpec = `apiVersion: weir/v1
kind: Workflow
name: flowers
inputs:
  data: {type: file, default: flowers.csv.gz}
  epochs: {type: integer, default: 5}
  rate: {type: number, default: 0.1}
steps:
  split:
    operator: split
    with:
      data: ${inputs.data}
      label: kid
      ignore: [length, widht]
      categories: [place, "place * hour(tiem)"]
  train:
    operator: train
    with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: "${inputs.rate}"}}
`

func TestCheckColumns(t *testing.T) {
	w, err := Compile("flowers.yaml", flowersSpec, Options{})
	if err != nil {
		t.Fatal(err)
	}
	header := []string{"kind", "length", "width", "place", "time"}
	var requested []string
	err = w.CheckColumns(func(file string) []string { requested = append(requested, file); return header })
	if err == nil || !slices.Equal(requested, []string{"flowers.csv.gz"}) {
		t.Fatalf("got %v after reading the columns of %v", err, requested)
	}
	for _, want := range []string{
		`flowers.yaml:13:14: flowers.csv.gz has no column "kid" (did you mean "kind"?)`,
		`flowers.yaml:14:24: flowers.csv.gz has no column "widht" (did you mean "width"?)`,
		`flowers.yaml:15:27: flowers.csv.gz has no column "tiem" (did you mean "time"?)`,
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v lacks %s", err, want)
		}
	}
	if n := len(err.(Problems)); n != 3 {
		t.Errorf("%d problems: %v", n, err)
	}
	if err := w.CheckColumns(func(string) []string { return nil }); err != nil {
		t.Errorf("without a header: %v", err)
	}
}

func TestWarnings(t *testing.T) {
	w, err := Compile("flowers.yaml", flowersSpec, Options{})
	if err != nil {
		t.Fatal(err)
	}
	found := w.Warnings()
	if len(found) != 1 || found[0].Line != 6 || !strings.Contains(found[0].Message, "input epochs is never used") {
		t.Errorf("got %v", found)
	}
}

// A loop must not maximize a metric for which lower is better, or vice versa.
func TestBestThatSelectsTheWorstRunIsRefused(t *testing.T) {
	for best, isRefused := range map[string]bool{
		"highest evaluate.accuracy": false, "lowest evaluate.accuracy": true,
		"highest evaluate.log_loss": true, "lowest evaluate.log_loss": false,
		"highest train.score": true, "lowest train.score": false,
		"highest ranked.score": false, "lowest ranked.score": true,
	} {
		_, err := Compile("spec.yaml", `apiVersion: weir/v1
kind: Workflow
name: x
inputs: {raw: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.raw}", label: y, validation: 0.1}}
  trial:
    each: {rate: [0.1, 0.2]}
    best: `+best+`
    steps:
      train: {operator: train, with: {data: "${steps.split.train}", validation: "${steps.split.validation}", optimizer: {name: sgd, rate: "${each.rate}"}}}
      ranked: {operator: train, with: {data: "${steps.split.train}", validation: "${steps.split.validation}", score: auc, optimizer: {name: sgd, rate: "${each.rate}"}}}
      evaluate: {operator: evaluate, with: {data: "${steps.split.test}", model: "${steps.train.model}"}}
`, Options{})
		if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "would select the worst run")) {
			t.Errorf("best: %s: got %v", best, err)
		}
	}
}

func TestCheckColumnsOfFormulas(t *testing.T) {
	w, err := Compile("rides.yaml", `apiVersion: weir/v1
kind: Workflow
name: rides
inputs:
  rides: {type: file, default: rides.csv}
  zones: {type: file, default: zones.csv}
steps:
  check:
    operator: check
    with:
      data: ${inputs.rides}
      expect: [count() > 10, distnce > 0]
  features:
    operator: transform
    with:
      data: ${inputs.rides}
      join: [{data: "${inputs.zones}", on: zone}]
      new: {far: distance > 10, pays: tipp > 0}
      where: far and borough != "Hills"
      unique: [idd]
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	header := map[string][]string{"rides.csv": {"id", "zone", "distance", "tip"}, "zones.csv": {"zone", "borough"}}
	err = w.CheckColumns(func(file string) []string { return header[file] })
	if err == nil || len(err.(Problems)) != 3 {
		t.Fatalf("want 3 problems, got %v", err)
	}
	for _, want := range []string{
		`rides.yaml:12:30: rides.csv has no column "distnce" (did you mean "distance"?)`,
		`rides.yaml:18:39: rides.csv has no column "tipp" (did you mean "tip"?)`,
		`rides.yaml:20:16: rides.csv has no column "idd" (did you mean "id"?)`,
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v lacks %s", err, want)
		}
	}
}
