package coordinator

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/explain/health"
)

// maxShown is how many nodes and waiting steps an answer has unless more are asked for.
const maxShown = 200

// shownTo tells answers apart: by their limit, and by the teams of whoever gets them.
type shownTo struct {
	limit int
	all   bool
	teams string
}

// ShowCluster tells what the cluster does, and whether anything is amiss. All browsers ask at the same moment: when something has changed.
func (s *controlService) ShowCluster(ctx context.Context, request *weirv1.ShowClusterRequest) (*weirv1.ShowClusterResponse, error) {
	limit := cmp.Or(int(min(request.GetLimit(), 10*maxShown)), maxShown)
	t := callOf(ctx).term
	return t.shown.get(ctx, shownTo{limit, t.store.teams == nil, strings.Join(t.store.teams, " ")}, func(now time.Time) (*weirv1.ShowClusterResponse, error) { return s.showCluster(ctx, limit, now) })
}

func (s *controlService) showCluster(ctx context.Context, limit int, now time.Time) (*weirv1.ShowClusterResponse, error) {
	t := callOf(ctx).term
	cluster, err := s.GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	response := &weirv1.ShowClusterResponse{
		Coordinators: cluster.Coordinators, Term: cluster.Term, Version: cluster.Version, Store: t.storeStatus(),
		TakesClear: !t.onlyTLS(),
	}
	obstacles := t.obstacles.now()
	var nodes []*weirv1.Node
	var last map[string]int
	plan := t.obstacles.queue.now().whole.Plan
	runs := 0
	t.store.view(func(m *state.Machine) {
		nodes = m.Nodes()
		for _, count := range m.Census().Runs {
			runs += count
		}
		var total int
		response.Queue, total, last = m.Queue(plan, obstacles, limit)
		response.TotalWaiting = uint32(total)
	})
	for _, node := range nodes {
		node.AwaySince = awaySince(node, t.attendance.silence(node.Name), now)
	}
	slices.SortStableFunc(nodes, func(a, b *weirv1.Node) int {
		works := func(n *weirv1.Node) int {
			if health.Describe(n, now) != "" {
				return 0
			}
			return 1
		}
		return cmp.Or(cmp.Compare(works(a), works(b)), cmp.Compare(a.Name, b.Name))
	})
	response.TotalNodes = uint32(len(nodes))
	t.store.view(func(m *state.Machine) {
		for _, node := range nodes[:min(limit, len(nodes))] {
			word, _, _ := strings.Cut(health.NodeState(node, now), " ")
			response.Nodes = append(response.Nodes, &weirv1.NodeWork{Node: node, State: word, Text: health.Describe(node, now), Work: m.Work(node.Name)})
		}
	})
	t.expect(response.Queue, plan, last, now)
	response.Findings = health.Judge(response, nodes, now)
	response.Summary = health.Summarize(response.Findings, nodes, runs, int(response.TotalWaiting))
	return response, nil
}

// expect says when there will probably be room for what waits. last has the index of the last gang of each in the plan.
func (t *term) expect(queue []*weirv1.WaitingWork, plan *schedule.Plan, last map[string]int, now time.Time) {
	if len(last) == 0 {
		return
	}
	expected := plan.Expect(min(slices.Max(slices.Collect(maps.Values(last)))+1, maxExpected), t.probableEnd(now))
	for _, w := range queue {
		if i, waits := last[w.Name]; waits && i < len(expected) && !expected[i].IsZero() {
			w.Expected = timestamppb.New(expected[i])
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// storeStatus says how the leader finds the blob store.
func (t *term) storeStatus() *weirv1.StoreStatus {
	s := &weirv1.StoreStatus{Address: t.cfg.Storage, Problem: t.blobs.Obstacle()}
	archive := t.archiveStatus()
	s.LogArchiveLagSeconds, s.LogArchiveProblem = archive.Lag.Seconds(), archive.Problem
	var disk unix.Statfs_t
	if u, err := url.Parse(t.cfg.Storage); err == nil && u.Scheme == "file" && unix.Statfs(u.Path, &disk) == nil {
		s.FreeBytes, s.TotalBytes = disk.Bavail*uint64(disk.Bsize), disk.Blocks*uint64(disk.Bsize)
	}
	return s
}
