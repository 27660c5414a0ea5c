package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/host/netns"
	"github.com/weir-ml/weir/internal/plugin"
)

// ddpResult holds the step times of DistributedDataParallel with its fastest bucket size, in milliseconds.
type ddpResult struct {
	times       []float64
	description string
}

// measureDDP trains the model of a case with DistributedDataParallel, with one rank on each host.
func (n *networkBench) measureDDP(ctx context.Context, c stepCase) (ddpResult, error) {
	if err := n.describeTorch(ctx); err != nil {
		return ddpResult{}, err
	}
	outputs := make([][]byte, c.job.workers)
	rendezvous := filepath.Join(n.dir, "rendezvous-"+strings.ReplaceAll(c.name, "/", "-"))
	defer os.Remove(rendezvous) // The next run must not find the addresses of this one.
	err := withHosts(c.job, len(outputs), func(_ *netns.LAN, hosts []*netns.Host) error {
		group, ctx := errgroup.WithContext(ctx)
		for rank, h := range hosts {
			arguments := []string{filepath.Join(n.dir, "code", "ddp.py"), rendezvous}
			for _, number := range []int{rank, len(hosts), c.job.units(), c.job.batch, warmUpSteps, repeats, n.windowSteps(c.job)} {
				arguments = append(arguments, fmt.Sprint(number))
			}
			command := h.Command(ctx, plugin.Interpreter(), append(arguments, c.buckets...)...)
			command.Env = append(os.Environ(), "GLOO_SOCKET_IFNAME="+netns.Interface)
			group.Go(func() (err error) {
				outputs[rank], err = outputOf(command)
				return err
			})
		}
		return group.Wait()
	})
	if err != nil {
		return ddpResult{}, fmt.Errorf("PyTorch DDP: %w", err)
	}
	return fastestBucket(outputs[0], c.buckets)
}

// fastestBucket parses the output of ddp.py.
func fastestBucket(output []byte, buckets []string) (ddpResult, error) {
	var times [][]float64
	if err := json.Unmarshal(lastLine(output), &times); err != nil || len(times) != len(buckets) {
		return ddpResult{}, fmt.Errorf("PyTorch DDP: unexpected output %q", output)
	}
	var best ddpResult
	var medians []string
	for i, bucket := range buckets {
		if best.times == nil || median(times[i]) < median(best.times) {
			best.times = times[i]
		}
		if _, err := strconv.Atoi(bucket); err == nil {
			bucket += " MB"
		}
		medians = append(medians, fmt.Sprintf("%s buckets: %.0f", bucket, median(times[i])))
	}
	best.description = "PyTorch DDP with gloo (" + strings.Join(medians, ", ") + ")"
	return best, nil
}

// measureGoodput returns the payload rate of one TCP connection between two hosts, in bits per second.
func measureGoodput(ctx context.Context) (goodput float64, err error) {
	const size = linkRate / 8 // about one second
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = withHosts(networkJob{}, 2, func(_ *netns.LAN, hosts []*netns.Host) error {
		var listener net.Listener
		if err := hosts[0].Do(func() (err error) { listener, err = net.Listen("tcp", hosts[0].Address+":0"); return err }); err != nil {
			return err
		}
		defer listener.Close()
		sender, err := dialFrom(ctx, hosts[1], listener.Addr().String())
		if err != nil {
			return err
		}
		defer sender.Close()
		receiver, err := listener.Accept() // The connection is already established.
		if err != nil {
			return err
		}
		defer receiver.Close()
		context.AfterFunc(ctx, func() { _, _ = sender.Close(), receiver.Close() }) // ends the transfer with an error
		var group errgroup.Group
		payload, began := make([]byte, size), time.Now()
		group.Go(func() error {
			_, err := sender.Write(payload)
			return err
		})
		_, err = io.CopyN(io.Discard, receiver, size)
		goodput = 8 * size / time.Since(began).Seconds()
		return errors.Join(err, group.Wait())
	})
	return goodput, err
}

// dialFrom opens a TCP connection from a host to an IP address and port.
func dialFrom(ctx context.Context, h *netns.Host, address string) (conn net.Conn, err error) {
	err = h.Do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// outputOf runs a child process and returns its standard output. An error includes its standard error.
func outputOf(command *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	command.Stdout, command.Stderr = &stdout, &stderr
	err := startChild(command)
	if err == nil {
		err = command.Wait()
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.Bytes(), nil
}
