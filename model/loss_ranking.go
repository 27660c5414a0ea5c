package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/kernel"
)

// ranking is a pairwise loss that orders the records of the second class above those of the first.
var ranking = defineLoss(&Loss{
	Name: "ranking", Doc: "'ranking', which requires two classes and ranks records of the second class above those of the first",
	label: twoClasses, link: softmaxLink, metrics: rankingMetrics, pairwise: true, eval: (*Model).rankingLoss,
})

// pairsPerRecord limits the pairs that are compared within a group, per record of the group.
const pairsPerRecord = 32

// ranker holds the buffers of the ranking loss.
type ranker struct {
	order     []member  // sorted
	classes   [2][]int  // records of the current group, by class
	ones      []int32   // pair labels, all 1 because the positive record comes first
	gradients []float32 // gradient with respect to the output of each record
}

// member is a record of a group.
type member struct {
	group  uint64
	record int
}

// setGroup resolves the category within which records are compared.
func (m *Model) setGroup(spec Spec, schema Schema) error {
	m.group, m.hasGroups = -1, schema.Group != ""
	if spec.Group == "" {
		return nil
	}
	if spec.Group == schema.Group && spec.groupIsColumn(schema) {
		return nil
	}
	if spec.Program != nil {
		return fmt.Errorf("model: the group of %s must be a column; set 'group: %s' in the split step instead", spec.Title(), spec.Group)
	}
	if m.classes != 2 {
		return fmt.Errorf("model: 'group' requires a label with 2 classes, but column %q has %d", schema.Label, m.classes)
	}
	target, err := ParseCategory(spec.Group)
	if err != nil {
		return fmt.Errorf("model: group: %w", err)
	}
	schema.inheritDateOrders(target)
	if target.IsList() {
		return errors.New("model: 'group' must have one value per record, not a list")
	}
	m.group = slices.IndexFunc(schema.Categories, func(text string) bool {
		c, err := ParseCategory(text)
		return err == nil && c.String() == target.String()
	})
	if m.group < 0 {
		return fmt.Errorf("model: group %q is not one of the data's categories %q; add it to 'categories'", spec.Group, schema.Categories)
	}
	return nil
}

// groupIsColumn reports whether the model's group is a column that is read as Schema.Group, rather than as an input.
func (s Spec) groupIsColumn(schema Schema) bool {
	isInput := s.Program == nil && !schema.IsNumber() && slices.ContainsFunc(schema.Categories, func(text string) bool {
		return strings.TrimSpace(text) == strings.TrimSpace(s.Group)
	})
	return s.Group != "" && schema.Edition.Has(encoding.RankingMetrics) && !isInput && !strings.ContainsAny(s.Group, "(*")
}

// GroupColumn returns the Schema.Group with which the model's data must be read. This is dataGroup if it is set.
// Otherwise it is the model's group, unless that group is one of the inputs in schema.
func (s Spec) GroupColumn(schema Schema, dataGroup string) string {
	if dataGroup == "" && s.groupIsColumn(schema) {
		return s.Group
	}
	return dataGroup
}

// RankedWithin reports whether the loss compares records within groups, and returns the category that defines them, or
// -1 for Schema.Group.
func (m *Model) RankedWithin() (category int, ranks bool) {
	return m.group, (m.loss.pairwise || m.readsGroups) && (m.group >= 0 || m.hasGroups)
}

// groupOf returns the table index of a record's group value.
func (m *Model) groupOf(b *Batch, record int) uint32 {
	i := record*m.categories + m.group
	switch {
	case m.group < 0:
		return 0
	case b.Bags != nil:
		return b.bag(i)[0]
	default:
		return b.Categories[i]
	}
}

// rankingLoss is a pairwise logistic loss between the positive and negative records of each group, or of the batch if
// there are no groups. A pair costs -ln sigmoid(positive output - negative output). The loss is the mean over all pairs
// times the number of records, so that it sums like other losses. Source: Burges et al. 2005 (RankNet); Rendle et al.
// 2009 (BPR). With weights, a record counts as that many copies of itself.
//
// In a group with very many pairs, each positive record gets an equal number of negative partners in round-robin order.
func (m *Model) rankingLoss(ws *Workspace, b Batch, outputs, grad []float32) float64 {
	w := &ws.ranker
	clear(resize(&w.gradients, b.Rows))
	w.order = w.order[:0]
	records := 0.0
	for r := range b.Rows {
		group := uint64(m.groupOf(&b, r))
		if m.group < 0 && b.Groups != nil {
			group = b.Groups[r]
		}
		w.order = append(w.order, member{group, r})
		records += float64(b.weight(r))
	}
	if m.group >= 0 || b.Groups != nil {
		slices.SortFunc(w.order, func(x, y member) int { return cmp.Or(cmp.Compare(x.group, y.group), x.record-y.record) })
	}
	loss, pairs := 0.0, 0.0
	for start := 0; start < b.Rows; {
		w.classes[0], w.classes[1] = w.classes[0][:0], w.classes[1][:0]
		for group := w.order[start].group; start < b.Rows && w.order[start].group == group; start++ {
			r := w.order[start].record
			w.classes[b.Labels[r]] = append(w.classes[b.Labels[r]], r)
		}
		sum, n := w.compare(outputs, b.Weights, &ws.lossScratch)
		loss, pairs = loss+sum, pairs+n
	}
	copy(grad, w.gradients)
	if pairs == 0 {
		return 0
	}
	scale := records / pairs
	kernel.Scale(float32(scale), grad[:b.Rows])
	return loss * scale
}

// compare adds the gradient of the current group to r.gradients, and returns its summed loss and number of pairs. A
// pair counts with the product of its records' weights.
func (r *ranker) compare(outputs, weights []float32, scratch *[]float32) (loss, pairs float64) {
	negative, positive := r.classes[0], r.classes[1]
	if len(negative) == 0 || len(positive) == 0 {
		return 0, 0
	}
	partners := max(1, min(len(negative), pairsPerRecord*(len(negative)+len(positive))/len(positive)))
	for len(r.ones) < partners {
		r.ones = append(r.ones, 1)
	}
	next := 0
	for _, p := range positive {
		margins := resize(scratch, partners) // the margins of this positive record over its negative partners
		for i := range margins {
			margins[i] = outputs[p] - outputs[negative[(next+i)%len(negative)]]
		}
		if weights == nil {
			loss += kernel.SigmoidCrossEntropy(margins, r.ones[:partners], margins)
			pairs += float64(partners)
		} else {
			for i := range margins {
				weight := float32(weights[p] * weights[negative[(next+i)%len(negative)]])
				margin := margins[i : i+1]
				loss += float64(float64(weight) * kernel.SigmoidCrossEntropy(margin, r.ones[:1], margin))
				pairs += float64(weight)
				margin[0] *= weight
			}
		}
		r.gradients[p] += kernel.Sum(margins)
		for i, g := range margins {
			r.gradients[negative[(next+i)%len(negative)]] -= g
		}
		next = (next + partners) % len(negative)
	}
	return loss, pairs
}
