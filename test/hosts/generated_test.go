//go:build linux

package hosts

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/control"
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
