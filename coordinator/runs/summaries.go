package runs

import (
	"database/sql"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/checksum"
)

// selectSummary finds the row for scanSummary. SQLite does not notice damage within a value, so each row has a checksum.
const selectSummary = "SELECT content, checksum FROM summary WHERE number = ?"

func scanSummary(row *sql.Row) (*weirv1.RunSummary, error) {
	var content, sum []byte
	if err := row.Scan(&content, &sum); err != nil {
		return nil, err
	}
	if checksum.Of(content) != checksum.Sum(sum) {
		return nil, checksum.ErrMismatch
	}
	s := new(weirv1.RunSummary)
	return s, proto.Unmarshal(content, s)
}
