package source

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
)

// writePhotos returns a directory named photos with the given space-separated files.
func writePhotos(t *testing.T, names string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "photos")
	for name := range strings.FieldsSeq(names) {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("x"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestSetsOfASplitAreNotClasses(t *testing.T) {
	for names, want := range map[string]string{
		"train/cat/1.jpg val/cat/2.jpg test/3.jpg": "set 'data: photos/train' and 'test: photos/val',",
		"Training/yes/1.wav Test/yes/2.wav":        "set 'data: photos/Training' and 'test: photos/Test',",
		"train/cat/1.jpg test/2.jpg":               "set 'data: photos/train',",
		"train/cat/1.jpg train/dog/2.jpg":          "set 'data: photos/train',",
		"train/1.jpg val/2.jpg":                    "are the sets of a split",
		"train/steam/1.jpg bus/2.jpg":              "",
	} {
		dir := writePhotos(t, names)
		if _, err := New(nil, nil).Records(t.Context(), dir, "label"); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", names, err, want)
		}
		if _, err := New(nil, nil).Records(t.Context(), dir, ""); err != nil {
			t.Errorf("%s, without labels: %v", names, err)
		}
	}
}

func TestImagesAreMentionedWhenATableIsRead(t *testing.T) {
	files, cause := New(nil, nil), errors.New("no such column")
	err := files.ExplainTable(t.Context(), writePhotos(t, "labels.csv cat/1.jpg"), cause)
	if !errors.Is(err, cause) || !strings.Contains(err.Error(), "is read as the table labels.csv, so images such as cat/1.jpg are skipped") {
		t.Errorf("a table beside images: %v", err)
	}
	if err := files.ExplainTable(t.Context(), writePhotos(t, "a.csv plot.png old/b.csv"), cause); err.Error() != cause.Error() {
		t.Errorf("an ordinary table: %v", err)
	}
	_, err = files.Table(t.Context(), edition.Newest, dataloader.Preparation{}, writePhotos(t, "cat/1.jpg"))
	if err == nil || !strings.Contains(err.Error(), "only images such as cat/1.jpg; to train") {
		t.Errorf("only images: %v", err)
	}
}
