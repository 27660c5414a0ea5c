package slurm

import (
	"fmt"
	"testing"
)

func TestSinfoQuantitiesAreParsedOrRejected(t *testing.T) {
	const small = "n0|main*|4|1152|idle|(null)\n"
	for _, test := range []struct{ name, output, want string }{
		{"CPUs in units of 1024", "n1|main*|1K|1152|idle|(null)", "1024 CPUs, 1024 MiB, 0 GPUs"},
		{"CPUs in halves of 1024", "n1|main*|1.50K|1152|idle|(null)", "1536 CPUs, 1024 MiB, 0 GPUs"},
		{"minimum of several machines", "n[1-2]|main*|32+|1152+|mixed|(null)", "32 CPUs, 1024 MiB, 0 GPUs"},
		{"list of sockets", "n1|main*|8|1152|idle|gpu:a100:4(S:1,3),shard:a100:1K(S:1,3)", "8 CPUs, 1024 MiB, 4 GPUs"},
		{"MIG profiles", "n1|main*|8|1152|idle|gpu:1g.5gb:7(S:0),gpu:3g.20gb:2(S:1)", "8 CPUs, 1024 MiB, 9 GPUs"},
		{"GPUs without a count", "n1|main*|8|1152|idle|gpu:tesla,gpu", "8 CPUs, 1024 MiB, 2 GPUs"},
		{"other resources", "n1|main*|8|1152|idle|bandwidth:lustre:no_consume:4G,gpu_mem:80G", "8 CPUs, 1024 MiB, 0 GPUs"},
		{"name of the cluster", "CLUSTER: hpc\n" + small, "4 CPUs, 1024 MiB, 0 GPUs"},
		{"invalid CPUs", small + "n1|main*|many|1152|idle|(null)", `slurm: sinfo: node n1: invalid number of CPUs "many"`},
		{"invalid memory", small + "n1|main*|8|250G|idle|(null)", `slurm: sinfo: node n1: invalid memory "250G"`},
		{"invalid GPUs", small + "n1|main*|8|1152|idle|gpu:a100:4x", `slurm: sinfo: node n1: invalid number of GPUs in "gpu:a100:4x"`},
		{"invalid machine in another partition", small + "n1|long|8|250G|idle|(null)", "4 CPUs, 1024 MiB, 0 GPUs"},
		{"invalid machine that is down", small + "n1|main*|8|250G|down*|(null)", "4 CPUs, 1024 MiB, 0 GPUs"},
	} {
		t.Run(test.name, func(t *testing.T) {
			capacity, err := capacityOf(inPartition(parseMachines(test.output), ""), nil)
			got := fmt.Sprint(err)
			r := capacity.Total
			if err == nil {
				got = fmt.Sprintf("%d CPUs, %d MiB, %d GPUs", r.CpuMillis/1000, r.MemoryBytes>>20, r.Gpus)
			}
			if got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
