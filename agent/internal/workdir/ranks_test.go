package workdir

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/edition"
)

// contents maps paths to the contents of files.
type contents map[string]string

func (c contents) write(t *testing.T, dir string) {
	for name, content := range c {
		path := filepath.Join(dir, name)
		mustSucceed(t, os.MkdirAll(filepath.Dir(path), 0o755))
		mustSucceed(t, os.WriteFile(path, []byte(content), 0o644))
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type gangCase struct {
	policy, output string
	code           contents
	ranks          [3]contents
	want           contents
	warning        string
	// isOld selects an edition before KeptOutputs.
	isOld bool
	// name is the output that holds want, by default model.
	name string
}

// finish ends the ranks in the given order, and returns the gang's output and warnings.
func (c gangCase) finish(t *testing.T, m *Manager, order []uint32) (output cas.File, warnings []string) {
	for _, rank := range order {
		spec := commandSpec(t, map[string]any{"command": []string{"true"}, "files": contents{"model": c.output}, "rank_files": c.policy})
		spec.TaskId = fmt.Sprintf("run/train/1/command/%d/1", rank)
		spec.Gang = &weirv1.GangPlace{Rank: rank, Size: 3, MergesOutputs: true}
		spec.Edition = uint32(edition.KeptOutputs)
		if c.isOld {
			spec.Edition--
		}
		spec.Scope = &weirv1.TaskScope{Team: "research"}
		w := new(Dir)
		spec, err := m.Prepare(t.Context(), spec, w)
		mustSucceed(t, err)
		c.code.write(t, w.Cwd)
		if err := os.Symlink(".", filepath.Join(w.Cwd, "linked")); err != nil { // No rank has written it.
			t.Fatal(err)
		}
		w.links = []string{"linked"}
		w.initialStamps = stampFiles(w.Cwd)
		c.ranks[rank].write(t, w.Cwd)
		values, added, err := m.CollectRank(t.Context(), spec, w)
		mustSucceed(t, err)
		warnings = append(warnings, added...)
		if value := values[cmp.Or(c.name, "model")]; value != "" {
			mustSucceed(t, json.Unmarshal([]byte(value), &output))
		}
	}
	return output, warnings
}

func TestFilesOfAllRanksAreMergedOrReported(t *testing.T) {
	rows := [3]contents{{"rows.csv": "0"}, {"rows.csv": "1"}, {"rows.csv": "0", "logs/2.txt": "2"}}
	models := [3]contents{{"a.pt": "0"}, {"a.pt": "1"}}
	for name, c := range map[string]gangCase{
		"shards": {
			output: "out", ranks: [3]contents{{"out/.metadata": "m"}, {"out/__1_0.distcp": "1", "scratch": "x"}, {"out/mp_rank_02_model_states.pt": "2"}},
			want: contents{".metadata": "m", "__1_0.distcp": "1", "mp_rank_02_model_states.pt": "2"},
		},
		"a shard replaces one from the code": {
			output: ".", code: contents{"__1_0.distcp": "stale"}, ranks: [3]contents{1: {"__1_0.distcp": "1"}}, want: contents{"__1_0.distcp": "1"},
		},
		"a deleted checkpoint stays deleted": {
			output: ".", ranks: [3]contents{{"new/model": "0"}, {"old/rng_state_1.pth": "a", "new/rng_state_1.pth": "b"}},
			want: contents{"new/model": "0", "new/rng_state_1.pth": "b"},
		},
		"a renamed checkpoint": {
			output: ".", ranks: [3]contents{{"final/.metadata": "m"}, {"tmp/__1_0.distcp": "1"}},
			want: contents{"final/.metadata": "m", "rank-1/tmp/__1_0.distcp": "1"}, warning: "has tmp/__1_0.distcp of rank 1 under another path",
		},
		"parts": {
			output: "out", ranks: [3]contents{{"out/part-0.csv": "0"}, {"out/part-1.csv": "1"}, {"out/day=2/part-2.csv": "2"}},
			want: contents{"part-0.csv": "0", "part-1.csv": "1", "day=2/part-2.csv": "2"},
		},
		"parts of one name": {
			output: ".", ranks: rows, want: contents{"rows.rank-0.csv": "0", "rows.rank-1.csv": "1", "logs/2.txt": "2"}, warning: "read all of rows.rank-*.csv",
		},
		"parts without one of rank 0": {
			output: ".", ranks: [3]contents{1: {"rows.csv": "1"}, 2: {"rows.csv": "2"}},
			want: contents{"rows.rank-1.csv": "1", "rows.rank-2.csv": "2"}, warning: "has no file rows.csv",
		},
		"a single table":              {output: "rows.csv", ranks: rows, want: contents{"rows.rank-0.csv": "0", "rows.rank-1.csv": "1"}, warning: "no file"},
		"copies of a single table":    {output: "a.csv", ranks: [3]contents{{"a.csv": "0"}, {"a.csv": "0"}}, want: contents{"a.csv": "0"}},
		"a single model stays a file": {output: "a.pt", ranks: models, want: contents{"a.pt": "0"}, warning: "output model_ranks has a.pt of rank 1"},
		"the other models are kept": {
			output: "a.pt", ranks: models, name: "model_ranks", want: contents{"a.pt": "0", "rank-1/a.pt": "1"}, warning: "output model_ranks has",
		},
		"an earlier edition": {
			output: ".", isOld: true, ranks: rows, want: rows[0], warning: "lacks rows.csv of rank 1 and logs/2.txt of rank 2; set 'rank_files: keep'",
		},
		"drop":          {output: ".", policy: "drop", ranks: rows, want: rows[0]},
		"keep":          {output: ".", policy: "keep", ranks: rows, want: contents{"rows.csv": "0", "rank-1/rows.csv": "1", "logs/2.txt": "2"}},
		"a single file": {output: "rows.csv", policy: "keep", ranks: rows, want: rows[0], warning: "lacks the differing file of rank 1;"},
		"a file and a directory of one name": {
			output: ".", policy: "keep", ranks: [3]contents{{"a": "0"}, {"a/b": "1"}}, want: contents{"a": "0", "rank-1/a/b": "1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newManager(t)
			output, warnings := c.finish(t, m, []uint32{0, 1, 2})
			if reversed, _ := c.finish(t, newManager(t), []uint32{2, 1, 0}); reversed != output {
				t.Errorf("the output depends on the order in which ranks finish: %v and %v", output, reversed)
			}
			members, err := cas.New(m.Store).Members(t.Context(), output)
			mustSucceed(t, err)
			got := make(contents)
			for _, member := range members {
				content, err := io.ReadAll(member.Content)
				mustSucceed(t, err)
				got[member.Name] = string(content)
			}
			if !maps.Equal(got, c.want) {
				t.Errorf("the output has %v, want %v", got, c.want)
			}
			if text := strings.Join(warnings, "\n"); (text == "") != (c.warning == "") || !strings.Contains(text, c.warning) {
				t.Errorf("the warnings are %q, want %q", warnings, c.warning)
			}
		})
	}
}

func TestSharedOutputHasTheFilesOfRanksThatFinishLater(t *testing.T) {
	m, shared := newManager(t), t.TempDir()
	var output cas.File
	for rank := range uint32(2) {
		spec := commandSpec(t, map[string]any{"command": []string{"true"}, "files": contents{"parts": shared}})
		spec.TaskId = fmt.Sprintf("run/train/1/command/%d/1", rank)
		spec.Gang = &weirv1.GangPlace{Rank: rank, Size: 2, MergesOutputs: true}
		spec.Edition = uint32(edition.KeptOutputs)
		w := new(Dir)
		spec, err := m.Prepare(t.Context(), spec, w)
		mustSucceed(t, err)
		contents{fmt.Sprint(rank, ".csv"): "x"}.write(t, shared)
		values, warnings, err := m.CollectRank(t.Context(), spec, w)
		if err != nil || len(warnings) > 0 {
			t.Fatal(warnings, err)
		}
		mustSucceed(t, json.Unmarshal([]byte(values["parts"]), &output))
	}
	if members, err := cas.New(m.Store).Members(t.Context(), output); err != nil || len(members) != 2 {
		t.Errorf("the output has %d files, want 2: %v", len(members), err)
	}
}

func TestFileThatAnOutputValueNamesIsStored(t *testing.T) {
	m, w := newManager(t), new(Dir)
	spec := commandSpec(t, map[string]any{"command": []string{"true"}})
	spec.Edition = uint32(edition.KeptOutputs)
	spec, err := m.Prepare(t.Context(), spec, w)
	mustSucceed(t, err)
	contents{"model.pt": "1", "plots/a.png": "2", "resnet/log": "3"}.write(t, w.Cwd)
	outputs := fmt.Sprintf(`{"model": "model.pt", "plots": %q, "best": "resnet"}`, filepath.Join(w.Cwd, "plots"))
	mustSucceed(t, os.WriteFile(w.OutputsPath(), []byte(outputs), 0o600))
	values, err := m.Collect(t.Context(), spec, w)
	mustSucceed(t, err)
	for name, isFile := range map[string]bool{"model": true, "plots": true, "best": false} {
		if strings.Contains(values[name], `"$file"`) != isFile {
			t.Errorf("the output %s is %s", name, values[name])
		}
	}
}
