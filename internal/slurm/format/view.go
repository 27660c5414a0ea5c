// Package format prints jobs and nodes exactly as squeue, sacct, sinfo and scontrol do, because scripts and workflow tools parse that output.
//
// Each command is a type that is made from its command line: Queue, Accounting, Info. It says what to ask the cluster for, and prints the
// answer. Show does the same for scontrol. The package is pure; a View brings the time and who is asking.
//
// Where Weir lacks what a field names, such as a reservation, the field has the value that Slurm prints for none.
package format

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ncruces/go-strftime"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/internal/slurm"
)

// MinJobAge is how long squeue and scontrol list a job after its end.
const MinJobAge = 300 * time.Second

// View is who looks, and when.
type View struct {
	// Now has the zone in which moments are printed.
	Now time.Time
	// Me is the caller's name in the cluster, and Login that on this machine. Scripts say -u $USER, so both mean the caller.
	Me, Login string
	// Admin is set for those who run the cluster. As for root, sacct shows them the jobs of all.
	Admin bool
	// UID returns the number that a person has on this machine, or "". The cluster knows people by name alone.
	UID func(name string) string
	// TimeFormat is SLURM_TIME_FORMAT: "standard", "relative", or a format of strftime.
	TimeFormat string
}

// uid returns the name where there is no number.
func (v View) uid(name string) string {
	if v.UID != nil {
		if number := v.UID(name); number != "" {
			return number
		}
	}
	return name
}

// moment writes a time, or none for the zero time.
func (v View) moment(t time.Time, none string) string {
	if t.IsZero() {
		return none
	}
	t = t.In(v.Now.Location())
	switch v.TimeFormat {
	case "", "standard":
		return slurm.FormatMoment(t)
	case "relative":
		return t.Format(relativeLayout(t, v.Now))
	}
	return strftime.Format(v.TimeFormat, t)
}

// relativeLayout says less of a moment the farther it is from now.
func relativeLayout(t, now time.Time) string {
	switch days := int(midnight(t).Sub(midnight(now)).Round(24*time.Hour).Hours()) / 24; {
	case days == 0:
		return "15:04:05"
	case days == -1:
		return "Ystday 15:04"
	case days == 1:
		return "Tomorr 15:04"
	case days > 1 && days < 7:
		return "Mon 15:04"
	case days < -365 || days > 365:
		return "2 Jan 2006"
	}
	return "2 Jan 15:04"
}

func midnight(t time.Time) time.Time {
	return time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, t.Location())
}

// dateLine is what -l and -i print first.
func (v View) dateLine() string { return v.Now.Format("Mon Jan 02 15:04:05 2006") + "\n" }

// timeOf returns whole seconds, which are all that Slurm knows, and the zero time for nil.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return time.Unix(t.GetSeconds(), 0)
}

// printable keeps a user's text on its line, and out of the terminal's control.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// CheckClusters refuses a value of --clusters that names another cluster.
func CheckClusters(line slurm.Line) error {
	for _, name := range line.List("clusters") {
		if !slices.Contains([]string{slurm.ClusterName, "all", "-1"}, name) {
			return fmt.Errorf("unknown cluster '%s'; the current cluster is %s, and 'weir login' switches to another", name, slurm.ClusterName)
		}
	}
	return nil
}

// federation are options that change nothing here: no partition is hidden, and no cluster has siblings.
var federation = slurm.Options{
	{Long: "clusters", Short: 'M', Value: "NAMES", Variable: "SLURM_CLUSTERS"},
	{Long: "federation"},
	{Long: "local"},
}
