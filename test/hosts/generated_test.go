//go:build linux

package hosts

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
)

// connect returns an API client with the login and the network of the laptop.
func (c *cluster) connect() *control.Client {
	c.t.Helper()
	_, addresses, _ := strings.Cut(weirArgs(c.t, c.loginLine)[1], "@")
	client, err := control.New(control.Config{
		Addresses: strings.Split(addresses, ","), Token: strings.TrimSpace(c.laptop.mustRun("api", "--token")),
		Dial: func(ctx context.Context, address string) (conn net.Conn, err error) {
			err = c.laptop.host.Do(func() (err error) {
				conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
				return err
			})
			return conn, err
		},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// Only here do generated jobs mix shared memory with TLS, and use relays and the backups on a worker's node.
func TestGeneratedJobsOnThreeHosts(t *testing.T) {
	soak.Only(t)
	c := setUpCluster(t, 1, 3)
	c.awaitReady()
	runner := jobgen.Cluster{Control: c.connect().Control(), Timeout: hang.Timeout, OneReplay: true}
	for _, job := range jobgen.Sample(t, 8, jobgen.Wide, jobgen.Network, jobgen.Embedding, jobgen.Trees, jobgen.Retrieval) {
		t.Run(job.Name, func(t *testing.T) {
			t.Parallel()
			runner.Check(t, job)
		})
	}
}

const shardedWorkflow = `apiVersion: weir/v1
kind: Workflow
name: sharded
inputs:
  data: {type: file, default: line.csv}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y, predict: number}}
  train:
    operator: train
    cache: false
    with:
      data: ${steps.split.train}
      model: {layers: [{type: dense, units: 256}, {type: dense, units: 256}]}
      model_parallel: {split: layers, shards: 2}
      optimizer: {name: sgd, learning_rate: 0.001}
      replicas: 3
      workers: 2
      servers: 3
      batch: 4
      epochs: 1
`

// While the replacement of a server takes its partitions back, assignments follow each other so fast that processes miss
// some (L11).
func TestShardedJobAlwaysSurvivesAKilledServer(t *testing.T) {
	soak.Only(t)
	c := setUpCluster(t, 1, 3)
	c.awaitReady()
	random := rand.New(rand.NewPCG(jobgen.Seed(t), 0))
	table := "a,b,y\n"
	for range 400 {
		a, b := random.NormFloat64(), random.NormFloat64()
		table += fmt.Sprintf("%.3f,%.3f,%.3f\n", a, b, 2*a-b)
	}
	for name, content := range map[string]string{"sharded.yaml": shardedWorkflow, "line.csv": table} {
		if err := os.WriteFile(filepath.Join(c.laptop.home, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	api := c.connect().Control()
	train := func(arguments ...string) (digest any) {
		c.laptop.mustRun(arguments...)
		var run linksRun
		if err := json.Unmarshal([]byte(c.laptop.mustRun("run", "show", "-o", "json")), &run); err != nil {
			t.Fatal(err)
		}
		return run.Steps[1].Outputs["digest"]
	}
	kill := &weirv1.Fault{Step: "train", Role: weirv1.Role_ROLE_PS, Index: 1, Version: 2}
	for _, split := range []string{"layers", "pipeline"} {
		want := train("submit", "sharded.yaml", "--watch", "--set", "train.model_parallel.split="+split)
		for i := range 50 {
			pause := &weirv1.Fault{
				Step: "train", Role: []weirv1.Role{weirv1.Role_ROLE_PS, weirv1.Role_ROLE_WORKER}[i%2],
				Kind: string(fault.Stop), Version: 2 + random.Uint64N(20), ForMs: 20 + random.Uint64N(300),
			}
			request := &weirv1.SubmitRunRequest{RequestId: fmt.Sprint(split, i), Base: "last", Faults: []*weirv1.Fault{kill, pause}}
			if _, err := api.SubmitRun(t.Context(), request); err != nil {
				t.Fatal(err)
			}
			if got := train("run", "watch", "last"); got != want {
				t.Fatalf("with the pause %v, the digest is %v, want %v", pause, got, want)
			}
		}
	}
}
