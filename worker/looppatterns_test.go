package worker_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/test/python"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// loopReplicas exceeds two, because the sum of two gradients is independent of their order.
const loopReplicas = 3

// stateDict holds the values of all parameters and buffers by name.
type stateDict map[string][]float64

// forkServer runs the scripts in testdata/loops without importing PyTorch for each.
type forkServer struct {
	command []string // runs a module's main
	sockets string   // a directory with a short path
}

func startForkServer(t *testing.T) *forkServer {
	t.Helper()
	interpreter := python.With(t, "torch")
	script, err := filepath.Abs("testdata/loops/forkserver.py")
	if err != nil {
		t.Fatal(err)
	}
	sockets, err := os.MkdirTemp("", "loops") //nolint:usetesting // The path of a socket has at most 107 bytes.
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(sockets, "server")
	server := exec.Command(interpreter, script, "serve", socket)
	server.Env = append(server.Environ(), "PYTHONPATH=../python", "PYTHONDONTWRITEBYTECODE=1", "OMP_NUM_THREADS=1", "OPENBLAS_NUM_THREADS=1")
	server.Stderr = os.Stderr
	stdin, err := server.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _, _ = stdin.Close(), server.Wait(), os.RemoveAll(sockets) })
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatalf("the fork server did not start: %v", err)
	}
	return &forkServer{command: []string{interpreter, "-S", script, "run", socket}, sockets: sockets}
}

// run calls a module's main outside of a cluster.
func (f *forkServer) run(t *testing.T, arguments ...string) {
	t.Helper()
	if output, err := exec.Command(f.command[0], append(f.command[1:len(f.command):len(f.command)], arguments...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", arguments, err, output)
	}
}

// local trains a loop pattern in one process, with the backend "torch" or "weir".
func (f *forkServer) local(t *testing.T, backend, pattern string, replicas int) stateDict {
	t.Helper()
	directory := t.TempDir()
	f.run(t, "train", backend, pattern, strconv.Itoa(replicas), directory)
	return readState(t, directory, 0)
}

// replicate trains a loop pattern on two workers and two servers. fault, if not nil, happens in step 20.
func (f *forkServer) replicate(t *testing.T, pattern string, e edition.Edition, fault func(*gang)) (result, []stateDict) {
	t.Helper()
	directory := t.TempDir()
	g := f.start(t, pattern, directory, e, false, fault)
	r := g.wait()
	storedState(t, g)
	states := make([]stateDict, loopReplicas)
	for rank := range states {
		states[rank] = readState(t, directory, rank)
	}
	return r, states
}

// start begins the job of replicate, and returns after the fault.
func (f *forkServer) start(t *testing.T, pattern, directory string, e edition.Edition, acceptsLoss bool, fault func(*gang)) *gang {
	t.Helper()
	socket := filepath.Join(f.sockets, pattern)
	clipNorm := map[string]float64{"ClippedMean": 0.5}[pattern]
	encoded, err := json.Marshal(workflow.ReplicateConfig{
		Command:     append(f.command[:len(f.command):len(f.command)], "train", "weir", pattern, strconv.Itoa(loopReplicas), directory),
		Environment: map[string]string{"FAULT": socket}, Replicas: loopReplicas, Partitions: 6, CheckpointEvery: 7, ClipNorm: clipNorm,
		AcceptLostState: acceptsLoss,
	})
	if err != nil {
		t.Fatal(err)
	}
	g := newGang(t, workflow.TrainConfig{Replicas: loopReplicas, Partitions: 6, ClipNorm: clipNorm})
	g.spec.Operator, g.spec.Config, g.spec.Edition = "replicate", string(encoded), uint32(e)
	if fault == nil {
		g.begin(2, 2)
	} else {
		listener, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		reached := make(chan net.Conn, 1)
		go func() {
			conn, _ := listener.Accept() // It fails only when the test has failed.
			reached <- conn
		}()
		g.begin(2, 2)
		select {
		case conn := <-reached:
			_ = listener.Close() // The fault happens once.
			fault(g)
			_ = conn.Close()
		case failure := <-g.failure:
			g.failure <- failure
		}
	}
	return g
}

func readState(t *testing.T, directory string, rank int) (state stateDict) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(directory, fmt.Sprintf("%d.json", rank)))
	if err == nil {
		err = json.Unmarshal(content, &state)
	}
	if err != nil || len(state) == 0 {
		t.Fatalf("state_dict of replica %d: %v", rank, err)
	}
	return state
}

// maxDiff returns the largest absolute difference between two state_dicts.
func (s stateDict) maxDiff(other stateDict) (largest float64) {
	for name, values := range s {
		if len(s) != len(other) || len(values) != len(other[name]) {
			return math.Inf(1)
		}
		for i := range values {
			largest = max(largest, math.Abs(values[i]-other[name][i]))
		}
	}
	return largest
}

// The test compares common PyTorch loop patterns under replicate with plain PyTorch, and with themselves after a late
// fault.
func TestPythonLoopPatterns(t *testing.T) {
	f := startForkServer(t)
	faults := []struct {
		name   string
		inject func(*gang)
	}{
		{"lost worker of replica 0", func(g *gang) { g.replaceWorker(0) }},
		{"rollback to a checkpoint", func(g *gang) { g.replaceServer(1) }},
		{"lost worker of other replicas", func(g *gang) { g.replaceWorker(1) }},
	}
	for i, pattern := range []string{
		"BatchNorm", "StepSchedule", "CumulativeBatchNorm", "FrozenBatchNorm", "OneCycle", "WarmUpFromZero", "Plateau", "ManualDecay",
		"Groups", "Unfreezing", "AlternatingHeads", "ZeroedGradients", "Clamping", "Nesterov", "RMSprop", "AccumulatedAdagrad", "Named",
		"Dropout", "MovingAverage", "ShuffledLoader", "ShardedLoader", "LossScaling", "ClippedMean",
	} {
		t.Run(pattern, func(t *testing.T) {
			if i%4 != 0 {
				soak.Only(t) // All patterns together take minutes.
			}
			const tolerance = 1e-5 // float32 rounding over some 30 steps
			singleDiff := f.local(t, "weir", pattern, 1).maxDiff(f.local(t, "torch", pattern, 1))
			want, states := f.replicate(t, pattern, edition.Newest, nil)
			replicatedDiff := states[0].maxDiff(f.local(t, "torch", pattern, loopReplicas))
			t.Logf("difference from PyTorch: %.1e alone, %.1e replicated", singleDiff, replicatedDiff)
			if !(max(singleDiff, replicatedDiff) < tolerance) {
				t.Errorf("the difference exceeds %g", tolerance)
			}
			if expected := pattern == "Clamping"; expected != (want.Notes != "") || (expected && !strings.Contains(want.Notes, "after its last opt.step()")) {
				t.Errorf("notes: %s", want.Notes)
			}
			for j, fault := range faults {
				// Clamping writes to the parameters, which each kind of fault must undo in another way.
				if j != i%len(faults) && pattern != "Clamping" && !soak.Enabled() {
					continue
				}
				got, after := f.replicate(t, pattern, edition.Newest, fault.inject)
				notes := got.Notes
				if strings.Count(notes, "not restored: gradients") != 1 || strings.Contains(notes, "can differ") != (pattern == "Plateau") ||
					!strings.Contains(notes, strings.Trim(want.Notes, `[]"`)) {
					t.Errorf("%s: notes: %s", fault.name, notes)
				}
				got.Notes = want.Notes
				if got != want {
					t.Errorf("%s: got %+v, want %+v", fault.name, got, want)
				}
				for rank := range after {
					if !reflect.DeepEqual(after[rank], states[0]) {
						t.Errorf("%s: the state_dict of replica %d differs by %g", fault.name, rank, after[rank].maxDiff(states[0]))
					}
				}
			}
		})
	}
	for pattern, note := range map[string]string{
		"UnseededDropout": "draws random numbers", "OwnGenerator": "draws random numbers", "RatePerRank": "the replicas disagree",
		"ClippedNorm": "set clip_norm", "ClippedSpike": "set clip_norm", "ResetMoments": "clears or changes has no effect",
	} {
		t.Run(pattern, func(t *testing.T) { // The note must reach replica 0 from the replicas of another worker.
			if got, _ := f.replicate(t, pattern, edition.Newest, faults[2].inject); !strings.Contains(got.Notes, note) {
				t.Errorf("notes: %q, want %q", got.Notes, note)
			}
		})
	}
	t.Run("module of train", func(t *testing.T) { testModuleWithoutGradients(t, f) })
	t.Run("warnings and refusals", func(t *testing.T) { f.run(t, "checks") })
	t.Run("devices", func(t *testing.T) { f.run(t, "devices") })
	t.Run("edition 2 ignores a scheduler, with a note", func(t *testing.T) {
		constant, _ := f.replicate(t, "Pattern", 2, nil)
		scheduled, _ := f.replicate(t, "StepSchedule", 2, nil)
		if constant.Digest != scheduled.Digest || constant.Notes != "" || !strings.Contains(scheduled.Notes, "edition 1 or 2") {
			t.Errorf("without a scheduler: %+v, with one: %+v", constant, scheduled)
		}
	})
}

func TestPythonLoopStopsAfterLosingState(t *testing.T) {
	f := startForkServer(t)
	fault := func(g *gang) { g.replaceWorker(1) }
	for pattern, remedy := range map[string]string{
		"PlainLoader": "use opt.batches(loader)", "UnkeptAverage": "call opt.keep(module)",
		"LateScheduler": "create schedulers before the loop", "CarriedGradients": "call opt.zero_grad() in every iteration",
	} {
		t.Run(pattern, func(t *testing.T) {
			g := f.start(t, pattern, t.TempDir(), edition.Newest, false, fault)
			select {
			case failure := <-g.failure:
				if !failure.Permanent || !strings.Contains(failure.Message, remedy) || !strings.Contains(failure.Message, ".accept_lost_state=true") {
					t.Errorf("got the failure %v", failure)
				}
			case <-g.outputs:
				t.Error("the job succeeded")
			}
			if got := f.start(t, pattern, t.TempDir(), edition.Newest, true, fault).wait(); !strings.Contains(got.Notes, remedy) {
				t.Errorf("with accept_lost_state, got the notes %q, want %q", got.Notes, remedy)
			}
		})
	}
}

func TestPythonEpochLoopsTrainLikeOneLoop(t *testing.T) {
	f := startForkServer(t)
	want, states := f.replicate(t, "OneLoop", edition.Newest, nil)
	for name, fault := range map[string]func(*gang){
		"no fault":                      nil,
		"lost worker of replica 0":      func(g *gang) { g.replaceWorker(0) },
		"rollback to a checkpoint":      func(g *gang) { g.replaceServer(1) },
		"lost worker of other replicas": func(g *gang) { g.replaceWorker(1) },
	} {
		got, after := f.replicate(t, "EpochLoops", edition.Newest, fault)
		if (fault == nil && got.Notes != "") || (fault != nil && !strings.Contains(got.Notes, "reran the code between the finished loops")) {
			t.Errorf("%s: notes: %s", name, got.Notes)
		}
		got.Notes = want.Notes
		if got != want || !reflect.DeepEqual(after, states) {
			t.Errorf("%s: got %+v, want %+v; the state_dict differs by %g", name, got, want, after[0].maxDiff(states[0]))
		}
	}
}

// storedState returns the tensors of a finished job's output model, after a round trip through the export format.
func storedState(t *testing.T, g *gang) stateDict {
	t.Helper()
	var trained model.Trained
	if err := json.Unmarshal([]byte(g.modelOutput), &trained); err != nil {
		t.Fatal(err)
	}
	manifest, err := checkpoint.Read(t.Context(), g.store, trained.Checkpoint)
	if err != nil {
		t.Fatal(err)
	}
	values, err := manifest.ReadValues(t.Context(), g.store)
	if err != nil {
		t.Fatal(err)
	}
	description, weights, err := model.Bundle{Spec: trained.Spec, Schema: trained.Schema, Digest: trained.Digest, Parameters: values}.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	bundle, m, err := model.UnmarshalBundle(description, weights)
	if err != nil {
		t.Fatal(err)
	}
	state := make(stateDict)
	for _, tensor := range m.Tensors() {
		for _, value := range bundle.Parameters[tensor.Offset:][:tensor.Size] {
			state[tensor.Name] = append(state[tensor.Name], float64(value))
		}
	}
	return state
}

// testModuleWithoutGradients trains a module with an unused parameter, two heads of which each batch reaches one, and
// batch norm with momentum=None. The second half of the training is a warm start.
func testModuleWithoutGradients(t *testing.T, f *forkServer) {
	code, err := filepath.Abs("testdata/loops")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("WEIR_PYTHON", f.command[0])
	t.Setenv("PYTHONPATH", code)
	directory := t.TempDir()
	log := filepath.Join(directory, "batches")
	config := trainConfig(t)
	config.Replicas, config.Batch, config.Epochs = 1, 16, 2
	config.Optimizer = optim.Spec{Name: "adam", Rate: 0.01, WeightDecay: 0.1}
	config.Model = model.Spec{Program: &model.Program{Class: "routed:Routed", Arguments: fmt.Appendf(nil, `{"log": %q}`, log)}}
	first := newGang(t, config)
	first.begin(1, 2)
	versions := first.wait().Versions
	if err := os.Rename(log, log+".first"); err != nil {
		t.Fatal(err)
	}
	config.From, config.Again = json.RawMessage(first.modelOutput), true
	g := newGang(t, config)
	g.name, g.store = "SECOND/train", first.store
	g.begin(1, 2)
	g.wait()
	got := storedState(t, g)
	f.run(t, "routed", versions, directory, log+".first", log)
	if want := readState(t, directory, 0); !(got.maxDiff(want) < 1e-5) || got["spare"][0] != 1 {
		t.Errorf("the difference from PyTorch is %g:\ngot  %v\nwant %v", got.maxDiff(want), got, want)
	}
}
