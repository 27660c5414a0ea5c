package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestScheduleListShowsASuspension(t *testing.T) {
	const problem = "its owner lea was removed from the cluster"
	row := listSchedules([]*weirv1.Schedule{{Name: "nightly", User: "lea", Paused: true, Suspended: problem, Problem: problem}}, time.Now()).rows[0]
	if row[2] != "suspended" || row[5] != problem || row[len(row)-1] != "lea" {
		t.Errorf("row %q", row)
	}
}

func TestCommandsWithTheirOwnClusterIgnoreTheTeam(t *testing.T) {
	for line, want := range map[string]bool{
		"dev": true, "quickstart": true, "bench kernel": true, "drill run --local": true, "drill run": false, "submit": false, "": false,
	} {
		cmd, flags, err := newRootCommand().Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(flags)
		}
		if err != nil || startsOwnCluster(cmd) != want {
			t.Errorf("weir %s: want %v, %v", line, want, err)
		}
	}
}

// queueWith is a cluster that has these queue settings.
type queueWith struct {
	weirv1.ControlClient
	settings *weirv1.QueueSettings
}

func (q queueWith) ShowShares(context.Context, *weirv1.ShowSharesRequest, ...grpc.CallOption) (*weirv1.ShowSharesResponse, error) {
	return &weirv1.ShowSharesResponse{Settings: q.settings}, nil
}

func TestDoctorWarnsUntilCrossTeamPreemptionIsSet(t *testing.T) {
	for file, warns := range map[string]bool{"{}": true, "cross_team_preemption: open": false, "cross_team_preemption: restricted": false} {
		settings, err := parseQueueSettings("queue.yaml", []byte(file))
		if err != nil {
			t.Fatal(err)
		}
		if warning := preemptionWarning(t.Context(), queueWith{settings: settings}); (warning != "") != warns {
			t.Errorf("%s: warning %q", file, warning)
		}
		if printed := formatQueueSettings(settings); strings.Contains(printed, "cross_team") == warns || !warns && !strings.Contains(printed, file) {
			t.Errorf("%s is printed as %s", file, printed)
		}
	}
}
