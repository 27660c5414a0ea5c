package shard

import (
	"cmp"
	"slices"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model/sparse"
)

// maxPreviews bounds the previews of one version.
const maxPreviews = 256

// PreviewUnit returns the granularity of previews: the number of values in a preview is a multiple of this unit.
func (c *Config) PreviewUnit() int { return cmp.Or(c.SmallPreviews, blockValues) }

// Preview computes a range of the next version ahead of Apply, and changes nothing (C10). arriving holds the
// contributions that the step in progress lacks, and arrived is the number of leading values that are valid in each of
// their gradients. onBlock works like Update.OnBlock.
//
// The range starts at first, which is 0 or the end of the last preview, and is empty if too little is known. payload has its
// values, or their Values.Change if the partition rounds.
func (p *Partition) Preview(arriving []Contribution, first, arrived int, onBlock func(first int, sum []float32)) (end int, payload []byte) {
	unit := p.cfg.PreviewUnit()
	end = min(arrived, p.Len()-p.cfg.Averages) / unit * unit
	if end-first < max(p.Len()/maxPreviews, 1) || p.reduced || p.cfg.Guard.Active() {
		return first, nil
	}
	parts, ok := p.complete(arriving)
	if !ok {
		return first, nil
	}
	total := totalOf(Subtree{0, p.cfg.Replicas}, parts, nil)
	if total.Control != nil && len(total.Control.Writes) > 0 {
		end = min(end, total.Control.Writes[0].First/unit*unit)
	}
	if total.Records == 0 || end <= first {
		return first, nil
	}
	u, format := Update{Version: p.current.Version + 1, Control: total.Control}, p.cfg.Format()
	next := slices.Clone(p.current.Data[first:end])
	payload = raw.Bytes(next)
	if format.Rounds() {
		payload = make([]byte, format.Bytes(first, end))
	}
	for from := first; from < end; from += unit {
		sum := p.adder.total(parts, from, from+unit)
		onBlock(from, sum)
		kernel.Scale(1/float32(total.Records), sum)
		var change []byte
		if format.Rounds() {
			change = payload[format.Bytes(first, from):format.Bytes(first, from+unit)]
		}
		p.updateBlock(&u, from, next[from-first:][:unit], p.copyState(from, unit), sum, change)
	}
	return end, payload
}

// complete returns the accepted and the arriving contributions in ascending order, if together they cover each replica
// exactly once.
func (p *Partition) complete(arriving []Contribution) (parts []Contribution, ok bool) {
	parts = slices.Concat(p.contributions, arriving)
	slices.SortFunc(parts, func(a, b Contribution) int { return a.Lo - b.Lo })
	next := 0
	for i := range parts {
		if parts[i].Lo != next || !parts[i].IsNode(p.cfg.Replicas) {
			return nil, false
		}
		next = parts[i].Hi
	}
	return parts, next == p.cfg.Replicas
}

// copyState returns a copy of the optimizer state for some values of one block, valid until the next call.
func (p *Partition) copyState(first, n int) [][]float32 {
	p.stateCopy = sparse.Resize(p.stateCopy, len(p.state))
	for i, slot := range p.state {
		p.stateCopy[i] = append(p.stateCopy[i][:0], slot[first/blockValues][first%blockValues:][:n]...)
	}
	return p.stateCopy
}
