package operator_test

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/inference/imported/importedtest"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// withStatus returns the fixture's table with a column status, which is "up" where a condition holds, and "down" elsewhere.
func (f importFixture) withStatus(condition string) string {
	settings := object{"data": f.table, "new": object{"status": condition + " ? 'up' : 'down'"}, "to": "status.csv"}
	return source.PathOf(f.run("transform", settings)["table"].(cas.File))
}

func TestImportedModelWithSwappedClassesIsRefused(t *testing.T) {
	f := newImportFixture(t)
	data := f.withStatus("flag == 'true'")
	f.run("evaluate", object{"data": data, "model": f.register("scikit-forest", "status", "down", "up")})

	_, err := f.try("evaluate", object{"data": data, "model": f.register("scikit-forest", "status", "up", "down")})
	if !operator.IsPermanent(err) || !strings.Contains(err.Error(), "named in the order up, down") {
		t.Errorf("evaluate: got %v, want a refusal", err)
	}
	_, err = f.try("export", object{
		"model": f.file("scikit-forest"), "name": "m", "columns": []string{"a", "b", "c", "d"},
		"label": "status", "classes": []string{"up", "down"}, "reference": data,
	})
	if !operator.IsPermanent(err) || !strings.Contains(err.Error(), "worse than chance") {
		t.Errorf("export: got %v, want a refusal", err)
	}
}

func TestImportedModelIsScoredByItsOwnLabel(t *testing.T) {
	f := newImportFixture(t)
	file, err := cas.New(f.store).PutFile(t.Context(), "testdata/lowthreshold.onnx")
	if err != nil {
		t.Fatal(err)
	}
	m := f.run("export", object{
		"model": source.PathOf(file), "name": "m", "columns": []string{"a", "b", "c", "d"}, "label": "status", "classes": []string{"down", "up"},
	})["model"]
	// The label changes between a = -1.1 and -1, and the most probable class at 0.
	outputs := f.run("evaluate", object{"data": f.withStatus("a > -1.05"), "model": m})
	if outputs["accuracy"] != 1.0 || outputs["recall"] != 1.0 || outputs["precision"] != 1.0 {
		t.Errorf("got accuracy %v, recall %v and precision %v, want 1", outputs["accuracy"], outputs["recall"], outputs["precision"])
	}
}

func TestVersionWithADefectIsNotCopied(t *testing.T) {
	f := newImportFixture(t)
	f.run("export", object{"model": f.register("scikit-forest", "status", "down", "up"), "name": "copy"})
	defective := importedtest.RegisterDefective(t, f.store, "../../../model/onnx/testdata/scikit-forest.onnx")
	_, err := f.try("export", object{"model": defective, "name": "copy"})
	if !operator.IsPermanent(err) || !strings.Contains(err.Error(), "push the model again") {
		t.Errorf("got %v, want a refusal", err)
	}
}
