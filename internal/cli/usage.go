package cli

import (
	"fmt"
	"io"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// printUsage shows what the processes of each step have used of their resources, to set those by. Processes that lived too
// briefly for anybody to see their memory are left out.
func printUsage(w io.Writer, run *weirv1.Run) {
	type usage struct {
		cpu         float64 // seconds, of all processes
		peak, asked uint64  // bytes, of the largest process
	}
	rows := [][]string{}
	for _, step := range run.GetSteps() {
		byRole := make(map[weirv1.Role]usage)
		for _, task := range step.GetTasks() {
			u := byRole[task.GetRole()]
			u.cpu += task.GetExit().GetCpuSeconds()
			u.peak = max(u.peak, task.GetExit().GetPeakMemoryBytes())
			u.asked = max(u.asked, task.GetResources().GetMemoryBytes())
			byRole[task.GetRole()] = u
		}
		for _, role := range []weirv1.Role{weirv1.Role_ROLE_WORKER, weirv1.Role_ROLE_PS, weirv1.Role_ROLE_COMMAND} {
			if u := byRole[role]; u.peak > 0 {
				rows = append(rows, []string{
					"  " + step.GetName(), word(role), formatDuration(time.Duration(u.cpu*float64(time.Second))) + " CPU time",
					fmt.Sprintf("peak memory %s of %s", humanize.Bytes(u.peak), humanize.Bytes(u.asked)),
				})
			}
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w, "\nresource usage")
		// The writer's error comes back from the last print of the caller.
		_ = table(w, rows)
	}
}
