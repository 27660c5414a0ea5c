package serve

import (
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/feedback"
)

// loggedRecords returns the request log's rows for a successful job as an encoded weirv1.LoggedRecords. The gateway
// journals the rows, because only the gateway knows which attempt's response the client received.
func loggedRecords(j *job) ([]byte, error) {
	if j.query.ID() == "" { // Feedback needs a request ID. One empty column distinguishes this case from a failure.
		return proto.Marshal(&weirv1.LoggedRecords{Columns: []*weirv1.LoggedColumn{{}}})
	}
	entry := newLogEntry(j)
	entry.fill(j)
	t := newLogLayout(entry.model, entry.keep)
	logged := &weirv1.LoggedRecords{Id: new(feedback.HashID(entry.id))}
	for _, f := range t.fields {
		logged.Columns = append(logged.Columns, &weirv1.LoggedColumn{
			Name: f.Name, Storage: string(f.Storage), Decimals: uint32(f.Decimals), Instant: f.Instant, Quantity: f.Quantity,
		})
	}
	err := t.rows(entry, func(record []string) error {
		for i, column := range logged.Columns {
			column.Values = append(column.Values, []byte(record[i]))
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return proto.Marshal(logged)
}
