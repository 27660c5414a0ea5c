package bench

import (
	"context"
	"embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/weir-ml/weir/internal/plugin"
)

//go:embed clickspeer.py clicksfbgemm.py clicksvw.py peervw.py
var clickScripts embed.FS

// clickPeer is a library with which Clicks compares Weir. modules and packages are arguments of checkModules.
type clickPeer struct {
	name, script, modules, packages string
	// isLogistic is set if the peer trains logistic regression instead of DeepFM.
	isLogistic bool
}

var clickPeers = map[string]clickPeer{
	"fbgemm": {"FBGEMM", "clicksfbgemm.py", "fbgemm_gpu torch pyarrow numpy", "fbgemm-gpu-cpu==1.8.0 torch==2.13.0 pyarrow numpy", false},
	"vw":     {"Vowpal Wabbit", "clicksvw.py", "vowpalwabbit pyarrow numpy", "vowpalwabbit pyarrow numpy", true},
}

// peerRound describes one round to the script of a peer.
type peerRound struct {
	// Dir holds the scripts, and the model of the previous round.
	Dir      string   `json:"-"`
	Days     []string `json:"days"`
	Test     string   `json:"test"`
	Steps    []string `json:"steps"`
	Shuffled bool     `json:"shuffled"`
	Cores    int      `json:"cores"`
}

func (b *clicksBench) peerSide(job ClicksJob, name string, peer clickPeer) *clicksSide {
	side := &clicksSide{job: job, suffix: "/" + name, description: peer.name}
	side.run = func(ctx context.Context) (rounds []roundCosts, err error) {
		dir := filepath.Join(b.dir, name)
		defer os.RemoveAll(dir)
		if err := os.CopyFS(dir, clickScripts); err != nil {
			return nil, err
		}
		for i := range job.rounds() {
			days := [][]string{b.logs.days, {b.logs.nextDay}}[i]
			round := peerRound{Dir: dir, Days: days, Test: b.logs.test, Steps: job.steps(), Shuffled: job.Order == "shuffled", Cores: runtime.GOMAXPROCS(0)}
			costs, description, err := peer.run(ctx, round)
			if err != nil {
				return nil, err
			}
			if i == 0 {
				side.description = peer.name + " " + description
			}
			rounds = append(rounds, costs)
		}
		return rounds, nil
	}
	return side
}

// phaseStreamed is reported by a peer that can also train while it reads. It is an alternative to split and train.
const phaseStreamed = "streamed"

// fastestModel returns the cost of a peer's fastest way from the files to an evaluated model.
func (r roundCosts) fastestModel() Cost {
	staged, streamed := r.sum("split", "train", "evaluate"), r.sum(phaseStreamed, "evaluate")
	if _, ok := r[phaseStreamed]; ok && streamed.Seconds < staged.Seconds {
		return streamed
	}
	return staged
}

// run runs one round, and returns its costs with the peer's version and tuning.
func (p clickPeer) run(ctx context.Context, round peerRound) (roundCosts, string, error) {
	argument, _ := json.Marshal(round) // Its fields always encode.
	path := filepath.Join(round.Dir, "round.json")
	if err := os.WriteFile(path, argument, 0o600); err != nil {
		return nil, "", err
	}
	command := exec.CommandContext(ctx, plugin.Interpreter(), filepath.Join(round.Dir, p.script), path)
	// By default, glibc returns the tensors of each training step to the kernel, and the next step has to fault them in.
	command.Env = append(os.Environ(), fmt.Sprint("MALLOC_MMAP_THRESHOLD_=", 32<<20), fmt.Sprint("MALLOC_TRIM_THRESHOLD_=", 1<<30))
	output, err := outputOf(command)
	if err != nil {
		return nil, "", err
	}
	var result struct {
		Costs       roundCosts
		Description string
	}
	if err := json.Unmarshal(lastLine(output), &result); err != nil {
		return nil, "", fmt.Errorf("unexpected output %q", output)
	}
	if slices.Contains(round.Steps, "evaluate") {
		result.Costs[phaseModel] = result.Costs.fastestModel()
	}
	return result.Costs, result.Description, nil
}
