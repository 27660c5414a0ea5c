package operator

import (
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/edition"
)

// A file created after submission is not read, and a file that two inputs name is read once.
func TestOnlySubmittedFilesAreRead(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a.csv", "b.csv"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "a.csv")
	step := Step{Spec: &weirv1.TaskSpec{Files: []*weirv1.InputFile{{Path: path}, {Path: "/other/a.csv"}, {Path: path}}}}
	for _, name := range []string{dir, dir + "/*.csv", path} {
		if found, err := step.resolve(t.Context(), name, dataloader.Preparation{}); err != nil || len(found) != 1 || found[0].Path != path {
			t.Errorf("%s resolves to %+v, error %v", name, found, err)
		}
	}
}

// A class that is absent from the test set needs a warning, because the metrics silently omit it.
func TestAbsentClasses(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.csv")
	if err := os.WriteFile(path, []byte("x,y\n"+strings.Repeat("1,fraud\n", 3)+strings.Repeat("2,ok\n", 2000)), 0o600); err != nil {
		t.Fatal(err)
	}
	train, test, err := dataloader.Describe(t.Context(), source.Open, dataloader.Description{Files: []dataloader.File{{Path: path}}, Label: "y", Holdout: 0.9, HoldOut: "last"})
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []struct {
		data dataloader.Dataset
		want []string
	}{{train, nil}, {test, []string{"fraud"}}} {
		table, err := dataloader.Open(t.Context(), source.Open, part.data)
		if err != nil {
			t.Fatal(err)
		}
		if got := absentClasses(countClasses(table, len(part.data.Schema.Classes)), part.data.Schema.Classes); !slices.Equal(got, part.want) {
			t.Errorf("%d records lack %q, want %q", table.Records(), got, part.want)
		}
	}
}

// A model cannot learn a class that is absent from its training set.
func TestSplitWarnsOfClassAbsentFromTrainingSet(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.csv")
	if err := os.WriteFile(path, []byte("x,y\n"+strings.Repeat("1,a\n2,b\n", 20)+strings.Repeat("2,B.\n", 5)), 0o600); err != nil {
		t.Fatal(err)
	}
	for order, wantWarning := range map[string]bool{"last": true, "random": false} {
		logger := slog.New(slog.DiscardHandler)
		step := Step{Spec: &weirv1.TaskSpec{Edition: uint32(edition.Newest), Config: fmt.Sprintf(`{"data": %q, "label": "y", "holdout": 0.2, "hold_out": %q}`, path, order)}, Logger: logger, Notes: &Notes{logger: logger}}
		if _, err := Split(t.Context(), step); err != nil {
			t.Fatal(err)
		}
		if warned := strings.Contains(strings.Join(step.Notes.messages, "\n"), `has the class "B."`); warned != wantWarning {
			t.Errorf("%s: %q", order, step.Notes.messages)
		}
	}
}

// The submitter could read the data, so the message must point to the agent's credentials.
func TestMissingCredentialsErrorNamesAgent(t *testing.T) {
	err := DataError(&fs.PathError{Op: "open", Path: "s3://days/a.csv", Err: bucket.ErrNoCredentials})
	if !IsPermanent(err) || !strings.HasSuffix(err.Error(), "in the environment of the agent that ran this step, and restart the agent") {
		t.Errorf("%v", err)
	}
}
