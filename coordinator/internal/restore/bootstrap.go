package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
)

// The modes of Bootstrap; see coordinator.Config.Bootstrap.
const (
	ModeAuto    = "auto"
	ModeRestore = "restore"
	ModeNew     = "new"
)

const (
	// bootstrapInterval is the pause between the attempts of a coordinator that waits for the store or its peers.
	bootstrapInterval = 500 * time.Millisecond
	// remindInterval is how often a waiting coordinator logs the reason again.
	remindInterval = 30 * time.Second
	listTimeout    = 30 * time.Second
)

// Bootstrap decides how a coordinator starts if it has no Raft log and no cluster to join (LA6).
type Bootstrap struct {
	Mode, ID, Directory string
	Peers               []consensus.Peer
	// Development lets ModeAuto restore a cluster whose coordinators had other addresses, and selects the advice for 'weir dev'.
	Development bool
	Node        *consensus.Node
	Ring        *keyring.Ring
	Blobs       blob.Store
	Dial        func(ctx context.Context, address string) (net.Conn, error)
	Logger      *slog.Logger
	// Announce makes the coordinator serve control.EmptyService until withdraw is called.
	Announce func() (withdraw func())

	lastReason   string
	lastReminder time.Time
}

// Run reports whether the coordinator must create a cluster. If it returns false, either the log archive has been
// restored into storage, or a leader has admitted the coordinator. Run blocks until the responses of the store and the
// peers allow a decision.
func (b *Bootstrap) Run(ctx context.Context, storage *consensus.Storage) (create bool, err error) {
	if b.Mode == ModeNew {
		return true, nil
	}
	archived, isUsed, err := b.hasArchive(ctx)
	switch {
	case err != nil:
		return false, err
	case !archived && b.Mode == ModeRestore:
		return false, errors.New("--bootstrap=restore: the blob store has no log archive that the cluster secret decrypts; check --storage and WEIR_TOKEN")
	case !archived && isUsed && b.Development: // 'weir dev' has no --bootstrap.
		return false, errors.New("--storage: the store has the log archive of a cluster with another secret, whose files a new cluster would delete; " +
			"start that cluster with its own --dir, or run 'weir dev --clean' with an empty directory or bucket prefix as --storage")
	case !archived && isUsed:
		return false, errors.New("--storage: the store has the log archive of a cluster with another secret, whose files a new cluster would delete; " +
			"give each cluster its own store. To restore that cluster, pass its secret in WEIR_TOKEN and an empty --dir; " +
			"if it is abandoned, add --bootstrap=new")
	case !archived:
		return true, nil
	case len(b.Peers) == 1 && b.Mode == ModeAuto: // No peer can confirm the loss, and a wrong --dir is as likely.
		return false, b.refusal("check --dir")
	}
	defer b.Announce()()
	first := slices.MinFunc(b.Peers, func(p, q consensus.Peer) int { return strings.Compare(p.ID, q.ID) })
	for ctx.Err() == nil {
		reason, err := b.restoreBlocker(ctx)
		if err != nil {
			return false, err
		} else if reason == "" && first.ID == b.ID {
			return false, b.restore(ctx, storage)
		} else if reason == "" {
			reason = fmt.Sprintf("coordinator %s restores the archive", first.ID)
		}
		if admitted, err := b.Node.Rejoin(ctx); admitted || err != nil {
			return false, err
		}
		b.pause(ctx, "this coordinator has no Raft log, but its cluster has a log archive; "+
			"waiting for a leader, or for all coordinators to start with empty data directories", reason)
	}
	return false, context.Cause(ctx)
}

// pause logs why the coordinator waits, unless it has just done so, and waits for the next attempt.
func (b *Bootstrap) pause(ctx context.Context, message, reason string) {
	if ctx.Err() == nil && (reason != b.lastReason || time.Since(b.lastReminder) > remindInterval) {
		b.Logger.Warn(message, "reason", reason)
		b.lastReason, b.lastReminder = reason, time.Now()
	}
	wait.Until(ctx, nil, time.Now().Add(bootstrapInterval))
}

func (b *Bootstrap) refusal(advice string) error {
	return fmt.Errorf("%s has no Raft log, but the blob store has the log archive of a cluster with this secret; %s. "+
		"If all its coordinators are lost, add --bootstrap=restore to restore it; to create an empty cluster instead, add --bootstrap=new",
		b.Directory, advice)
}

// hasArchive reports whether a secret of the coordinator decrypts an archive, and whether the store has any. It waits
// until the store responds.
func (b *Bootstrap) hasArchive(ctx context.Context) (archived, isUsed bool, err error) {
	for ctx.Err() == nil {
		listCtx, cancel := context.WithTimeout(ctx, listTimeout)
		listing, err := logarchive.List(listCtx, b.Blobs)
		cancel()
		if err != nil {
			b.pause(ctx, "waiting for the blob store, which may have the log archive of this cluster", err.Error())
			continue
		}
		for _, secret := range b.Ring.Known() {
			if key, err := logarchive.NewKey(secret); err != nil || listing.HasSnapshot(key.Name()) {
				return err == nil, true, err
			}
		}
		return false, listing.HasAnySnapshot(), nil
	}
	return false, false, context.Cause(ctx)
}

// restoreBlocker returns the reason why a restore is not safe, or "" if all peers confirm that they have no log.
func (b *Bootstrap) restoreBlocker(ctx context.Context) (string, error) {
	client, err := b.Node.NewClient(b.Peers[0].Address)
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, consensus.RPCTimeout)
	defer cancel()
	for _, peer := range b.Peers {
		if peer.ID == b.ID {
			continue
		}
		if empty, err := client.Serves(ctx, peer.Address, control.EmptyService(peer.ID)); err != nil {
			return fmt.Sprintf("coordinator %s is not responding", peer.ID), nil
		} else if !empty {
			return fmt.Sprintf("coordinator %s has a Raft log", peer.ID), nil
		}
	}
	return "", nil
}

// checkMembers returns an error if the archived cluster had a coordinator that was not asked, and may still be running.
func (b *Bootstrap) checkMembers(members []*weirv1.Coordinator) error {
	for _, member := range members {
		asked := slices.ContainsFunc(b.Peers, func(p consensus.Peer) bool {
			return p.ID == member.Id && (b.Development || p.Address == member.Address)
		})
		if !asked && b.Mode == ModeAuto {
			return b.refusal(fmt.Sprintf("its coordinator %s at %s is not in --peers and may still be running", member.Id, member.Address))
		}
	}
	return nil
}

// restore writes the archived state to storage, and logs the report.
func (b *Bootstrap) restore(ctx context.Context, storage *consensus.Storage) error {
	options := Options{Directory: b.Directory, ID: b.ID, FromStore: true, Secret: b.Ring.Current(), Blobs: b.Blobs, Dialer: dialFunc(b.Dial), Logger: b.Logger}
	r, err := options.restore(ctx, storage, b.checkMembers)
	if err != nil {
		return err
	}
	b.Logger.Warn("restored the cluster from the log archive; changes after this state are lost",
		"state_time", r.StateTime, "runs", r.Runs, "model_versions", r.Models, "deployments", r.Deployments, "schedules", r.Schedules,
		"next_run", r.NextRun, "next_version", r.NextVersion)
	for _, finding := range []struct {
		kind  string
		items []string
	}{
		{"lost run", r.LostRuns},
		{"exported model without a version", r.Unregistered},
		{"lost call", r.LaterCalls},
		{"model that is missing from the store", r.Missing},
		{"revoked again", r.Revoked},
		{"skipped scheduled runs", r.Skipped},
		{"stream that reads later files again", r.Streams},
		{"problem", r.Problems},
	} {
		for _, item := range finding.items {
			b.Logger.Warn("restore report", "kind", finding.kind, "subject", item)
		}
	}
	return nil
}
