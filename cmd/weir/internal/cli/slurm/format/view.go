// Package format prints jobs and nodes exactly as squeue, sacct, sinfo and scontrol do, because scripts and workflow
// tools parse that output.
//
// Queue, Accounting and Info are each built from a command line. They specify the request to send to the cluster, and
// format the response. Show formats the output of scontrol. The package is pure; a View supplies the time and the
// caller's identity.
//
// A field that does not apply to Weir, such as a reservation, has the value that Slurm prints when it is unset.
package format

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/ncruces/go-strftime"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/slurm"
)

// MinJobAge is how long squeue and scontrol list a job after it ends.
const MinJobAge = 300 * time.Second

// View holds the caller's identity, the current time and display preferences.
type View struct {
	// Now is the current time. Times are printed in its zone.
	Now time.Time
	// Me is the caller's name in the cluster, and Login is the local user name. Scripts pass -u $USER, so both select
	// the caller.
	Me, Login string
	// Admin is set for cluster admins. Like root, they see all users' jobs in sacct.
	Admin bool
	// UID returns a user's local uid, or "". The cluster identifies users only by name.
	UID func(name string) string
	// TimeFormat is the value of SLURM_TIME_FORMAT: "standard", "relative", or a strftime format.
	TimeFormat string
}

// uid returns a user's local uid, or the name if there is none.
func (v View) uid(name string) string {
	if v.UID != nil {
		if number := v.UID(name); number != "" {
			return number
		}
	}
	return name
}

// formatTime formats t, or returns ifZero for the zero time.
func (v View) formatTime(t time.Time, ifZero string) string {
	if t.IsZero() {
		return ifZero
	}
	t = t.In(v.Now.Location())
	switch v.TimeFormat {
	case "", "standard":
		return slurm.FormatTime(t)
	case "relative":
		return t.Format(relativeLayout(t, v.Now))
	}
	return strftime.Format(v.TimeFormat, t)
}

// relativeLayout returns a time layout that is less precise the farther t is from now.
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

// dateLine returns the first line of the output with -l or -i.
func (v View) dateLine() string { return v.Now.Format("Mon Jan 02 15:04:05 2006") + "\n" }

// timeOf converts t with Slurm's resolution of whole seconds. It returns the zero time for nil.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return time.Unix(t.GetSeconds(), 0)
}

// sanitize replaces control characters, so that user input cannot break lines or inject terminal escapes.
func sanitize(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, text)
}

// CheckClusters returns an error if --clusters names another cluster.
func CheckClusters(line slurm.Line) error {
	for _, name := range line.List("clusters") {
		if !slices.Contains([]string{slurm.ClusterName, "all", "-1"}, name) {
			return fmt.Errorf("unknown cluster '%s'; the current cluster is %s, and 'weir login' switches to another", name, slurm.ClusterName)
		}
	}
	return nil
}

// federationOptions holds the multi-cluster options, which have no effect because Weir clusters are not federated.
var federationOptions = slurm.Options{
	{Long: "clusters", Short: 'M', Value: "NAMES", Variable: "SLURM_CLUSTERS"},
	{Long: "federation"},
	{Long: "local"},
}
