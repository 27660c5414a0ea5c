package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// firstLook and lastLook are the pauses between two looks for the address of a gang.
	firstLook, lastLook = 20 * time.Millisecond, time.Second
	// maxAddressBytes is more than an address has.
	maxAddressBytes = 1 << 10
)

// meet tells the process of a gang of commands with whom it runs, in the variables that libraries look for. Process 0 gets a port to listen
// on, and the others find its address in the store: so machines need to know nothing of each other, whoever starts the processes there.
func (r *runner) meet(ctx context.Context, spec *weirv1.TaskSpec, shared bool) (environment []string, err error) {
	gang := spec.GetGang()
	if gang == nil || spec.GetJob() != nil { // The nodes of a job meet by themselves.
		return nil, nil
	}
	key := addressKey(spec.GetTaskId())
	var address string
	if gang.GetRank() == 0 {
		port, err := r.taskPort()
		if err != nil {
			return nil, err
		}
		address = net.JoinHostPort(r.cfg.Host, strconv.Itoa(port))
		if err := r.store.PutUnsynced(ctx, key, []byte(address)); err != nil {
			return nil, fmt.Errorf("tell the other processes where this one is: %w", err)
		}
	} else if address, err = r.findAddress(ctx, key); err != nil {
		return nil, err
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("process 0 has no address: %w", err)
	}
	return gangEnvironment(gang, host, port, spec.GetResources().GetGpus(), shared, interfaceOf(r.cfg.Host)), nil
}

// addressKey is where process 0 leaves its address for those that begin with it. It goes with the checkpoints of the run.
func addressKey(taskID string) string {
	return "checkpoints/" + roundOf(taskID) + ".address"
}

// findAddress waits until process 0 has an address.
func (r *runner) findAddress(ctx context.Context, key string) (string, error) {
	for pause := firstLook; ; pause = min(2*pause, lastLook) {
		content, err := r.store.Get(ctx, key, maxAddressBytes)
		if err == nil {
			return string(content), nil
		}
		if !errors.Is(err, blob.ErrNotFound) && ctx.Err() == nil {
			r.logger.Debug("the address of process 0 is not read yet", "key", key, "error", err)
		}
		select {
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// gangEnvironment returns the variables of a process: those of torch.distributed, by which DeepSpeed, Accelerate and Lightning go, too; the defaults of
// torchrun, for which each process is a node; and those of JAX.
func gangEnvironment(gang *weirv1.GangPlace, host, port string, gpus uint32, shared bool, device string) []string {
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
	if shared { // JAX would take all GPUs that it sees.
		environment = append(environment, "JAX_LOCAL_DEVICE_IDS="+local)
	}
	if device != "" { // Else Gloo takes the address that the name of the machine has, which often is one that only this machine reaches.
		environment = append(environment, "GLOO_SOCKET_IFNAME="+device, "TP_SOCKET_IFNAME="+device)
	}
	return environment
}

// interfaceOf returns the name of the network interface with the address of this node, "" if none has it.
func interfaceOf(host string) string {
	addresses, err := net.LookupHost(host)
	if err != nil {
		return ""
	}
	interfaces, _ := net.Interfaces() // without them, libraries choose by themselves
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

// threadVariables are those by which the libraries below programs decide how many threads compute.
var threadVariables = []string{"OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMEXPR_NUM_THREADS", "VECLIB_MAXIMUM_THREADS"}

// withThreads lets a command compute with as many threads as it has cores, unless it says itself how many. Without that each would take those
// of the whole machine.
func withThreads(environment []string, cpuMillis uint32) []string {
	if cpuMillis == 0 {
		return environment
	}
	threads := strconv.Itoa(int(cpuMillis+999) / 1000)
	for _, name := range threadVariables {
		if !has(environment, name) {
			environment = append(environment, name+"="+threads)
		}
	}
	return environment
}
