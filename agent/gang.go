package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// minPollInterval and maxPollInterval bound the backoff between polls for an address.
	minPollInterval, maxPollInterval = 20 * time.Millisecond, time.Second
	// maxAddressBytes bounds the size of a stored address.
	maxAddressBytes = 1 << 10
)

// Join performs the rendezvous for one process of a command gang, and returns the variables that distributed training
// libraries expect. Rank 0 picks a port and publishes its address; the other ranks wait for it. shared is
// device.Allocation.Shared, and base is the process's environment so far.
func (r *runner) Join(ctx context.Context, spec *weirv1.TaskSpec, shared bool, base []string) (environment []string, err error) {
	gang := spec.GetGang()
	if gang == nil || spec.GetJob() != nil { // The nodes of a Slurm job exchange addresses in package job.
		return nil, nil
	}
	key := AddressKey(spec.GetTaskId())
	var address string
	if gang.GetRank() == 0 {
		port, err := r.taskPort()
		if err != nil {
			return nil, err
		}
		address = net.JoinHostPort(r.cfg.Host, strconv.Itoa(port))
		if err := r.store.PutUnsynced(ctx, key, []byte(address)); err != nil {
			return nil, fmt.Errorf("publish this process's address to the gang: %w", err)
		}
	} else if address, err = r.AwaitAddress(ctx, key); err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("invalid address for the gang's rank 0 process: %w", err)
	}
	environment = append(gangEnvironment(gang, host, port, spec.GetResources().GetGpus(), shared), elasticEnvironment(spec)...)
	return append(environment, interfaceEnvironment(interfaceOf(r.cfg.Host), base, Read(os.DirFS("/"), "etc/nccl.conf"))...), nil
}

// AddressKey returns the blob key at which rank 0 publishes its address for its round. The object is deleted with the
// run's checkpoints.
func AddressKey(taskID string) string {
	return "checkpoints/" + RoundID(taskID) + ".address"
}

// AwaitAddress polls the blob store until an address is published at key.
func (r *runner) AwaitAddress(ctx context.Context, key string) (string, error) {
	for pause := minPollInterval; ; pause = min(2*pause, maxPollInterval) {
		content, err := r.store.Get(ctx, key, maxAddressBytes)
		if err == nil {
			return string(content), nil
		}
		if !errors.Is(err, blob.ErrNotFound) && ctx.Err() == nil {
			r.logger.Debug("the address of process 0 is not known yet", "key", key, "error", err)
		}
		select {
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// gangEnvironment returns a process's rank variables: those of torch.distributed, which DeepSpeed, Accelerate and
// Lightning also use; the defaults of torchrun, which treats each process as a node; and those of JAX.
func gangEnvironment(gang *weirv1.GangPlace, host, port string, gpus uint32, shared bool) []string {
	number := func(n uint32) string { return strconv.FormatUint(uint64(n), 10) }
	rank, size, local := number(gang.GetRank()), number(gang.GetSize()), number(gang.GetLocalRank())
	environment := []string{
		"RANK=" + rank, "WORLD_SIZE=" + size, "LOCAL_RANK=" + local, "LOCAL_WORLD_SIZE=" + number(gang.GetLocalSize()),
		"GROUP_RANK=" + number(gang.GetNodeRank()), "GROUP_WORLD_SIZE=" + number(gang.GetNodes()), "NODE_RANK=" + number(gang.GetNodeRank()),
		"MASTER_ADDR=" + host, "MASTER_PORT=" + port,
		"PET_NNODES=" + size, "PET_NODE_RANK=" + rank, "PET_MASTER_ADDR=" + host, "PET_MASTER_PORT=" + port,
		"JAX_COORDINATOR_ADDRESS=" + net.JoinHostPort(host, port), "JAX_NUM_PROCESSES=" + size, "JAX_PROCESS_ID=" + rank,
	}
	if gpus > 1 {
		environment = append(environment, "PET_NPROC_PER_NODE="+number(gpus))
	}
	if shared { // JAX would otherwise use every visible GPU.
		environment = append(environment, "JAX_LOCAL_DEVICE_IDS="+local)
	}
	return environment
}

// elasticEnvironment returns the variables that torchrun sets besides the ranks; libraries detect it by the run id.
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
func interfaceEnvironment(device string, base []string, ncclConf string) (environment []string) {
	if device == "" {
		return nil
	}
	for _, name := range []string{"GLOO_SOCKET_IFNAME", "TP_SOCKET_IFNAME"} {
		if !Has(base, name) {
			environment = append(environment, name+"="+device)
		}
	}
	const nccl = "NCCL_SOCKET_IFNAME"
	if !Has(base, nccl) && !Has(base, "NCCL_CONF_FILE") && !Has(strings.Split(ncclConf, "\n"), nccl) {
		environment = append(environment, nccl+"=="+device) // Without the second "=" it is a prefix: eth1 matches eth10.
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
	for _, device := range interfaces {
		own, _ := device.Addrs()
		for _, address := range own {
			if network, ok := address.(*net.IPNet); ok && slices.Contains(addresses, network.IP.String()) {
				return device.Name
			}
		}
	}
	return ""
}

// ThreadVariables set the thread pool sizes of the common numerical libraries.
var ThreadVariables = []string{"OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMEXPR_NUM_THREADS", "VECLIB_MAXIMUM_THREADS"}

// WithThreads sets each unset variable of ThreadVariables to the task's CPU request, rounded up. By default, every
// library would start one thread per CPU of the machine.
func WithThreads(environment []string, cpuMillis uint32) []string {
	if cpuMillis == 0 {
		return environment
	}
	threads := strconv.Itoa(int(cpuMillis+999) / 1000)
	for _, name := range ThreadVariables {
		if !Has(environment, name) {
			environment = append(environment, name+"="+threads)
		}
	}
	return environment
}
