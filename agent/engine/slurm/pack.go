package slurm

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// size is the resource request of a task or unit.
type size struct {
	millis    uint64 // thousandths of a CPU
	mebibytes uint64
	gpus      uint64
}

func sizeOf(r *weirv1.Resources) size {
	const mebibyte = 1 << 20
	return size{millis: uint64(r.GetCpuMillis()), mebibytes: (r.GetMemoryBytes() + mebibyte - 1) / mebibyte, gpus: uint64(r.GetGpus())}
}

func (s size) plus(o size) size {
	return size{s.millis + o.millis, s.mebibytes + o.mebibytes, s.gpus + o.gpus}
}

func (s size) max(o size) size {
	return size{max(s.millis, o.millis), max(s.mebibytes, o.mebibytes), max(s.gpus, o.gpus)}
}

func (s size) fits(o size) bool {
	return s.millis >= o.millis && s.mebibytes >= o.mebibytes && s.gpus >= o.gpus
}

// cpus returns the CPU request rounded up, since Slurm allocates only whole CPUs.
func (s size) cpus() uint64 { return max((s.millis+999)/1000, 1) }

// pack bin-packs the tasks of a gang into units, each of which becomes one Slurm task. Slurm tasks of a job are all the
// same size, so without packing a small task would occupy as much as the largest. It returns the task indexes of each
// unit, and the common size.
//
// A unit is filled up to the largest task's request, rounded up to whole CPUs, and up to those CPUs' share of the
// machine's memory. If any task needs GPUs, every unit gets some, so only tasks with GPUs open new units, and the
// others are spread over them.
func pack(tasks []size, machine size) (units [][]int, unitSize size) {
	var largest size
	for _, t := range tasks {
		largest = largest.max(t)
	}
	largest.millis = largest.cpus() * 1000
	largest.mebibytes = max(largest.mebibytes, machine.mebibytes*largest.cpus()/machine.cpus())
	order := make([]int, len(tasks))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Or(cmp.Compare(tasks[b].gpus, tasks[a].gpus),
			cmp.Compare(tasks[b].mebibytes, tasks[a].mebibytes), cmp.Compare(tasks[b].millis, tasks[a].millis))
	})
	var used []size
	for _, i := range order {
		unit := slices.IndexFunc(used, func(u size) bool { return largest.fits(u.plus(tasks[i])) })
		if unit < 0 && largest.gpus > 0 && tasks[i].gpus == 0 {
			unit = 0
			for other := range used {
				if c := cmp.Or(cmp.Compare(used[other].millis, used[unit].millis), cmp.Compare(used[other].mebibytes, used[unit].mebibytes)); c < 0 {
					unit = other
				}
			}
		}
		if unit < 0 {
			unit = len(used)
			used, units = append(used, size{}), append(units, nil)
		}
		used[unit] = used[unit].plus(tasks[i])
		units[unit] = append(units[unit], i)
	}
	for _, u := range used {
		unitSize = unitSize.max(u)
	}
	for _, unit := range units {
		slices.Sort(unit)
	}
	return units, unitSize
}
