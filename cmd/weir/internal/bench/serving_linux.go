package bench

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// reserveCPU calls start, and confines the processes that it launches to one CPU. This process is confined to the other
// CPUs until restore is called. If there is only one CPU, all processes share it. restore is never nil.
func reserveCPU(start func() error) (restore func(), err error) {
	var all, reserved unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil || all.Count() < 2 {
		return func() {}, start()
	}
	first := 0
	for !all.IsSet(first) {
		first++
	}
	others := all
	others.Clear(first)
	reserved.Set(first)
	restore = func() { _ = setAffinity(&all) } // It is the set that the process had before.
	if err := setAffinity(&reserved); err != nil {
		return restore, err
	}
	return restore, errors.Join(start(), setAffinity(&others))
}

// setAffinity sets the CPUs of all threads of this process. New threads and child processes inherit them.
func setAffinity(cpus *unix.CPUSet) error {
	for changed := true; changed; { // A thread may start a new thread before its own affinity is set.
		changed = false
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name()) // All names are thread ids.
			var current unix.CPUSet
			if unix.SchedGetaffinity(id, &current) != nil || current == *cpus { // An error means that the thread has exited.
				continue
			}
			if err := unix.SchedSetaffinity(id, cpus); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("bench: set the CPU affinity: %w", err)
			}
			changed = true
		}
	}
	return nil
}
