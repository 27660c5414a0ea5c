package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// maxAuditBacklog limits the audit records that the state buffers while the blob store is down. Further records are
// only counted.
const maxAuditBacklog = 10_000

// AuditBacklog returns the audit records that are not yet known to be in the blob store, or nil.
func (m *Machine) AuditBacklog() *weirv1.AuditBacklog { return proto.CloneOf(m.state.AuditBacklog) }

// mergeAuditBacklog appends new records and drops stored ones. It is idempotent, and a delayed update has no effect.
func (c change) mergeAuditBacklog(update *weirv1.AuditBacklog) {
	if c.state.AuditBacklog == nil {
		c.state.AuditBacklog = new(weirv1.AuditBacklog)
	}
	b := c.state.AuditBacklog
	b.Stored = max(b.Stored, update.GetStored())
	b.Last = max(b.Last, b.Stored)
	b.Records = slices.DeleteFunc(b.Records, func(r *weirv1.AuditRecord) bool { return r.Number <= b.Stored })
	for _, record := range update.GetRecords() {
		if record.GetNumber() > b.Last && len(b.Records) < maxAuditBacklog {
			b.Records, b.Last = append(b.Records, record), record.Number
		}
	}
	b.Last = max(b.Last, update.GetLast())
}
