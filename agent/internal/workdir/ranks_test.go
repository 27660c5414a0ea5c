package workdir

import (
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
}

// finish ends the ranks in the given order, and returns the gang's output and warnings.
func (c gangCase) finish(t *testing.T, m *Manager, order []uint32) (output cas.File, warnings []string) {
	for _, rank := range order {
		spec := commandSpec(t, map[string]any{"command": []string{"true"}, "files": contents{"model": c.output}, "rank_files": c.policy})
		spec.TaskId = fmt.Sprintf("run/train/1/command/%d/1", rank)
		spec.Gang = &weirv1.GangPlace{Rank: rank, Size: 3, MergesOutputs: true}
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
		if value := values["model"]; value != "" {
			mustSucceed(t, json.Unmarshal([]byte(value), &output))
		}
	}
	return output, warnings
}

func TestFilesOfAllRanksAreMergedOrReported(t *testing.T) {
	rows := [3]contents{{"rows.csv": "0"}, {"rows.csv": "1"}, {"rows.csv": "0", "logs/2.txt": "2"}}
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
			want: contents{"final/.metadata": "m"}, warning: "lacks tmp/__1_0.distcp of rank 1, because rank 0 has deleted or renamed",
		},
		"other files":   {output: ".", ranks: rows, want: rows[0], warning: "lacks rows.csv of rank 1 and logs/2.txt of rank 2; set 'rank_files: keep'"},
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
