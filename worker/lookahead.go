package worker

import (
	"math/bits"

	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/shard"
)

// lookahead knows which rows of the model's table the next training step reads. That follows from the data plan, so the pull
// of a version already names the rows of the step that begins with it, and a step remains one round trip.
type lookahead struct {
	dimension int // of a row
	// wanted are the rows that all replicas of this worker name together, by key: of the step that was prepared last.
	wanted [1]paramserver.Rows

	// Scratch over all keys of the data. An id is the place of a key there.
	keys  []uint64 // ascending
	named []uint32 // for each id, while a list is made: its place there, counted from 1; otherwise 0
	marks []uint64 // a bit for each id
	all   []uint32 // the marked ones, ascending
}

// drawn are the records of a replica in one training step, and the rows that they name. The rows of a batch are numbered as
// the records name them first; only what travels is in the order of keys.
type drawn struct {
	batch  model.Batch
	memory model.Batch // for records that have to be copied
	short  model.Batch // for their lists, if an embedding sees the ends of these alone
	places []uint32    // what the batch's categories become: numbers of rows
	table  []float32   // memory for the rows
	ids    []uint32    // of each row
	counts []uint32    // how often the records name it
	among  []uint32    // its place in the rows wanted
	order  []uint32    // the rows by key

	gradients shard.RowGradients
}

func newLookahead(keys []uint64, dimension int) *lookahead {
	return &lookahead{dimension: dimension, keys: keys, named: make([]uint32, len(keys)), marks: make([]uint64, (len(keys)+63)/64)}
}

// mostSharedValues bounds each piece of memory for rows that a worker shares with servers. More rows than fit are copied on their way.
const mostSharedValues = 4 << 20

// rowLengths says how much memory keepRowsIn needs: for the rows that are read, and twice for those of each contribution.
func (o *objective) rowLengths(carried []uint32) []int {
	tables := o.model.Tables()
	if len(tables) == 0 || o.table == nil {
		return nil
	}
	values := func(replicas int) int {
		rows := min(replicas*o.plan.Batch*o.table.NumCategories(), 2*len(o.table.Keys())) // A sum asks for the rows of both its halves.
		return min(rows*tables[0].Dimension, mostSharedValues)
	}
	lengths := []int{values(len(carried))}
	for _, node := range o.cover(carried) {
		lengths = append(lengths, values(node.Hi-node.Lo), values(node.Hi-node.Lo))
	}
	return lengths
}

// keepRowsIn lets rows and their gradients lie in memory of the sizes that rowLengths has named.
func (s *share) keepRowsIn(rooms [][]float32) {
	if len(rooms) == 0 {
		return
	}
	s.ahead.wanted[0].Values, rooms = rooms[0], rooms[1:]
	for i, node := range s.cover {
		r := s.find(node.shard, node.Lo)
		if node.Hi-node.Lo == 1 {
			r.now.gradients.Values, r.next.gradients.Values = rooms[2*i], rooms[2*i+1]
		} else {
			r.sums[0].Values, r.sums[1].Values = rooms[2*i], rooms[2*i+1]
		}
	}
}

// prepare draws the records of training step t and returns the rows that it reads. What the replicas have in hand stays as it
// is: it may be on its way to the servers. After the last step there are no records. Without a table there is nothing to do.
func (s *share) prepare(t uint64) []paramserver.Rows {
	a := s.ahead
	if a == nil {
		return nil
	}
	for _, r := range s.replicas {
		r.records = r.records[:0]
		if t < s.objective.plan.Steps() {
			r.records = s.objective.recordsOf(r, t)
		}
		r.next.batch = s.objective.model.Shorten(s.objective.table.View(r.records, &r.next.memory), &r.next.short)
		a.name(&r.next)
	}
	a.unite(s.replicas)
	return a.wanted[:]
}

// name numbers the rows of a batch, whose categories become these numbers.
func (a *lookahead) name(d *drawn) {
	d.ids, d.counts = d.ids[:0], d.counts[:0]
	d.places = sparse.Resize(d.places, len(d.batch.Categories))
	for i, id := range d.batch.Categories {
		place := a.named[id]
		if place == 0 {
			d.ids, d.counts = append(d.ids, id), append(d.counts, 0)
			place = uint32(len(d.ids))
			a.named[id] = place
		}
		d.counts[place-1]++
		d.places[i] = place - 1
	}
	d.batch.Categories = d.places
	a.mark(d.ids)
	a.collect()
	d.order = sparse.Resize(d.order, len(d.ids))
	d.gradients.Resize(len(d.ids), a.dimension)
	for i, id := range a.all {
		row := a.named[id] - 1
		a.named[id] = 0
		d.order[i], d.gradients.Keys[i], d.gradients.Counts[i] = row, a.keys[id], d.counts[row]
	}
}

// unite makes one list of the rows that all replicas name.
func (a *lookahead) unite(replicas []*replica) {
	if len(replicas) > 1 {
		for _, r := range replicas {
			a.mark(r.next.ids)
		}
		a.collect()
	} // A single replica has just left its own list there.
	wanted := &a.wanted[0]
	wanted.Keys = sparse.Resize(wanted.Keys, len(a.all))
	wanted.Values = sparse.Resize(wanted.Values, len(a.all)*a.dimension)
	for i, id := range a.all {
		wanted.Keys[i], a.named[id] = a.keys[id], uint32(i+1)
	}
	for _, r := range replicas {
		r.next.among = sparse.Resize(r.next.among, len(r.next.ids))
		for i, id := range r.next.ids {
			r.next.among[i] = a.named[id] - 1
		}
	}
	for _, id := range a.all {
		a.named[id] = 0
	}
}

func (a *lookahead) mark(ids []uint32) {
	for _, id := range ids {
		a.marks[id/64] |= 1 << (id % 64)
	}
}

// collect moves the marked ids to a.all.
func (a *lookahead) collect() {
	a.all = a.all[:0]
	for i, word := range a.marks {
		if word == 0 {
			continue
		}
		a.marks[i] = 0
		for ; word != 0; word &= word - 1 {
			a.all = append(a.all, uint32(64*i+bits.TrailingZeros64(word)))
		}
	}
}

// begin gives a replica the records that were drawn for it, and the rows that have arrived for them.
func (a *lookahead) begin(r *replica) {
	r.now, r.next = r.next, r.now
	r.now.table = sparse.Resize(r.now.table, len(r.now.ids)*a.dimension)
	r.now.batch.Table = r.now.table
	copyRows(r.now.table, a.wanted[0].Values, r.now.among, a.dimension)
}

// end brings the gradient of a replica's rows into the order of keys.
func (a *lookahead) end(r *replica) {
	copyRows(r.now.gradients.Values, r.workspace.TableGradient(), r.now.order, a.dimension)
	r.rows = r.now.gradients
}

// copyRows sets row i of dst to row from[i] of src.
func copyRows(dst, src []float32, from []uint32, dimension int) {
	if dimension == 1 {
		for i, row := range from {
			dst[i] = src[row]
		}
		return
	}
	for i, row := range from {
		copy(dst[i*dimension:(i+1)*dimension], src[int(row)*dimension:])
	}
}
