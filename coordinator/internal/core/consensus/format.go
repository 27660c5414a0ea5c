package consensus

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// Package state defines the log formats. This file raises the format on the leader, and keeps older releases from using the
// data directory of each coordinator.

// Convert brings a state from before state.OldestFormat to that format, and returns once this coordinator has a snapshot
// of it (F5). A new cluster starts in format 1, so it is converted too. The error is a *control.OldReleaseError if a member
// still runs a release that lacks the format. Convert may be called again after any error.
//
// The conversion is a log entry, because only Raft knows which of the members' last entries are committed.
func (l *Leadership) Convert(ctx context.Context) error {
	if from := l.node.store.Format(); from < state.OldestFormat {
		client, err := l.node.NewClient(l.node.cfg.Self.Address)
		if err != nil {
			return err
		}
		defer client.Close()
		members := l.node.store.Coordinators()
		allRespond, err := l.checkReleases(ctx, client, members)
		if err != nil {
			return err
		}
		if err := l.commitFormat(ctx, state.OldestFormat, members); err != nil {
			return err
		}
		// Trying the newest format now gives the first run the same rules as later ones.
		if allRespond && l.formatBlocker(ctx, client, members, state.Format) == "" {
			if err := l.commitFormat(ctx, state.Format, members); err != nil {
				return err
			}
		}
		l.node.logger.Info("state format upgraded", "from", from, "format", l.node.store.Format())
	}
	wait.Until(ctx, l.node.store.Converted(), time.Time{}) // watchFormat writes the snapshot.
	return context.Cause(ctx)
}

// checkReleases returns an error if a member reports that it lacks state.OldestFormat. A member that does not respond is no
// obstacle, because a cluster that does not serve could not remove it. If it returns with its old release, it exits (F3).
func (l *Leadership) checkReleases(ctx context.Context, client *control.Client, members []*weirv1.Coordinator) (allRespond bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, RPCTimeout)
	defer cancel()
	isSilent := make([]bool, len(members))
	var calls errgroup.Group
	for i, member := range members {
		if member.Id == l.node.cfg.Self.ID {
			continue
		}
		calls.Go(func() error {
			supported, err := client.Serves(ctx, member.Address, control.FormatService(state.OldestFormat))
			if err == nil && !supported {
				return &control.OldReleaseError{Peer: "coordinator " + member.Id}
			}
			isSilent[i] = err != nil
			return nil
		})
	}
	err = calls.Wait()
	return !slices.Contains(isSilent, true), err
}

// FormatInterval is how often the leader checks whether all coordinators support the next format.
const FormatInterval = time.Second

// raiseFormat commits each newer format as soon as all coordinators support it. It returns at the newest format, or
// when ctx is canceled.
func (l *Leadership) raiseFormat(ctx context.Context) {
	client, err := l.node.NewClient(l.node.cfg.Self.Address)
	if err != nil {
		panic(fmt.Sprintf("coordinator: create client: %v", err))
	}
	defer client.Close()
	lastBlocker := ""
	for ctx.Err() == nil && l.node.store.Format() < state.Format {
		next := l.node.store.Format() + 1
		members := l.node.store.Coordinators()
		blocker := l.formatBlocker(ctx, client, members, next)
		if blocker == "" {
			if err := l.commitFormat(ctx, next, members); err == nil {
				l.node.logger.Info("state format upgraded", "format", next)
				l.reconnect() // Agents and tasks report their capabilities again.
				continue
			} else if ctx.Err() == nil {
				blocker = err.Error()
			}
		}
		if blocker != lastBlocker && ctx.Err() == nil {
			l.node.logger.Info("state format not upgraded yet", "format", next-1, "reason", blocker)
			lastBlocker = blocker
		}
		wait.Until(ctx, nil, time.Now().Add(FormatInterval))
	}
}

// formatBlocker returns the reason why a format cannot be committed yet, or "" if there is none.
func (l *Leadership) formatBlocker(ctx context.Context, client *control.Client, members []*weirv1.Coordinator, format uint32) string {
	ctx, cancel := context.WithTimeout(ctx, RPCTimeout)
	defer cancel()
	for _, server := range l.node.servers() {
		if !slices.ContainsFunc(members, func(m *weirv1.Coordinator) bool { return m.Id == string(server.ID) }) {
			return fmt.Sprintf("coordinator %s is being removed", server.ID)
		}
	}
	for _, member := range members {
		if member.Id == l.node.cfg.Self.ID {
			continue
		}
		if supported, err := client.Serves(ctx, member.Address, control.FormatService(format)); err != nil {
			return fmt.Sprintf("coordinator %s is not responding", member.Id)
		} else if !supported {
			return fmt.Sprintf("coordinator %s runs an older release", member.Id)
		}
	}
	return ""
}

// commitFormat commits a format that the given members support. It fails if the membership has changed since they were
// checked.
func (l *Leadership) commitFormat(ctx context.Context, format uint32, members []*weirv1.Coordinator) error {
	done, err := l.membersMu.Lock(ctx)
	if err != nil {
		return err
	}
	defer done()
	if !slices.Equal(fsm.AddressesOf(members), fsm.AddressesOf(l.node.store.Coordinators())) {
		return fmt.Errorf("cluster membership has changed")
	}
	// The entry changes no member. Its only effect is its format.
	empty := new(weirv1.Coordinators)
	l.node.store.View(func(m *state.Machine) { empty.FoundedFormat = m.FoundedFormat() })
	return l.commit(ctx, &weirv1.Entry{Format: format, Command: &weirv1.Entry_Coordinators{Coordinators: empty}})
}

// watchFormat returns an error if this coordinator reads data of a newer release, and nil when ctx is canceled. Each
// time the format is raised, it replaces all retained snapshots with new ones. After a downgrade, the older release
// then finds no readable snapshot and exits, instead of treating the log as empty.
func (n *Node) watchFormat(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.store.Stopped():
			return fmt.Errorf("coordinator: %w", n.store.NewerError())
		case <-n.store.FormatRaised():
		}
		for saved := 0; saved < keptSnapshots && ctx.Err() == nil && n.store.NewerError() == nil; {
			pause := FormatInterval
			if err := n.await(ctx, func() error { return n.raft.Snapshot().Error() }); err == nil {
				saved++
				pause = time.Millisecond // Snapshots of the same entry and millisecond would have the same name.
			}
			wait.Until(ctx, nil, time.Now().Add(pause))
		}
	}
}
