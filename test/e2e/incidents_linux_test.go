package e2e

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/clockshift"
	"github.com/weir-ml/weir/test/internal/release"
	"github.com/weir-ml/weir/test/internal/s3"
)

var (
	incidentSeed  = flag.Uint64("incident-seed", 0, "the seed of the first sequence of incidents; 0 for a fresh one")
	incidentCount = flag.Uint64("incident-sequences", 20, "the number of sequences of incidents")
)

const (
	incidentsPerSequence = 4
	concurrentSequences  = 6 // They mostly wait for timeouts.
	restoreFromStore     = "admin restore --storage URL --secret-file FILE --dir EMPTY_DIR"
)

// incidents are the events of a bad day, each with the remedy that 'weir doctor' must ask for.
var incidents = []struct {
	name   string
	inject func(*site)
	remedy string
}{
	{"all coordinators crash", func(s *site) { s.killAll(); s.startAll() }, ""},
	{"all disks are lost", func(s *site) { s.restore(restoreFromStore) }, ""},
	{"a directory is wiped", func(s *site) { s.rejoin(s.victim()) }, ""},
	{"a disk is full", (*site).fillDisk, "free space"},
	{"a snapshot's index is damaged", (*site).damageSnapshot, ""},
	{"a state diverges", (*site).diverge, "replace"},
	{"one directory is rolled back", (*site).rollBackOne, ""},
	{"a directory is rolled back while another lags", (*site).rollBackMajority, "restore"},
	{"all directories are rolled back", (*site).rollBackAll, "restore"},
	{"a clock jumps", (*site).jumpClock, "set clock"},
	{"all coordinators move", (*site).moveAll, ""},
	{"a restore is rehearsed", (*site).rehearse, ""},
}

// The soak runs this test first, because the builds take minutes.
func TestIncidentProgramsBuild(t *testing.T) {
	soak.Only(t)
	for _, program := range []string{buildRelease(t, release.Latest()), s3.Server(t)} {
		if r := run(t, program, baseEnvironment(t.TempDir()), "--help"); r.code != 0 {
			t.Errorf("%s does not run: %s", program, r.stderr)
		}
	}
}

// TestGeneratedIncidents runs random sequences of incidents on real processes. After each incident, it applies the remedy that
// Weir prints, and checks everything that was acknowledged. A quarter of the sequences use a bucket, and a third start with an upgrade.
func TestGeneratedIncidents(t *testing.T) {
	soak.Only(t)
	runSequences(t, concurrentSequences, (*site).runSequence)
}

// runSequences calls run with a new site for each seed.
func runSequences(t *testing.T, concurrency int, run func(*site)) {
	if *incidentCount == 0 {
		t.Fatal("-incident-sequences must be at least 1")
	}
	current, err := clockshift.Copy(weirBinary(t), filepath.Join(t.TempDir(), "weir"), 0)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skipf("SKIPPED: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	previous, bucket := buildRelease(t, release.Latest()), startS3(t)
	first := *incidentSeed
	if first == 0 {
		first = rand.Uint64N(1e9)
	}
	var sequences errgroup.Group
	sequences.SetLimit(concurrency)
	for seed := first; seed < first+*incidentCount; seed++ {
		sequences.Go(func() error {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				s := &site{t: t, random: rand.New(rand.NewPCG(seed, 0)), home: t.TempDir(), current: current, program: current.Path, keys: s3Environment}
				s.storage = "file://" + filepath.Join(s.home, "store")
				if seed%4 == 0 {
					s.bucketAddress = bucket
					s.storage = fmt.Sprintf("s3://%s/%d?endpoint=http://%s&use_path_style=true&region=us-east-1", bucketName, seed, bucket)
				}
				if seed%3 == 0 {
					s.program = previous
				}
				t.Logf("to repeat: -incident-seed %d -incident-sequences 1", seed)
				run(s)
			})
			return nil
		})
	}
	_ = sequences.Wait() // The subtests report the failures.
}

func (s *site) runSequence() {
	s.bootstrap()
	s.agent = s.newDaemon("agent")
	s.startAgent("--join", s.joinToken())
	s.work()
	if s.program != s.current.Path {
		s.upgrade()
	}
	for range incidentsPerSequence {
		incident := incidents[s.random.IntN(len(incidents))]
		s.t.Log(incident.name)
		incident.inject(s)
		// A restart would correct a shifted clock, and reset the error of a full disk.
		if s.random.IntN(2) == 0 && incident.remedy != "set clock" && incident.remedy != "free space" {
			d := s.coordinators[s.random.IntN(len(s.coordinators))]
			s.t.Log("  and a coordinator crashes: ", d.address())
			d.stop(os.Kill)
			s.start(d)
		}
		s.repair(incident.remedy)
		s.checkLedger()
		s.work()
	}
	s.mustRun("doctor", "--cluster")
}

// upgrade restarts one process at a time with the current program. The cluster may have diverged before.
func (s *site) upgrade() {
	s.t.Log("the cluster is upgraded")
	remedy := ""
	if s.random.IntN(3) == 0 {
		s.diverge()
		remedy = "replace"
	}
	s.program = s.current.Path
	for _, d := range s.coordinators {
		s.work()
		d.stop(syscall.SIGTERM)
		s.start(d)
	}
	s.agent.stop(syscall.SIGTERM)
	s.startAgent()
	s.repair(remedy)
	s.work()
}

func (d *daemon) ballast() string { return filepath.Join(d.disk, "ballast") }

func (s *site) fillDisk() {
	d := s.victim()
	logged := len(d.log())
	if err := os.WriteFile(d.ballast(), make([]byte, 33<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		s.t.Fatalf("the disk is not full: %v", err)
	}
	awaitSuccess(s.t, func() error { // The log has reserved some space.
		request := &weirv1.SetSecretRequest{Name: "BALLAST", Value: []byte(strings.Repeat("x", 60_000))}
		_, err := s.client.Control().SetSecret(s.t.Context(), request)
		if !strings.Contains(d.log()[logged:], "cannot write the Raft log") {
			return errors.Join(errors.New("the log is still writable"), err)
		}
		return nil
	})
	s.work()
}

// snapshots returns the metadata files of the coordinator's complete snapshots.
func (d *daemon) snapshots() []string {
	paths, _ := filepath.Glob(filepath.Join(d.dir(), "snapshots", "*[0-9]", "meta.json")) // The pattern is valid.
	return paths
}

// killWithSnapshot kills a victim once it has a snapshot. A member that has just joined needs a few seconds for its first one.
func (s *site) killWithSnapshot() *daemon {
	d := s.victim()
	awaitSuccess(s.t, func() error {
		if len(d.snapshots()) == 0 {
			return fmt.Errorf("the coordinator at %s has no snapshot", d.address())
		}
		return nil
	})
	d.stop(os.Kill)
	return d
}

func (s *site) damageSnapshot() {
	d := s.killWithSnapshot()
	path := slices.Max(d.snapshots())
	content, err := os.ReadFile(path)
	s.check(err)
	s.check(os.WriteFile(path, bytes.ReplaceAll(content, []byte(`"Index":`), []byte(`"Index":1`)), 0o600))
	s.start(d)
}

func (s *site) diverge() {
	d := s.killWithSnapshot()
	editSnapshot(s.t, d.dir(), func(state *weirv1.ClusterState) {
		state.Receipts = append(state.Receipts, &weirv1.Receipt{RequestId: "planted"})
	})
	s.start(d)
}

// snapshotDisk copies the directory of a running coordinator. The returned function kills it and puts the copy back.
func (s *site) snapshotDisk(d *daemon) (rollBack func()) {
	saved := filepath.Join(s.t.TempDir(), "data")
	s.check(d.process.Signal(syscall.SIGSTOP))
	runTool(s.t, "cp", "-a", d.dir(), saved)
	s.check(d.process.Signal(syscall.SIGCONT))
	return func() {
		d.stop(os.Kill)
		s.check(os.RemoveAll(d.dir()))
		runTool(s.t, "cp", "-a", saved, d.dir())
	}
}

func (s *site) rollBackOne() {
	d := s.victim()
	rollBack := s.snapshotDisk(d)
	s.work()
	rollBack()
	s.start(d)
}

// rollBackMajority lets two coordinators elect a leader that lacks acknowledged entries, while the one that has them is paused.
func (s *site) rollBackMajority() {
	complete := s.leader()
	rolledBack, lagging := s.others(complete)[0], s.others(complete)[1]
	rollBack := s.snapshotDisk(rolledBack)
	lagging.stop(os.Kill)
	s.work()
	s.check(complete.process.Signal(syscall.SIGSTOP))
	rollBack()
	s.start(rolledBack)
	s.start(lagging)
	s.wantRefusal()
	s.check(complete.process.Signal(syscall.SIGCONT))
}

func (s *site) rollBackAll() {
	var rollBacks []func()
	for _, d := range s.coordinators {
		rollBacks = append(rollBacks, s.snapshotDisk(d))
	}
	s.work()
	for _, rollBack := range rollBacks {
		rollBack()
	}
	s.startAll()
	s.wantRefusal()
}

func (s *site) wantRefusal() {
	awaitSuccess(s.t, func() error {
		run, err := submitNoop(s.t.Context(), s.client)
		if err == nil {
			s.t.Fatalf("a cluster that has lost entries accepted run %d", run.Number)
		}
		if !strings.Contains(err.Error(), "behind its log archive") {
			return err
		}
		return nil
	})
}

func (s *site) jumpClock() {
	offsets := []time.Duration{40 * 24 * time.Hour, time.Hour, -time.Hour}
	s.shiftClock(s.victim(), offsets[s.random.IntN(len(offsets))])
	s.work()
	if run := s.acknowledged.runs[len(s.acknowledged.runs)-1]; time.Since(run.SubmittedAt.AsTime()).Abs() > 10*time.Minute {
		s.t.Errorf("run %d has the time of the wrong clock, %v", run.Number, run.SubmittedAt.AsTime())
	}
}

func (s *site) moveAll() {
	s.killAll()
	s.agent.stop(syscall.SIGTERM)
	for _, d := range s.coordinators {
		d.port = reservePorts(s.t)
	}
	s.startAll("--join", s.addresses())
	s.client.Close()
	s.client = s.connect(s.token)
	for _, d := range s.coordinators {
		awaitSuccess(s.t, func() error {
			if s.memberAt(d) == nil {
				return fmt.Errorf("no member has moved to %s", d.address())
			}
			return nil
		})
	}
	s.startAgent("--coordinators", s.addresses())
	s.repair("")
}

func (s *site) rehearse() {
	d := s.newDaemon(fmt.Sprint("rehearsal", len(s.acknowledged.runs)))
	restore := []string{"admin", "restore", "--storage", s.storage, "--secret-file", s.secretFile(), "--dir", d.dir()}
	if r := s.weir(restore...); r.code == 0 || !strings.Contains(r.stderr, "--rehearse-in") {
		s.t.Fatalf("a restore beside the running cluster: %s%s", r.stdout, r.stderr)
	}
	store := "file://" + filepath.Join(d.disk, "store")
	s.mustRun(append(restore, "--rehearse-in", store)...)
	s.start(d, "--storage", store) // It runs during the remaining incidents.
	s.awaitFirstSteps(d)
}
