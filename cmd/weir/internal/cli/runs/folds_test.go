package runs

import (
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestFoldsAreSummarizedPerCandidate(t *testing.T) {
	children := &weirv1.Children{Loop: true, Wanted: []string{"score.auc", "score.rmse"}}
	for _, run := range [][2]string{
		{`{"fold":1,"units":8}`, "0.7"}, {`{"fold":1,"units":4}`, "0.5"}, {`{"fold":2,"units":8}`, "0.9"}, {`{"fold":2,"units":4}`, ""},
	} {
		children.List = append(children.List, &weirv1.Child{Each: run[0], Outputs: map[string]string{"score.auc": run[1]}})
	}
	var out strings.Builder
	printFolds(&out, &weirv1.Step{Name: "cv", Children: children})
	const want = "cv: mean ± standard deviation over the folds EACH score.auc units 8 0.8 ± 0.14 units 4 0.5 (1 of 2 folds)"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	out.Reset()
	children.List[0].Each = `{"units":8}`
	printFolds(&out, &weirv1.Step{Name: "sweep", Children: children})
	if out.Len() > 0 {
		t.Errorf("a loop without folds printed %q", out.String())
	}
}
