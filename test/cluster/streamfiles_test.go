package cluster_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	random "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/scope"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
)

const clicksHeader = "ad,price,click\n"

// feed is a streaming job that follows a directory, whose first file has 60 records.
type feed struct {
	*restoreCluster
	directory, run string
	api            weirv1.ControlClient
	random         *random.Rand
}

// inFeed runs a test on a feed. split has further settings of the split.
func inFeed(t *testing.T, split, fields string, test func(t *testing.T, f *feed)) {
	t.Parallel()
	directory := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		f := &feed{restoreCluster: newRestoreCluster(t, 1), directory: directory, random: random.New(random.NewPCG(4, 0))}
		f.api = f.admin.Control()
		f.startNode("n1")
		f.addDestination("oncall", 1).listen(nil)
		f.put("00.csv", clicksHeader+f.records(60, false))
		f.run = f.submit(f.admin, fmt.Sprintf(streamSpec, directory, "follow: true, "+split, "")+fields, nil).Id
		time.Sleep(10 * time.Second)
		test(t, f)
	})
}

// records returns lines in which a high price predicts a click, or the opposite.
func (f *feed) records(n int, isFlipped bool) (text string) {
	for range n {
		price, click := f.random.IntN(1000), 0
		if (price+f.random.IntN(200) > 600) != isFlipped {
			click = 1
		}
		text += fmt.Sprintf("a%d,%d,%d\n", f.random.IntN(20), price, click)
	}
	return text
}

// put writes a file, removes others, and gives the job time to train on it.
func (f *feed) put(name, content string, removed ...string) {
	path := filepath.Join(f.directory, name)
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600))
	for _, name := range removed {
		err = errors.Join(err, os.Remove(filepath.Join(f.directory, name)))
	}
	orFatal(0, err)(f.t)
	time.Sleep(3 * time.Second)
}

// segments describes each segment as NAME:RECORDS, with a ! if it is broken.
func (f *feed) segments() string {
	var all []string
	for _, s := range orFatal(f.api.ListSegments(f.t.Context(), &weirv1.ListSegmentsRequest{Run: f.run}))(f.t).Stream.Segments {
		all = append(all, fmt.Sprint(filepath.Base(s.Name), ":", s.Records, strings.Repeat("!", min(len(s.Problem+s.Warning), 1))))
	}
	return strings.Join(all, " ")
}

func (f *feed) end(want string) *weirv1.Run {
	f.t.Helper()
	orFatal(f.api.EndStream(f.t.Context(), &weirv1.EndStreamRequest{Run: f.run}))(f.t)
	run := f.watch(f.admin, f.run, nil)
	digestOfTraining(f.t, run)
	if f.segments() != want {
		f.t.Errorf("segments %s, want %s", f.segments(), want)
	}
	return run
}

func (f *feed) retryWithout(segment uint64) {
	orFatal(f.api.CancelRun(f.t.Context(), &weirv1.CancelRunRequest{Run: f.run}))(f.t)
	f.watch(f.admin, f.run, nil)
	orFatal(f.api.RetryRun(f.t.Context(), &weirv1.RetryRunRequest{Run: f.run, Without: []uint64{segment}}))(f.t)
	time.Sleep(10 * time.Second)
}

func TestStreamReportsFilesWithoutAFormat(t *testing.T) {
	inFeed(t, "", "", func(t *testing.T, f *feed) {
		for _, name := range []string{"000000_0", "clicks.csv.1", "02.avro", "_SUCCESS", "03.csv.tmp", "04.csv.tmp"} {
			f.put(name, clicksHeader+f.records(20, false))
		}
		f.put("03.csv", clicksHeader+f.records(20, false), "03.csv.tmp")
		f.end("00.csv:60 000000_0:0! clicks.csv.1:0! 02.avro:0! 03.csv:20 04.csv.tmp:0!")
	})
}

func TestStreamReadsFilesInTheStatedFormat(t *testing.T) {
	inFeed(t, "format: csv", "", func(t *testing.T, f *feed) {
		f.put("part-00000", clicksHeader+f.records(20, false))
		f.put("clicks.jsonl", `{"ad": "a1", "price": 5, "click": 0}`)
		run := f.end("00.csv:60 part-00000:20 clicks.jsonl:1")
		replay := f.runToEnd(f.admin, &weirv1.SubmitRunRequest{Like: run.Id, Anew: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
		if digestOfTraining(t, replay) != digestOfTraining(t, run) {
			t.Error("the replay has another digest")
		}
	})
}

func TestStreamTrainsOnRewrittenRecordsOnce(t *testing.T) {
	inFeed(t, "", "", func(t *testing.T, f *feed) {
		half, rest, old, unread := f.records(32, false), f.records(32, false), f.records(64, false), f.records(10, false)
		f.put("01.tmp.csv", clicksHeader+half)
		f.put("02.csv", clicksHeader+old)
		f.put("01.csv", clicksHeader+half+rest, "01.tmp.csv")
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, err := w.Write([]byte(clicksHeader + old))
		orFatal(0, errors.Join(err, w.Close()))(t)
		f.put("02.csv.gz", compressed.String())
		killTask(t, f.nodes, "/train/1/worker/0/")
		time.Sleep(5 * time.Second)
		f.put("all.tsv", strings.ReplaceAll(clicksHeader+half+rest+old+unread, ",", "\t"), "01.csv", "02.csv", "02.csv.gz")
		f.end("00.csv:60 01.tmp.csv:32 02.csv:64 01.csv:32 02.csv.gz:0 all.tsv:10")
	})
}

func TestGrowingFileDelaysNoOther(t *testing.T) {
	inFeed(t, "", "", func(t *testing.T, f *feed) {
		log := orFatal(os.Create(filepath.Join(f.directory, "a.csv")))(t)
		defer log.Close()
		orFatal(log.WriteString(clicksHeader))(t)
		orFatal(0, os.WriteFile(filepath.Join(f.directory, "b.csv"), []byte(clicksHeader+f.records(20, false)), 0o600))(t)
		for range 700 {
			orFatal(log.WriteString(f.records(1, false)))(t)
			time.Sleep(100 * time.Millisecond)
		}
		f.end("00.csv:60 b.csv:20 a.csv:0! a.csv:700")
	})
}

func TestCorrectedFileReturnsToAStream(t *testing.T) {
	inFeed(t, "", "", func(t *testing.T, f *feed) {
		f.put("01.csv", clicksHeader+f.records(64, false))
		f.put("02.csv", clicksHeader+f.records(64, false))
		f.put("02.csv", clicksHeader+f.records(80, false))
		f.retryWithout(2)
		f.put("01.csv", clicksHeader+f.records(96, false))
		f.retryWithout(3) // This one was corrected before its removal.
		f.end("00.csv:60 01.csv:64 02.csv:64 02.csv:0! 01.csv:96 02.csv:80")
	})
}

func TestRestoredStreamHasTheSegmentsOfItsCheckpoint(t *testing.T) {
	inFeed(t, "", "", func(t *testing.T, f *feed) {
		file := f.backUp()
		f.put("02.csv", clicksHeader+f.records(40, false))
		f.put("01.csv", clicksHeader+f.records(60, true))
		f.retryWithout(3)
		f.put("03.csv", clicksHeader+f.records(80, false), "02.csv")
		f.destroy()
		if restored := f.restore(file); !slices.Equal(restored.Streams, []string{"run 1, step train, after segment 4"}) {
			t.Errorf("the report lists the streams %q", restored.Streams)
		}
		f.put("04.csv", clicksHeader+f.records(20, false))
		run := f.end("00.csv:60 02.csv:40 01.csv:60 03.csv:80 04.csv:20")
		replay := f.runToEnd(f.admin, &weirv1.SubmitRunRequest{Like: run.Id, Anew: true}, weirv1.RunState_RUN_STATE_SUCCEEDED)
		if digestOfTraining(t, replay) != digestOfTraining(t, run) || run.Steps[1].Outputs["versions"] != "10" {
			t.Errorf("the replay has another digest, or the removed segment has returned: %v", run.Steps[1].Outputs["versions"])
		}
	})
}

func TestDeploymentHoldsBeforeALossSpike(t *testing.T) {
	budget.FullOnly(t)
	inFeed(t, "", "notify: [{to: oncall}]", func(t *testing.T, f *feed) {
		deploy := func(name, settings string) {
			request := &weirv1.DeployRequest{RequestId: rand.Text(), Deployments: []string{fmt.Sprintf(`{"follow_run": "1", "name": %q%s}`, name, settings)}}
			orFatal(f.api.Deploy(t.Context(), request))(t)
			time.Sleep(5 * time.Second)
		}
		want := func(name string, version uint64, isHeld bool) {
			t.Helper()
			if shown := orFatal(f.api.ShowDeployment(t.Context(), &weirv1.ShowDeploymentRequest{Name: name}))(t); shown.Deployment.Version != version ||
				strings.Contains(shown.Summary, "loss spike") != isHeld {
				t.Errorf("%s serves step %d, want %d: %s", name, shown.Deployment.Version, version, shown.Summary)
			}
		}
		deploy("holds", `, "hold_on_spike": true`)
		deploy("follows", "")
		for hour := 1; hour <= 13; hour++ { // Each file takes 10 steps.
			f.put(fmt.Sprintf("%02d.csv", hour), clicksHeader+f.records(200, hour == 12))
		}
		want("holds", 113, true)
		want("follows", 133, false)
		listed := orFatal(f.api.ListSegments(t.Context(), &weirv1.ListSegmentsRequest{Run: f.run}))(t).Stream
		alerts := orFatal(f.api.ListNotifications(t.Context(), &weirv1.ListNotificationsRequest{}))(t).Notifications
		if listed.Spikes[0].FirstSegment != 13 || listed.Segments[12].GetLoss() < 2*listed.Segments[11].GetLoss() || len(alerts) != 1 || alerts[0].Event != "loss_spike" {
			t.Errorf("stream %v\nalerts %v", listed, alerts)
		}
		f.retryWithout(13)
		want("holds", 123, false)
		f.put("14.csv", clicksHeader+f.records(200, true))
		want("holds", 123, true)
		deploy("holds", `, "hold_on_spike": true`)
		want("holds", 133, false)
	})
}

func TestStreamOfARefusedSourceFails(t *testing.T) {
	t.Parallel()
	directory := t.TempDir()
	orFatal(0, errors.Join(os.Mkdir(filepath.Join(directory, "metadata"), 0o700), os.WriteFile(filepath.Join(directory, "metadata", "v1.metadata.json"), nil, 0o600)))(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		if run := c.watch(client, c.submit(client, fmt.Sprintf(streamSpec, directory, "follow: true", ""), nil).Id, nil); !strings.Contains(run.Failure.GetMessage(), "Iceberg") {
			t.Error(describe(run))
		}
	})
}

var streamFiles = flag.Int("stream-files", 50, "number of labeled files that TestStreamReadsFromACursor starts with")

// A stream of a deployment's labeled files reads each once. The test logs the CPU time of the whole cluster per file.
func TestStreamReadsFromACursor(t *testing.T) {
	useParquet(t)
	files, cpu := make([][]byte, *streamFiles), func() time.Duration {
		var usage syscall.Rusage
		orFatal(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))(t)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	for i := range files {
		encoder := orFatal(dataloader.NewEncoder("a.parquet", []dataloader.Field{{Name: "ad", Storage: dataloader.StoreText}, {Name: "click", Storage: dataloader.StoreNumber}}, model.Markers{}))(t)
		orFatal(0, errors.Join(encoder.Add([]string{fmt.Sprint("a", i%100), "0"}), encoder.Add([]string{fmt.Sprint("b", i/100), "1"})))(t)
		files[i] = append(slices.Clone(orFatal(encoder.Section())(t)), orFatal(encoder.End())(t)...)
	}
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.startNode("n1")
		client := c.client(secret)
		d := c.deployLabeled(client)
		c.stop("c1")
		dir, objects := feedback.LabelDir(traffic.LabelLogID(d.Name, d.CreatedAt.AsTime())), cas.New(scope.New(c.blobs, &weirv1.TaskScope{Team: "default"}))
		for i, content := range files {
			ref := orFatal(objects.Put(t.Context(), content))(t)
			orFatal(0, c.blobs.Put(t.Context(), fmt.Sprintf("%sfiles/%012d-2-%d-%s", dir, i+1, ref.Bytes, ref.Digest), nil))(t)
		}
		orFatal(0, c.blobs.Put(t.Context(), fmt.Sprintf("%scommits/%012d", dir, len(files)), orFatal(proto.Marshal(new(weirv1.LabelCommit)))(t)))(t)
		c.start(c.peers[0])

		id := c.submit(client, fmt.Sprintf(streamSpec, "deployment:clicks", "follow: true", ""), nil).Id
		await := func(count int) {
			for got := 0; got != count; time.Sleep(time.Second) {
				run := orFatal(client.Control().GetRun(t.Context(), &weirv1.GetRunRequest{Run: id}))(t).Run
				got = int(run.Steps[1].Stream.GetCount())
				if got > count || run.Steps[1].Stream.GetBroken() > 0 || run.EndedAt != nil {
					t.Fatalf("%d of %d segments: %s", got, count, describe(run))
				}
			}
			time.Sleep(20 * time.Second)
		}
		start := cpu()
		await(len(files))
		backlog, added := cpu(), min(len(files)/5, 100)
		for i := range added {
			c.journalRequest(d, fmt.Sprint("new", i), true)
			time.Sleep(2 * time.Second)
		}
		await(len(files) + added)
		t.Logf("%d files: %v for each in the backlog, and %v for a new one", len(files), (backlog-start)/time.Duration(len(files)), (cpu()-backlog)/time.Duration(added))
	})
}

// deployLabeled trains a model, and deploys it as clicks with a label.
func (c *cluster) deployLabeled(client *control.Client) *weirv1.Deployment {
	c.addClicks(0)
	c.wantEnd(client, c.submit(client, notifyingSpec("models", clicksInput, modelsSteps), nil).Id, weirv1.RunState_RUN_STATE_SUCCEEDED)
	settings := `{"model": "trees@1", "name": "clicks", "log": 1, "labels": {"click": {"window": "2s", "otherwise": 0}}}`
	orFatal(client.Control().Deploy(c.t.Context(), &weirv1.DeployRequest{RequestId: rand.Text(), Deployments: []string{settings}}))(c.t)
	time.Sleep(5 * time.Second)
	return orFatal(client.Control().ShowDeployment(c.t.Context(), &weirv1.ShowDeploymentRequest{Name: "clicks"}))(c.t).Deployment
}
