// Package rendezvous lets the processes of a gang find each other. Rank 0 publishes its address in the blob store and
// the other ranks poll for it, so the mechanism is the same under agents, Slurm and Kubernetes (GA4).
//
// Start with Node.Join.
package rendezvous

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/procfs"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/taskspec"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/portrange"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// maxAddressBytes bounds the size of a stored address.
const maxAddressBytes = 1 << 10

// Node is the local side of a rendezvous.
type Node struct {
	// Host is the address at which other machines reach this one, and Ports the range on which tasks may listen.
	Host  string
	Ports portrange.Range
	// Store is where addresses are published.
	Store  blob.Store
	Logger *slog.Logger
}

// Join performs the rendezvous for one process of a command gang, and returns the variables that distributed training
// libraries expect. Rank 0 picks a port and publishes its address; the other ranks wait for it. shared is
// device.Allocation.Shared, and base is the process's environment so far.
func (n Node) Join(ctx context.Context, spec *weirv1.TaskSpec, shared bool, base []string) (environment []string, err error) {
	gang := spec.GetGang()
	if gang == nil || spec.GetJob() != nil { // The nodes of a Slurm job exchange addresses in package job.
		return nil, nil
	}
	key := AddressKey(spec.GetTaskId())
	var address string
	if gang.GetRank() == 0 {
		port, err := n.freePort()
		if err != nil {
			return nil, err
		}
		address = net.JoinHostPort(n.Host, strconv.Itoa(port))
		if err := n.Store.PutUnsynced(ctx, key, []byte(address)); err != nil {
			return nil, fmt.Errorf("publish this process's address to the gang: %w", err)
		}
	} else if address, err = n.AwaitAddress(ctx, key); err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("invalid address for the gang's rank 0 process: %w", err)
	}
	environment = append(gangEnvironment(gang, host, port, spec.GetResources().GetGpus(), shared), elasticEnvironment(spec)...)
	return append(environment, interfaceEnvironment(interfaceOf(n.Host), base, procfs.Read(os.DirFS("/"), "etc/nccl.conf"))...), nil
}

// AddressKey returns the blob key at which rank 0 publishes its address for its round. The object is deleted with the
// run's checkpoints.
func AddressKey(taskID string) string {
	return "checkpoints/" + taskspec.RoundID(taskID) + ".address"
}

// AwaitAddress polls the blob store until an address is published at key.
func (n Node) AwaitAddress(ctx context.Context, key string) (string, error) {
	retry := backoff.Exponential{Initial: 20 * time.Millisecond, Max: time.Second}
	for attempt := 1; ; attempt++ {
		content, err := n.Store.Get(ctx, key, maxAddressBytes)
		if err == nil {
			return string(content), nil
		}
		if !errors.Is(err, blob.ErrNotFound) && ctx.Err() == nil {
			n.Logger.Debug("the address of process 0 is not known yet", "key", key, "error", err)
		}
		if !wait.Sleep(ctx, retry.Delay(attempt)) {
			return "", context.Cause(ctx)
		}
	}
}

// LocalEnvironment returns the variables of Join for a process whose whole gang runs on this machine.
func LocalEnvironment(spec *weirv1.TaskSpec, rank uint32, port string, base []string) []string {
	const host = "127.0.0.1"
	size := spec.GetGang().GetSize()
	place := &weirv1.GangPlace{Rank: rank, Size: size, LocalRank: rank, LocalSize: size, Nodes: 1}
	environment := gangEnvironment(place, host, port, spec.GetResources().GetGpus(), false)
	environment = append(environment, elasticEnvironment(&weirv1.TaskSpec{TaskId: spec.GetTaskId(), Gang: place})...)
	return append(environment, interfaceEnvironment(interfaceOf(host), base, "")...)
}

// gangEnvironment returns a process's rank variables. They are the variables of torch.distributed, which DeepSpeed,
// Accelerate and Lightning also use; the defaults of torchrun, which treats each process as a node; and the variables of
// JAX.
func gangEnvironment(gang *weirv1.GangPlace, host, port string, gpus uint32, shared bool) []string {
	format := func(v uint32) string { return strconv.FormatUint(uint64(v), 10) }
	rank, size, localRank := format(gang.GetRank()), format(gang.GetSize()), format(gang.GetLocalRank())
	environment := []string{
		"RANK=" + rank, "WORLD_SIZE=" + size, "LOCAL_RANK=" + localRank, "LOCAL_WORLD_SIZE=" + format(gang.GetLocalSize()),
		"GROUP_RANK=" + format(gang.GetNodeRank()), "GROUP_WORLD_SIZE=" + format(gang.GetNodes()), "NODE_RANK=" + format(gang.GetNodeRank()),
		"MASTER_ADDR=" + host, "MASTER_PORT=" + port,
		"PET_NNODES=" + size, "PET_NODE_RANK=" + rank, "PET_MASTER_ADDR=" + host, "PET_MASTER_PORT=" + port,
		"JAX_COORDINATOR_ADDRESS=" + net.JoinHostPort(host, port), "JAX_NUM_PROCESSES=" + size, "JAX_PROCESS_ID=" + rank,
	}
	if gpus > 1 {
		environment = append(environment, "PET_NPROC_PER_NODE="+format(gpus))
	}
	if shared { // JAX would otherwise use every visible GPU.
		environment = append(environment, "JAX_LOCAL_DEVICE_IDS="+localRank)
	}
	return environment
}

// elasticEnvironment returns the variables that torchrun sets besides the ranks; libraries detect torchrun by the run id.
// TORCHELASTIC_USE_AGENT_STORE is false because rank 0 hosts the store.
func elasticEnvironment(spec *weirv1.TaskSpec) []string {
	id := strings.Split(spec.GetTaskId(), "/")    // run, step, attempt, role, index, incarnation
	incarnation, _ := strconv.Atoi(id[len(id)-1]) // counts from 1, and is the same for all ranks
	return []string{
		"ROLE_NAME=default",
		fmt.Sprint("ROLE_RANK=", spec.GetGang().GetRank()),
		fmt.Sprint("ROLE_WORLD_SIZE=", spec.GetGang().GetSize()),
		"TORCHELASTIC_RUN_ID=" + strings.Join(id[:min(3, len(id))], "-"),
		fmt.Sprint("TORCHELASTIC_RESTART_COUNT=", max(incarnation-1, 0)),
		"TORCHELASTIC_USE_AGENT_STORE=False",
	}
}

// interfaceEnvironment points the communication libraries to the network interface of this node. By default Gloo uses
// the address of the host name, which is often a loopback address, and NCCL the first interface, which may be a bridge.
// A choice in the base environment or in ncclConf, the contents of /etc/nccl.conf, takes precedence.
func interfaceEnvironment(iface string, base []string, ncclConf string) (environment []string) {
	if iface == "" {
		return nil
	}
	for _, name := range []string{"GLOO_SOCKET_IFNAME", "TP_SOCKET_IFNAME"} {
		if !taskenv.Has(base, name) {
			environment = append(environment, name+"="+iface)
		}
	}
	const nccl = "NCCL_SOCKET_IFNAME"
	if !taskenv.Has(base, nccl) && !taskenv.Has(base, "NCCL_CONF_FILE") && !taskenv.Has(strings.Split(ncclConf, "\n"), nccl) {
		environment = append(environment, nccl+"=="+iface) // Without the second "=" it is a prefix: eth1 matches eth10.
	}
	return environment
}

// interfaceOf returns the name of the network interface that has the host's address, or "".
func interfaceOf(host string) string {
	addresses, err := net.LookupHost(host)
	if err != nil {
		return ""
	}
	interfaces, _ := net.Interfaces() // on failure, the libraries use their defaults
	for _, iface := range interfaces {
		addrs, _ := iface.Addrs()
		for _, address := range addrs {
			if network, ok := address.(*net.IPNet); ok && slices.Contains(addresses, network.IP.String()) {
				return iface.Name
			}
		}
	}
	return ""
}

// freePort returns a currently free port on which a task can listen. The port is not reserved, so the task should bind
// it soon.
func (n Node) freePort() (int, error) {
	listener, err := n.Ports.Listen(n.Host, portrange.ListenTCP)
	if err != nil {
		return 0, fmt.Errorf("find a port for a task: %w", err)
	}
	return listener.Addr().(*net.TCPAddr).Port, listener.Close()
}
