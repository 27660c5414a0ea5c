package shareddir

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// A machine downloads only the shares of its own ranks (CK8). A launcher such as torchrun decides which those are, so a rank
// requests its share by creating $WEIR_COMMITS/fetch-RANK, and waits as for a commit.

const fetchPrefix = "fetch-"

// restoreCommon downloads the part of a checkpoint that every machine needs.
func (d *Dir) restoreCommon(ctx context.Context, c *weirv1.Checkpoint) error {
	isAlone := d.cfg.Size == 1
	if !isAlone {
		isDamaged, err := command.IsMarkedDamaged(ctx, d.cfg.Store, d.cfg.Location, c)
		if err != nil {
			return err
		}
		if isDamaged {
			return fmt.Errorf("the share of a rank: %w", cas.ErrDamaged)
		}
	}
	return d.download(ctx, c, func(name string) bool { return isAlone || !command.IsInShare(name) })
}

func (d *Dir) download(ctx context.Context, c *weirv1.Checkpoint, selects func(name string) bool) error {
	if d.treeOf != c {
		tree, err := command.ReadTree(ctx, d.cfg.Store, c.GetManifest())
		if err != nil {
			return err
		}
		d.tree, d.treeOf = tree, c
	}
	return d.tree.Restore(ctx, d.cfg.Store, c.GetTraining(), d.path(checkpointsDir), d.cfg.User.Do, selects)
}

// requestedShares returns the paths of the requests, by the directory of their share.
func (d *Dir) requestedShares() map[string]string {
	requested := make(map[string]string)
	for _, entry := range d.commitsEntries() {
		digits, isFetch := strings.CutPrefix(entry.Name(), fetchPrefix)
		if rank, err := strconv.ParseUint(digits, 10, 32); isFetch && err == nil {
			requested[command.ShareOf(uint32(rank))] = filepath.Join(d.path(commitsDir), entry.Name())
		}
	}
	return requested
}

// serveShares downloads the requested shares. It returns an error if it should be called again.
func (p *publisher) serveShares(ctx context.Context) error {
	d := p.dir
	if d.restored == nil {
		return nil
	}
	requested := d.requestedShares()
	if len(requested) == 0 {
		return nil
	}
	var failure string
	err := p.fetchShares(ctx, slices.Collect(maps.Keys(requested)))
	switch {
	case ctx.Err() != nil, errors.Is(err, blob.ErrUnavailable):
		return err
	case command.IsDamage(err):
		if err := command.MarkDamaged(ctx, d.cfg.Store, d.cfg.Location, d.restored); err != nil {
			return err
		}
		failure = fmt.Sprintf("cannot restore checkpoint %d: %v; the next start skips it", d.restored.GetVersion(), err)
	case err != nil:
		failure = fmt.Sprintf("cannot restore checkpoint %d: %v", d.restored.GetVersion(), err)
	}
	return d.respond(slices.Collect(maps.Values(requested)), failure)
}

func (p *publisher) fetchShares(ctx context.Context, shares []string) error {
	d := p.dir
	for _, share := range shares { // An earlier call may have failed halfway.
		if err := d.cfg.User.Do(func() error { return os.RemoveAll(filepath.Join(d.path(checkpointsDir), share)) }); err != nil {
			return err
		}
	}
	isRequested := func(name string) bool {
		return slices.Contains(shares, name) || slices.Contains(shares, path.Dir(name))
	}
	if err := d.download(ctx, d.restored, isRequested); err != nil || d.isInherited(d.restored) {
		return err
	}
	found, err := d.scanBelow(command.ScriptDir)
	maps.DeleteFunc(found, func(name string, _ stamp) bool { return !isRequested(name) })
	found.awaitTick(ctx)
	maps.Copy(p.Stored, found)
	return err
}
