package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestFetchKeepsWhatCameWhole(t *testing.T) {
	t.Chdir(t.TempDir())
	const content = "id,prediction\n1,yes\n"
	file := &weirv1.ReadFileResponse{Name: "predictions.csv", Bytes: uint64(len(content))}
	if err := keepFile(file, strings.NewReader(content), "predictions.csv"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("predictions.csv"); err != nil || string(got) != content {
		t.Errorf("got %q, %v", got, err)
	}
	if err := keepFile(file, strings.NewReader(content), "predictions.csv"); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("a file was overwritten: %v", err)
	}
	if err := keepFile(file, strings.NewReader(content[:5]), "half.csv"); err == nil {
		t.Error("half a file was taken for a whole one")
	}
	if left, err := filepath.Glob("half*"); err != nil || len(left) > 0 {
		t.Errorf("left over: %q, %v", left, err)
	}

	var archive bytes.Buffer
	if err := cas.Archive(&archive, ".", []string{"predictions.csv"}); err != nil {
		t.Fatal(err)
	}
	if err := keepFile(&weirv1.ReadFileResponse{Name: "report", Folder: true}, &archive, "report"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("report/predictions.csv"); err != nil || string(got) != content {
		t.Errorf("in the folder: %q, %v", got, err)
	}
}
