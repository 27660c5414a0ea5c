package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/internal/wait"
)

// Values of Coordinator.suffrage.
const (
	suffrageVoter    = "voter"
	suffrageNonvoter = "nonvoter"
	suffrageAbsent   = "absent"
)

const (
	// pollInterval is the time between two measurements of the followers' lag.
	pollInterval = 2 * time.Second
	// stalledPolls is the number of consecutive polls without progress that raises an alarm. Raft may wait ten seconds
	// between two attempts to reach a follower.
	stalledPolls = 30
)

// followerProgress is the result of the last poll of a follower that responded.
type followerProgress struct {
	lastIndex, lag uint64
	idlePolls      int // consecutive polls in which it lagged and had stored nothing new
	diskProblem    string
}

// replication is what a leader has measured about its members. It is immutable.
type replication struct {
	followers map[string]followerProgress // by id
	// leaving counts, for each server that is no longer a member, the polls in which Raft's configuration still had it.
	leaving map[raft.ServerID]int
}

// next returns the measurements after another poll. leaderIndex is the leader's last index before that poll.
func (r replication) next(leaderIndex uint64, reports []Report, servers []raft.Server, members []*weirv1.Coordinator) replication {
	next := replication{followers: make(map[string]followerProgress), leaving: make(map[raft.ServerID]int)}
	for _, report := range reports {
		if report.Status == nil {
			continue
		}
		progress := followerProgress{lastIndex: report.Status.LastIndex, diskProblem: report.Status.DiskProblem}
		progress.lag = leaderIndex - min(leaderIndex, progress.lastIndex)
		if before := r.followers[report.Member.Id]; progress.lag > 0 && progress.lastIndex == before.lastIndex {
			progress.idlePolls = before.idlePolls + 1
		}
		next.followers[report.Member.Id] = progress
	}
	for _, server := range servers {
		if !isMember(members, server.ID) {
			next.leaving[server.ID] = r.leaving[server.ID] + 1
		}
	}
	return next
}

// alarms returns an alarm for each member that does not replicate the log, and for each removal that does not finish.
func (r replication) alarms(servers []raft.Server, members []*weirv1.Coordinator) (alarms []alarm.Alarm) {
	for _, member := range members {
		_, isAdded := findServer(servers, member.Id)
		holder := addressHolder(servers, member)
		progress := r.followers[member.Id]
		a := alarm.Alarm{Coordinator: member.Id}
		switch {
		case !isAdded && isMember(members, holder):
			a.Text = fmt.Sprintf("%s: not in Raft's configuration, because it has the address of %s; run 'weir coordinator remove %[2]s'", member.Id, holder)
		case progress.diskProblem != "":
			a.Text = fmt.Sprintf("%s: cannot write its Raft log (%s); free space on its disk, or replace the coordinator", member.Id, progress.diskProblem)
		case progress.idlePolls >= stalledPolls:
			a.Text = fmt.Sprintf("%s: lags and stores no new entries; check its disk and its Raft port %s, then restart it", member.Id, member.RaftAddress)
			a.IsWarning = true // It may be receiving a large snapshot.
		default:
			continue
		}
		alarms = append(alarms, a)
	}
	for _, server := range servers {
		if r.leaving[server.ID] >= stalledPolls {
			text := fmt.Sprintf("%s: removed, but still in Raft's configuration; start or remove the coordinators that do not respond", server.ID)
			alarms = append(alarms, alarm.Alarm{Coordinator: string(server.ID), Text: text})
		}
	}
	return alarms
}

// WatchMembers measures the lag of the followers, and maintains the alarms of kind alarm.Membership, until ctx is canceled.
func (l *Leadership) WatchMembers(ctx context.Context, alarms *alarm.Set) {
	client, err := l.node.NewClient(l.node.cfg.Self.Address)
	if err != nil {
		panic(fmt.Sprintf("coordinator: create client: %v", err))
	}
	defer client.Close()
	for ctx.Err() == nil {
		leaderIndex := l.node.raft.LastIndex()
		reports := l.node.Poll(ctx, client)
		servers, members := l.node.servers(), l.node.store.Coordinators()
		measured := l.lastReplication().next(leaderIndex, reports, servers, members)
		l.replication.Store(&measured)
		alarms.Replace(alarm.Membership, measured.alarms(servers, members)...)
		wait.Sleep(ctx, pollInterval)
	}
}

func (l *Leadership) lastReplication() replication {
	if last := l.replication.Load(); last != nil {
		return *last
	}
	return replication{}
}

// Describe sets the fields of members that only the leader knows. It also replaces Voter, which in the state is the desired
// role, with the role in Raft's configuration.
func (l *Leadership) Describe(members []*weirv1.Coordinator) {
	servers := l.node.servers()
	unreachable := l.Unreachable()
	followers := l.lastReplication().followers
	for _, member := range members {
		member.Leader = member.Id == l.node.cfg.Self.ID
		member.Silent = unreachable[member.Id]
		member.Suffrage = suffrageOf(servers, member.Id)
		member.Voter = member.Suffrage == suffrageVoter
		if member.Leader {
			member.Lag = new(uint64)
		} else if progress, ok := followers[member.Id]; ok && !member.Silent {
			member.Lag = &progress.lag
		}
	}
}

func suffrageOf(servers []raft.Server, id string) string {
	switch server, ok := findServer(servers, id); {
	case !ok:
		return suffrageAbsent
	case server.Suffrage == raft.Voter:
		return suffrageVoter
	}
	return suffrageNonvoter
}

func findServer(servers []raft.Server, id string) (raft.Server, bool) {
	for _, server := range servers {
		if server.ID == raft.ServerID(id) {
			return server, true
		}
	}
	return raft.Server{}, false
}

func isMember(members []*weirv1.Coordinator, id raft.ServerID) bool {
	return slices.ContainsFunc(members, func(m *weirv1.Coordinator) bool { return raft.ServerID(m.Id) == id })
}

// addressHolder returns the other server that has a member's Raft address, or "". Raft rejects duplicate addresses.
func addressHolder(servers []raft.Server, member *weirv1.Coordinator) raft.ServerID {
	for _, server := range servers {
		if string(server.Address) == member.RaftAddress && string(server.ID) != member.Id {
			return server.ID
		}
	}
	return ""
}
