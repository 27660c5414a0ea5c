package imported

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/test/python"
)

func TestPretrainedModelIsFoundInAnOutput(t *testing.T) {
	for dirs, want := range map[string]string{
		". other":                ". [config.json model.safetensors vocab.txt] <nil>",
		"final out/checkpoint-5": "final [config.json model.safetensors vocab.txt] <nil>",
		"out/checkpoint-5":       "only checkpoints",
		"base final":             "specify the path base or final",
	} {
		root, files := t.TempDir(), make(fstest.MapFS)
		for dir := range strings.FieldsSeq(dirs) {
			for name := range strings.FieldsSeq("config.json model.safetensors vocab.txt pytorch_model.bin training_args.bin code.py data.json") {
				files[filepath.Join(dir, name)] = new(fstest.MapFile)
			}
		}
		if err := os.CopyFS(root, files); err != nil {
			t.Fatal(err)
		}
		paths, dir, err := pretrainedFiles(root)
		if got := fmt.Sprintln(dir, slices.Sorted(maps.Keys(paths)), err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", dirs, got)
		}
	}
}

func TestTransformerIsNotTakenOutOfItsModules(t *testing.T) {
	root := t.TempDir()
	files := fstest.MapFS{"modules.json": {}, "0_Transformer/config.json": {}, "0_Transformer/model.safetensors": {}}
	if err := os.CopyFS(root, files); err != nil {
		t.Fatal(err)
	}
	if _, err := Inspect(t.Context(), root, ""); err == nil || !strings.Contains(err.Error(), "modules.json: it gives the Transformer the path 0_Transformer") {
		t.Errorf("got the error %v", err)
	}
}

func TestPythonVersionKeepsTheRulesOfItsRegistration(t *testing.T) {
	interpreter, path := python.With(t, "torch", "safetensors"), filepath.Join(t.TempDir(), "model.ckpt")
	t.Setenv("WEIR_PYTHON", interpreter)
	if output, err := exec.CommandContext(t.Context(), interpreter, "testdata/scaled.py", path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	for _, c := range []struct {
		name            string
		ignoresSettings bool
		format          int
		output          float32
	}{{"applied", false, 14, 6}, {"ignored", true, 13, 2}} {
		t.Run(c.name, func(t *testing.T) {
			saved := Saved{Path: path, Class: "scaled:Scaled", Code: "testdata"}
			found, err := saved.Inspect(t.Context(), t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			if c.ignoresSettings { // as release 1.2.0 has registered it
				delete(found.Description.Settings, foreign.SavedSetting)
				found.Description.Verification = nil
			}
			store, err := blob.Open(t.Context(), "mem://")
			if err != nil {
				t.Fatal(err)
			}
			version := register(t, store, found)
			strict, err := Load(t.Context(), Config{Store: store, RefusesDefects: true}, version)
			if errors.As(err, new(*DefectError)) != c.ignoresSettings {
				t.Errorf("a load that refuses defects returned %v", err)
			}
			if err == nil {
				defer strict.Close()
			}
			var warnings []string
			m, err := Load(t.Context(), Config{Store: store, Warn: func(w string) { warnings = append(warnings, w) }}, version)
			if err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			if got, err := m.Run(t.Context(), []protocol.Tensor{floats(1, 2)}); err != nil || !bytes.Equal(got[0].Data, floats(1, c.output).Data) {
				t.Errorf("outputs %v, want %v; %v", got, c.output, err)
			}
			if found.Description.Format != c.format {
				t.Errorf("format %d, want %d", found.Description.Format, c.format)
			}
			if strings.Contains(fmt.Sprint(warnings), "ignores scale in hyper_parameters") != c.ignoresSettings {
				t.Errorf("warnings %q", warnings)
			}
		})
	}
}

func TestPathStaysWithinItsOutput(t *testing.T) {
	root, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(root, "link")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"..", "link", outside, "missing"} {
		if path, err := Within(root, name); err == nil {
			t.Errorf("%s leads to %s", name, path)
		}
	}
}
