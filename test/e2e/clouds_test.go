//go:build clouds

package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// cloudsBinary returns the program from the archive of weir-clouds, which it builds and unpacks once.
func cloudsBinary(t *testing.T) string {
	t.Helper()
	soak.Only(t)
	platform := runtime.GOOS + "_" + runtime.GOARCH
	dir, name := filepath.Join(rootDir, "clouds"), "weir-clouds_0.0.0_"+platform
	binary := filepath.Join(dir, name, "weir")
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	for _, arguments := range [][]string{
		{"go", "build", "-C", "../..", "-tags", "clouds", "-ldflags", hang.LinkerFlags(), "-o", filepath.Join(dir, platform, "weir-clouds"), "./cmd/weir"},
		{"go", "run", "-C", "../../tools/package", ".", "-built", dir, "-out", dir, "-version", "0.0.0"},
		{"tar", "-C", dir, "-xzf", filepath.Join(dir, name+".tar.gz")},
	} {
		command := exec.Command(arguments[0], arguments[1:]...)
		command.Env = append(os.Environ(), "CGO_ENABLED=0")
		if output, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", arguments, err, output)
		}
	}
	return binary
}

// It also installs the emulators for the other tests.
func TestCloudsBuildIsPackaged(t *testing.T) {
	binary := cloudsBinary(t)
	for build, path := range map[string]string{"clouds": binary, "lean": weirBinary(t)} {
		info, err := os.Stat(path)
		if r := run(t, path, baseEnvironment(t.TempDir()), "version"); err != nil || !strings.Contains(r.stdout, build+" build") {
			t.Fatalf("weir version of the %s build: %+v, %v", build, r, err)
		}
		t.Logf("the %s build has %.1f MB", build, float64(info.Size())/1e6)
	}
	notices, err := os.ReadFile(filepath.Join(filepath.Dir(binary), "THIRD_PARTY_NOTICES"))
	for _, module := range []string{"cloud.google.com/go/storage", "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob"} {
		if !bytes.Contains(notices, []byte(module)) {
			t.Errorf("the notices lack %s: %v", module, err)
		}
	}
	for _, cloud := range emulators {
		cloud.start(t)
	}
}

func openEmulated(t *testing.T, url string) blob.Store {
	t.Helper()
	store, err := bucket.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestEveryCloudConforms(t *testing.T) {
	for _, cloud := range emulators {
		t.Run(cloud.name, func(t *testing.T) {
			e := cloud.start(t)
			blobtest.Run(t, func(t *testing.T) blob.Store { return openEmulated(t, e.keyURL(rand.Text())) })

			var inputs *bucket.Policy
			for _, size := range []int{0, 1, 9 << 20} {
				want, key := bytes.Repeat([]byte{7}, size), strconv.Itoa(size)
				if err := openEmulated(t, e.keyURL("inputs")).Put(t.Context(), key, want); err != nil {
					t.Fatal(err)
				}
				if isChecked, err := blob.Verify(t.Context(), openEmulated(t, e.keyURL("inputs")), key); !isChecked || err != nil {
					t.Errorf("an object of %d bytes has no valid checksum: %v", size, err)
				}
				object, err := inputs.OpenObject(t.Context(), e.keyURL("inputs/"+key))
				if err != nil {
					t.Fatal(err)
				}
				if got, err := io.ReadAll(object); err != nil || !bytes.Equal(got, want) {
					t.Errorf("read %d of %d bytes: %v", len(got), size, err)
				}
			}
			if urls, err := inputs.Below(t.Context(), e.keyURL("inputs/")); len(urls) != 3 {
				t.Errorf("found %v, %v; want three objects", urls, err)
			}
			for url, lacksBucket := range map[string]bool{e.keyURL("absent"): false, e.scheme + "://absent/a" + e.query: true} {
				_, err := inputs.OpenObject(t.Context(), url)
				if !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "no such bucket") != lacksBucket {
					t.Errorf("%s: %v", url, err)
				}
			}
		})
	}
}

// On each cloud, which holds the store and the input: a training with a killed server, a deployment, garbage collection,
// and a restore from the store alone, after which a machine without credentials joins, serves and trains.
func TestEveryCloudLosesNothing(t *testing.T) {
	binary, want := cloudsBinary(t), referenceResult(t)
	digits := filepath.Join("..", "..", "examples", "digits")
	content, err := os.ReadFile(filepath.Join(digits, "digits.csv.gz"))
	if err != nil {
		t.Fatal(err)
	}
	for _, cloud := range emulators {
		e := cloud.start(t)
		t.Run(cloud.name, func(t *testing.T) {
			t.Parallel() // Garbage collection waits for up to two minutes.
			table := newTrainingTable(t, "STORAGE")
			table.add("directory", want, 0)
			if err := openEmulated(t, e.keyURL("data")).Put(t.Context(), "digits.csv.gz", content); err != nil {
				t.Fatal(err)
			}
			data, storage := "data="+e.keyURL("data/digits.csv.gz"), e.keyURL("cluster")
			c := startDev(t, binary, filepath.Join(t.TempDir(), "cluster"), []string{"--storage", storage}, e.environment...)
			stop := sync.OnceFunc(func() { c.close(t) })
			defer stop()

			trained := c.mustSucceed(t, trainSpec, "-p", data, "--fault", fmt.Sprintf("train/ps/0@%d", want.Versions/2))
			got, restarts := resultOf(t, c, trained)
			table.add(cloud.name+", server killed", got, restarts)
			if got != want || restarts < 1 {
				t.Errorf("got %+v and %d processes replaced, want %+v and at least 1", got, restarts, want)
			}
			c.mustSucceed(t, filepath.Join(digits, "digits.yaml"), "-p", data)
			prediction := c.predictDigit(t)
			c.replaceTable(t, e, data)
			c.collectRun(t, openEmulated(t, storage), c.mustSucceed(t, trainSpec, "-p", data))

			_, secret := c.credentials(t)
			// A revocation returns once the store has all earlier changes.
			var token struct{ About struct{ ID string } }
			if err := json.Unmarshal([]byte(c.outputOrFail(t, "api", "/tokens", "--data", `{"person": "ada"}`)), &token); err != nil {
				t.Fatal(err)
			}
			c.outputOrFail(t, "token", "rm", token.About.ID)
			stop()
			if err := os.RemoveAll(c.directory); err != nil {
				t.Fatal(err)
			}

			restored := restoreAndJoin(t, binary, e, storage, secret)
			if got, _ := resultOf(t, restored, trained); got != want {
				t.Errorf("the checkpoint after the restore is of %+v, want %+v", got, want)
			}
			if logs := restored.outputOrFail(t, "run", "logs", "1"); !strings.Contains(logs, "data split") {
				t.Errorf("the log after the restore: %s", logs)
			}
			restored.outputOrFail(t, "admin", "buckets", "allow", e.keyURL("data"))
			got, restarts = train(t, restored, "-p", data)
			table.add(cloud.name+", restored", got, restarts)
			if got != want {
				t.Errorf("after the restore: got %+v, want %+v", got, want)
			}
			if got := restored.predictDigit(t); got != prediction {
				t.Errorf("the prediction after the restore is %s, want %s", got, prediction)
			}
		})
	}
}

// replaceTable has a step create a table in the bucket, and another one replace it.
func (c *cluster) replaceTable(t *testing.T, e emulator, data string) {
	t.Helper()
	spec := writeTestFile(t, filepath.Join(t.TempDir(), "write.yaml"), workflowHead+`inputs: {data: {type: file}, to: {type: string}, digit: {type: integer}}
steps: {pick: {operator: transform, with: {data: "${inputs.data}", where: "label == ${inputs.digit}", columns: [label], to: "${inputs.to}"}}}`)
	for _, digit := range []string{"3", "7"} {
		c.mustSucceed(t, spec, "-p", data, "-p", "to="+e.keyURL("results/picked.csv"), "-p", "digit="+digit)
		table, err := openEmulated(t, e.keyURL("results")).Get(t.Context(), "picked.csv", 1<<20)
		if rows := slices.Compact(strings.Fields(string(table))); err != nil || !slices.Equal(rows, []string{"label", digit}) {
			t.Errorf("the table in the bucket has the rows %q, %v; want only %s", rows, err, digit)
		}
	}
}

// predictDigit waits until the deployment "digits" responds, and returns its prediction for one record.
func (c *cluster) predictDigit(t *testing.T) string {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(200 * time.Millisecond) {
		r := c.weir(t, "predict", "digits", strings.Repeat("3,", 63)+"3")
		if r.code == 0 && r.stdout != "" {
			return r.stdout
		}
		if time.Now().After(deadline) {
			t.Fatalf("weir predict: %+v", r)
		}
	}
}

// collectRun removes a run, and collects garbage until its checkpoint is gone.
func (c *cluster) collectRun(t *testing.T, store blob.Store, record *runRecord) {
	t.Helper()
	manifest := record.step(t, "train").Checkpoint.Manifest
	if _, err := store.Get(t.Context(), manifest, 1<<20); err != nil {
		t.Fatal(err)
	}
	c.outputOrFail(t, "run", "rm", fmt.Sprint(record.Number))
	for deadline := time.Now().Add(2*time.Minute + hang.Timeout); ; time.Sleep(time.Second) {
		c.outputOrFail(t, "store", "prune")
		if _, err := store.Get(t.Context(), manifest, 1<<20); errors.Is(err, blob.ErrNotFound) {
			return
		} else if time.Now().After(deadline) {
			t.Fatalf("%s of a removed run was not deleted: %v", manifest, err)
		}
	}
}

// restoreAndJoin restores a cluster from its store, and joins a machine that has no cloud variables.
func restoreAndJoin(t *testing.T, binary string, e emulator, storage, secret string) *cluster {
	t.Helper()
	dir, port := t.TempDir(), strconv.Itoa(reservePorts(t))
	state, secretFile := filepath.Join(dir, "coordinator"), filepath.Join(dir, "secret")
	if err := os.WriteFile(secretFile, []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(environment []string, arguments ...string) {
		var output bytes.Buffer
		command := exec.Command(binary, append(arguments, "--host", "127.0.0.1", "--metrics-listen", "")...)
		command.Env, command.Stdout, command.Stderr, command.SysProcAttr = environment, &output, &output, exitWithParent()
		command.WaitDelay = time.Second // A gateway may keep the output open.
		if err := command.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = command.Process.Kill() // It may have exited already.
			_ = command.Wait()         // The error only reports the kill.
			if t.Failed() {
				t.Logf("weir %s:\n%s", arguments[0], &output)
			}
		})
	}
	admin := baseEnvironment(dir, e.environment...)
	c := &cluster{binary: binary, environment: slices.Concat(admin, []string{"WEIR_TOKEN=" + secret, "WEIR_ADDR=127.0.0.1:" + port})}
	c.outputOrFail(t, "admin", "restore", "--storage", storage, "--secret-file", secretFile, "--dir", state)
	start(admin, "coordinator", "--port", port, "--storage", storage, "--dir", state)
	timeout := make(chan struct{})
	defer time.AfterFunc(hang.Timeout, func() { close(timeout) }).Stop()
	if !awaitPort("127.0.0.1:"+port, timeout) {
		t.Fatal("the restored coordinator does not listen")
	}
	invitation := regexp.MustCompile(`[^\s'"=]+@127\.0\.0\.1:\d+`).FindString(c.outputOrFail(t, "node", "token"))

	home := filepath.Join(dir, "node")
	join := []string{"agent", "--join", invitation, "--name", "joined", "--serve-port", "0", "--user-ids", "none"}
	join = append(join, "--identity", filepath.Join(home, "identity"), "--dir", filepath.Join(home, "tasks"))
	if e.scheme != "s3" {
		r := run(t, weirBinary(t), baseEnvironment(home), append(join, "--host", "127.0.0.1", "--metrics-listen", "")...)
		if r.code == 0 || !strings.Contains(r.stderr, "weir-clouds") {
			t.Errorf("a lean node joins: %+v", r)
		}
	}
	t.Cleanup(func() { stopServing(home) })
	start(baseEnvironment(home), join...)
	return c
}
