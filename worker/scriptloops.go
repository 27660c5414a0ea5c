package worker

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/telemetry/timing"
	"github.com/weir-ml/weir/paramserver"
)

// A script declares only the length of its first training loop, and may then begin further ones, such as one per epoch.
// The end of any loop may be the end of the job, so it is checkpointed. The scripts then either exit or extend the job.

// isExtensible reports whether the job can have several loops.
func (s *scriptPool) isExtensible() bool {
	return s != nil && s.stop == 0 && s.edition.Has(edition.SeveralLoops)
}

// resetLoops forgets all loops but the first, because the job may have rolled back to version.
func (t *trainer) resetLoops(version uint64) {
	if t.scripts.isExtensible() {
		t.end = uint64(t.scripts.loop.Steps)
		t.plan.Records = int(max(t.end, version)) * t.plan.Replicas
	}
}

// followLoops moves t.last to the end of the scripts' current loop, once the job has reached or passed it. If the
// scripts exit instead, t.last becomes version.
func (t *trainer) followLoops(ctx context.Context, client *paramserver.Client, s *replicaSet, version uint64) error {
	if !t.scripts.isExtensible() || version < t.last {
		return nil
	}
	defer t.meter.End(t.meter.Begin(timing.Start))
	// The code after a loop may fail, so the checkpoint comes first. A lead worker that has just joined knows only where
	// the first loop ends, so the others must not wait for it to complete a later checkpoint.
	if version == t.last && (s.isLead() || version == uint64(t.scripts.loop.Steps)) {
		if err := t.commitLoop(ctx, client, s, version); err != nil {
			return err
		}
	}
	ends := make([]uint64, len(s.replicas))
	var group errgroup.Group
	for i, r := range s.replicas {
		group.Go(func() (err error) {
			ends[i], err = t.scripts.loopEnd(r.index, version, t.parameters)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	agreed, err := t.scripts.agreeOnEnd(ctx, t.assignment.GetLineage(), version, ends[0])
	if err != nil {
		return err
	}
	for i, end := range ends {
		if end != agreed {
			return Permanent(fmt.Errorf("after step %d, the script of replica %d runs %d more steps, but another script runs %d; %s",
				version, s.replicas[i].index, end-version, agreed-version, sameLoopsAdvice))
		}
	}
	t.end, t.last, t.plan.Records = agreed, agreed, int(agreed)*t.plan.Replicas
	return nil
}

const (
	sameLoopsAdvice = "all replicas must run the same loops, also after a restart, so decide only from state that they share and that opt.keep stores"
	replayAdvice    = "a restart reruns the code between finished loops, so skip early stopping for the epochs that it has already seen " +
		"(see 'Run one loop per epoch' in docs/guides/custom-loops.md)"
)

// commitLoop waits until version, which ends a loop, is in a committed checkpoint.
func (t *trainer) commitLoop(ctx context.Context, client *paramserver.Client, s *replicaSet, version uint64) error {
	if s.isLead() && t.orders.committed() < version {
		if err := t.series.collect(&t.objective, client); err != nil {
			return err
		}
		if err := t.reportDigest(ctx, t.assignment, version, t.model.Digest(t.parameters), false); err != nil {
			return err
		}
	}
	_, err := t.orders.awaitCheckpoint(ctx, version)
	return err
}

// loopEnd sends a version to the script of a replica, and returns the version at which its current loop ends. That is
// version itself if the script has exited.
func (s *scriptPool) loopEnd(replica int, version uint64, parameters []float32) (uint64, error) {
	p, err := s.scriptFor(replica)
	if err == nil && p.done && uint64(p.request.Steps) == version {
		return version, nil
	}
	if IsPermanent(err) {
		return 0, err
	}
	switch p, err = s.awaitGradient(replica, version, parameters); {
	case err == nil:
	case !errors.Is(err, errScriptExited) || uint64(p.request.Steps) > version:
		return 0, err
	default:
		p.done = true
	}
	return uint64(p.request.Steps), nil
}

// agreeOnEnd proposes where the loop that runs at version ends, and returns the first proposal of any worker. Without
// it, replicas that continue would wait forever for those that have exited.
func (s *scriptPool) agreeOnEnd(ctx context.Context, lineage uint32, version, end uint64) (uint64, error) {
	const maxBytes = 20
	key := fmt.Sprintf("%s/loops/%d-%d", s.key, lineage, version)
	created, err := s.store.Create(ctx, key, strconv.AppendUint(nil, end, 10))
	if err != nil || created {
		return end, err
	}
	content, err := s.store.Get(ctx, key, maxBytes)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(content), 10, 64)
}
