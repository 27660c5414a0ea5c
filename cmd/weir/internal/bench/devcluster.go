package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

// devCluster describes a temporary development cluster.
type devCluster struct {
	weir launcher
	// dir gets the cluster's files and the workflow, whose paths are relative to it.
	dir                string
	flags, environment []string
}

// with starts the cluster, uploads the files of a workflow, and calls f with the request that submits it.
func (c devCluster) with(ctx context.Context, workflow string, f func(weirv1.ControlClient, *weirv1.SubmitRunRequest) error) (err error) {
	file, home := filepath.Join(c.dir, "workflow.yaml"), filepath.Join(c.dir, "cluster")
	if err := os.WriteFile(file, []byte(workflow), 0o600); err != nil {
		return err
	}
	submission, err := client.Prepare(ctx, file, nil)
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	contextPath := filepath.Join(home, "context.json")
	dev := c.weir(ctx, append([]string{"dev", "--port", "0", "--serve-port", "0", "--dir", filepath.Join(home, "data")}, c.flags...)...)
	dev.Env = slices.Concat(daemonEnvironment(os.Environ(), home, ""), []string{"WEIR_CONTEXT=" + contextPath}, c.environment)
	stop, err := startCluster(dev)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	api, err := connect(contextPath)
	if err != nil {
		return err
	}
	defer api.Close()
	if err := submission.Store(ctx, api.Control(), nil); err != nil {
		return err
	}
	return f(api.Control(), submission.Request)
}
